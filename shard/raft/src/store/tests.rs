//! Tests of tables, views and compaction. The submodules test recovery from crashes and damage.

mod damage;
mod journals;
mod kills;
mod tables;

use std::ops::{Bound, RangeBounds};

use damage::list_files;
use omma_test_support::max_retained_versions;
use proptest::prelude::*;

use super::*;

fn open_store(dir: &tempfile::TempDir) -> Store {
    Store::open(dir.path(), 64 << 20).unwrap()
}

fn keys(entries: impl Iterator<Item = Result<(Value, Value), StoreError>>) -> Vec<Vec<u8>> {
    entries.map(|entry| entry.unwrap().0.to_vec()).collect()
}

/// Reads a number from the environment variable `name`, if it is set.
fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

/// Returns the seed in `OMMA_SEED` or a random one, and prints it so that a failure can be reproduced.
fn test_seed() -> u64 {
    let seed = env_number("OMMA_SEED").unwrap_or_else(rand::random);
    println!("OMMA_SEED={seed}");
    seed
}

#[test]
fn versions_retained_by_a_dropped_view_are_released_without_further_writes() {
    let dir = tempfile::tempdir().unwrap();
    let table = open_store(&dir).table("t").unwrap();
    table.insert("a", "old").unwrap();

    let view = table.snapshot_view();
    for _ in 0..20 {
        table.insert("a", "new").unwrap();
        table.release_old_versions().unwrap();
    }
    assert_eq!(view.get("a").unwrap().unwrap(), b"old");

    drop(view);
    assert!(max_retained_versions(dir.path()) >= 20);
    table.release_old_versions().unwrap();
    assert!(max_retained_versions(dir.path()) < 10);
}

#[test]
fn slow_reader_does_not_retain_writes_to_other_tables() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_store(&dir);
    let table = store.table("t").unwrap();
    let other_table = store.table("other").unwrap();
    table.insert("a", "old").unwrap();
    table.insert("b", "old").unwrap();

    let view = table.snapshot_view();
    let iterators = [view.scan_prefix(b""), table.scan_prefix(b"")];
    for _ in 0..24 {
        table.insert("a", "new").unwrap();
        table.remove("b").unwrap();
        other_table
            .insert("large", vec![0; MEMTABLE_BYTES as usize / 4])
            .unwrap();
        other_table.release_old_versions().unwrap();
    }
    table.compact().unwrap();

    assert!(max_retained_versions(dir.path()) < 10);
    assert_eq!(view.get("a").unwrap().unwrap(), b"old");
    assert_eq!(iterators.map(keys), [[b"a", b"b"]; 2]);
}

#[test]
fn pinned_view_survives_compactions_and_retains_no_later_writes() {
    let dir = tempfile::tempdir().unwrap();
    let table = open_store(&dir).table("t").unwrap();
    table.insert("in a file", "old").unwrap();
    table.insert("removed", "old").unwrap();
    table.compact().unwrap();
    table.insert("in memory", "old").unwrap();
    table.remove("removed").unwrap();

    let view = table.snapshot_view();
    table.insert("later", "new").unwrap();
    table.compact().unwrap();

    let view = view.into_pinned();
    for _ in 0..10 {
        table.remove("in a file").unwrap();
        table.insert("in memory", "new").unwrap();
        table.insert("removed", "new").unwrap();
        table.compact().unwrap();
    }

    assert!(max_retained_versions(dir.path()) < 10);
    assert_eq!(keys(view.scan_prefix(b"")), [b"in a file", b"in memory"]);
    assert_eq!(view.get("in memory").unwrap().unwrap(), b"old");
    assert_eq!(view.get("removed").unwrap(), None);
}

#[test]
fn scans_and_prefix_removal_see_an_applied_batch() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_store(&dir);
    let table = store.table("t").unwrap();

    let mut batch = Batch::default();
    for key in ["a1", "a2", "b1"] {
        batch.insert(key, key);
    }
    batch.remove("a1");
    table.apply(batch).unwrap();
    assert_eq!(keys(table.scan_prefix(b"a")), [b"a2"]);
    assert_eq!(keys(table.range(b"a".to_vec()..)), [b"a2", b"b1"]);

    assert_eq!(table.remove_prefix(b"a", || ()).unwrap(), 1);
    assert!(table.get("a2").unwrap().is_none());
    assert!(table.get("b1").unwrap().is_some());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    /// The tables span several blocks, and the bounds fall on entries, between them, and outside them.
    #[test]
    fn range_scans_match_a_sorted_map(
        stored in prop::collection::btree_set(0u8..200, 0..150),
        start in 0u8..210,
        end in 0u8..210,
        bound_kinds in 0usize..6,
    ) {
        let dir = tempfile::tempdir().unwrap();
        let table = open_store(&dir).table("t").unwrap();
        let to_key = |number: u8| vec![number, 0];
        let mut batch = Batch::default();
        for number in &stored {
            batch.insert(to_key(*number), [7; 50]);
        }
        table.apply(batch).unwrap();

        let start = if bound_kinds < 3 { Bound::Included(start) } else { Bound::Excluded(start) };
        let end = [Bound::Included(end), Bound::Excluded(end), Bound::Unbounded][bound_kinds % 3];
        let expected: Vec<_> = stored
            .iter()
            .filter(|number| (start, end).contains(*number))
            .map(|number| to_key(*number))
            .collect();
        prop_assert_eq!(keys(table.range((start.map(to_key), end.map(to_key)))), expected);
    }
}

/// Returns a batch that sets `count` keys to values of 3,000 bytes.
fn large_batch(count: u32) -> Batch {
    let mut batch = Batch::default();
    for key in 0..count {
        batch.insert(key.to_be_bytes(), vec![7; 3000]);
    }
    batch
}

#[test]
fn flushed_data_survives_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_store(&dir);
    store.table("t").unwrap().apply(large_batch(1000)).unwrap();
    store.flush().unwrap();
    drop(store);

    let store = open_store(&dir);
    assert_eq!(store.table("t").unwrap().scan_prefix(b"").count(), 1000);

    store.drop_table("t").unwrap();
    assert_eq!(store.table("t").unwrap().scan_prefix(b"").count(), 0);
}

#[test]
fn dropped_tables_stay_empty_after_reopening() {
    let dir = tempfile::tempdir().unwrap();
    for round in 0..3 {
        let store = open_store(&dir);
        for name in ["a", "b"] {
            let table = store.table(name).unwrap();
            assert_eq!(table.scan_prefix(b"").count(), 0, "table {name} in round {round}");

            table.apply(large_batch(500)).unwrap();
            store.flush().unwrap();
            store.drop_table(name).unwrap();
        }
        store.flush().unwrap();
    }
}

#[test]
fn compaction_frees_the_space_of_removed_entries() {
    let dir = tempfile::tempdir().unwrap();
    let table = open_store(&dir).table("t").unwrap();
    for first_key in (0..20_000u32).step_by(500) {
        let mut batch = Batch::default();
        for key in first_key..first_key + 500 {
            batch.insert(key.to_be_bytes(), vec![key as u8; 2000]);
        }
        table.apply(batch).unwrap();
    }

    let compact_and_measure = || {
        table.compact().unwrap();
        list_files(&dir.path().join("keyspaces"))
            .iter()
            .map(|file| file.metadata().unwrap().len())
            .sum::<u64>()
    };
    let bytes_before = compact_and_measure();
    table.remove_prefix(&[0, 0], || ()).unwrap();
    let bytes_after = compact_and_measure();

    assert!(bytes_before > 20 << 20, "{bytes_before} bytes");
    assert!(bytes_after < bytes_before / 50, "{bytes_after} of {bytes_before} bytes");
}

#[test]
fn view_is_isolated_from_later_changes() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_store(&dir);
    let table = store.table("t").unwrap();
    table.insert("a", "1").unwrap();
    table.insert("b", "1").unwrap();

    let view = table.snapshot_view();
    table.insert("a", "2").unwrap();
    table.remove_prefix(b"b", || ()).unwrap();
    assert_eq!(view.get("a").unwrap().unwrap(), b"1");
    assert_eq!(keys(view.scan_prefix(b"")).len(), 2);
    assert_eq!(table.get("a").unwrap().unwrap(), b"2");
    assert_eq!(keys(table.scan_prefix(b"")).len(), 1);

    store.drop_table("t").unwrap();
    assert_eq!(keys(view.scan_prefix(b"")).len(), 2, "the view outlives its table");
    assert_eq!(keys(store.table("t").unwrap().scan_prefix(b"")).len(), 0);
}
