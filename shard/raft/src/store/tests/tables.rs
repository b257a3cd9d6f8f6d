//! Randomly creates, fills and drops tables, and restarts the store in between.
//!
//! A *table* is one keyspace of the key-value store, like a column family in RocksDB.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{open_store, test_seed};
use crate::store::Store;
use crate::store::recovery::STARTUP_TABLE;

/// Returns the name of each table, and whether it has the entry whose key is that name.
fn list_tables(store: &Store) -> BTreeMap<String, bool> {
    let mut tables = BTreeMap::new();
    for name in store.0.database.list_keyspace_names() {
        let name = name.to_string();
        if name != STARTUP_TABLE {
            let has_entry = store.table(&name).unwrap().get(&name).unwrap().is_some();
            tables.insert(name, has_entry);
        }
    }
    tables
}

/// Most tables stay empty, so that no journal refers to them and fjall reuses their IDs. Set `OMMA_SEED` to repeat a
/// run.
#[test]
fn restarts_never_lose_or_rename_a_table() {
    let mut rng = StdRng::seed_from_u64(test_seed());
    let dir = tempfile::tempdir().unwrap();
    let mut expected = BTreeMap::<String, bool>::new();

    for restart in 0..40 {
        let store = open_store(&dir);
        assert_eq!(list_tables(&store), expected, "after restart {restart}");

        for step in 0..rng.random_range(1..5) {
            let should_drop: bool = rng.random();
            if should_drop && let Some((newest, _)) = expected.pop_last() {
                store.drop_table(&newest).unwrap();
                continue;
            }

            let name = format!("{restart:02}.{step}");
            let has_entry = rng.random_bool(0.25);
            let table = store.table(&name).unwrap();
            if has_entry {
                table.insert(&name, "value").unwrap();
                store.flush().unwrap();
            }
            expected.insert(name, has_entry);
        }
    }
}
