//! Creates, fills and drops tables at random, between restarts.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::open;
use crate::store::recovery::STARTS;

/// Most tables stay empty: no journal names them, so fjall gives their ids to others. `OMMA_SEED` repeats a run.
#[test]
fn a_restart_loses_no_table_and_renames_none() {
    let seed = std::env::var("OMMA_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("OMMA_SEED={seed}");
    let (mut rng, dir) = (StdRng::seed_from_u64(seed), tempfile::tempdir().unwrap());
    let mut expected = BTreeMap::<String, bool>::new();
    for start in 0..40 {
        let store = open(&dir);
        let is_filled = |name: &str| store.table(name).unwrap().get(name).unwrap().is_some();
        let mut names = store.0.database.list_keyspace_names();
        names.retain(|name| &**name != STARTS);
        let found: BTreeMap<_, _> = names.iter().map(|name| (name.to_string(), is_filled(name))).collect();
        assert_eq!(found, expected, "at start {start}");
        for step in 0..rng.random_range(1..5) {
            if rng.random()
                && let Some((newest, _)) = expected.pop_last()
            {
                store.drop_table(&newest).unwrap();
                continue;
            }
            let (name, is_filled) = (format!("{start:02}.{step}"), rng.random_bool(0.25));
            let table = store.table(&name).unwrap();
            if is_filled {
                table.insert(&name, "value").and_then(|()| store.flush()).unwrap();
            }
            expected.insert(name, is_filled);
        }
    }
}
