mod damage;
mod journals;
mod kills;
mod tables;

use std::ops::{Bound, RangeBounds};

use super::*;
use damage::files;
use proptest::prelude::*;

fn open(dir: &tempfile::TempDir) -> Store {
    Store::open(dir.path(), 64 << 20).unwrap()
}

fn keys(entries: impl Iterator<Item = Result<(Value, Value), StoreError>>) -> Vec<Vec<u8>> {
    entries.map(|e| e.unwrap().0.to_vec()).collect()
}

/// The most versions that a table of the store in `folder` keeps. Each has a file, and the memtables of its time.
pub(crate) fn most_versions(folder: &Path) -> usize {
    let entries = |folder: &Path| std::fs::read_dir(folder).unwrap().flatten();
    let is_version = |file: &std::fs::DirEntry| file.file_name().to_string_lossy().starts_with('v');
    // The first is fjall's own list of tables, which gains versions with each table, and has no memtables.
    let tables = entries(&folder.join("keyspaces")).filter(|table| table.file_name() != "0");
    tables
        .map(|table| entries(&table.path()).filter(is_version).count())
        .max()
        .unwrap()
}

#[test]
fn what_a_view_has_kept_is_released_without_further_writes() {
    let dir = tempfile::tempdir().unwrap();
    let table = open(&dir).table("t").unwrap();
    table.insert("a", "old").unwrap();
    let view = table.view();
    for _ in 0..20 {
        table.insert("a", "new").unwrap();
        table.release_old_versions().unwrap();
    }
    assert_eq!(view.get("a").unwrap().unwrap(), b"old");
    drop(view);
    assert!(most_versions(dir.path()) >= 20);
    table.release_old_versions().unwrap();
    assert!(most_versions(dir.path()) < 10);
}

#[test]
fn no_slow_reader_keeps_the_writes_of_other_tables_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir);
    let (table, other) = (store.table("t").unwrap(), store.table("other").unwrap());
    ["a", "b"].iter().for_each(|key| table.insert(key, "old").unwrap());
    let view = table.view();
    let iterators = [view.prefix(b""), table.prefix(b"")];
    for _ in 0..24 {
        table.insert("a", "new").and_then(|()| table.remove("b")).unwrap();
        other.insert("large", vec![0; MEMTABLE_BYTES as usize / 4]).unwrap();
        other.release_old_versions().unwrap();
    }
    table.compact().unwrap();
    assert!(most_versions(dir.path()) < 10);
    assert_eq!(view.get("a").unwrap().unwrap(), b"old");
    assert_eq!(iterators.map(keys), [[b"a", b"b"]; 2]);
}

#[test]
fn a_pinned_view_outlasts_compactions_and_keeps_no_later_writes() {
    let dir = tempfile::tempdir().unwrap();
    let table = open(&dir).table("t").unwrap();
    ["in a file", "removed"]
        .iter()
        .for_each(|key| table.insert(key, "old").unwrap());
    table.compact().unwrap();
    table.insert("in memory", "old").unwrap();
    table.remove("removed").unwrap();
    let view = table.view();
    table.insert("later", "new").unwrap();
    table.compact().unwrap();
    let view = view.pinned();
    for _ in 0..10 {
        table.remove("in a file").unwrap();
        ["in memory", "removed"]
            .iter()
            .for_each(|key| table.insert(key, "new").unwrap());
        table.compact().unwrap();
    }
    assert!(most_versions(dir.path()) < 10);
    assert_eq!(keys(view.prefix(b"")), [b"in a file", b"in memory"]);
    assert_eq!(view.get("in memory").unwrap().unwrap(), b"old");
    assert_eq!(view.get("removed").unwrap(), None);
}

#[test]
fn batches_ranges_and_prefixes() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir);
    let table = store.table("t").unwrap();
    let mut batch = Batch::default();
    for key in ["a1", "a2", "b1"] {
        batch.insert(key, key);
    }
    batch.remove("a1");
    table.apply(batch).unwrap();
    assert_eq!(keys(table.prefix(b"a")), [b"a2"]);
    assert_eq!(keys(table.range(b"a".to_vec()..)), [b"a2", b"b1"]);
    assert_eq!(table.remove_prefix(b"a", || ()).unwrap(), 1);
    assert!(table.get("a2").unwrap().is_none() && table.get("b1").unwrap().is_some());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    /// Tables of several blocks, with bounds at entries, between them and outside.
    #[test]
    fn ranges_are_those_of_a_sorted_map(
        held in prop::collection::btree_set(0u8..200, 0..150), start in 0u8..210, end in 0u8..210, bounds in 0usize..6,
    ) {
        let dir = tempfile::tempdir().unwrap();
        let table = open(&dir).table("t").unwrap();
        let mut batch = Batch::default();
        held.iter().for_each(|key| batch.insert([*key, 0], [7; 50]));
        table.apply(batch).unwrap();
        let key = |at: u8| vec![at, 0];
        let start = if bounds < 3 { Bound::Included(start) } else { Bound::Excluded(start) };
        let end = [Bound::Included(end), Bound::Excluded(end), Bound::Unbounded][bounds % 3];
        let expected: Vec<_> = held.iter().filter(|at| (start, end).contains(*at)).map(|at| key(*at)).collect();
        prop_assert_eq!(keys(table.range((start.map(key), end.map(key)))), expected);
    }
}

#[test]
fn a_reopened_store_has_the_flushed_data() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir);
    let mut batch = Batch::default();
    (0..1000u32).for_each(|i| batch.insert(i.to_be_bytes(), vec![7; 3000]));
    store.table("t").unwrap().apply(batch).unwrap();
    store.flush().unwrap();
    drop(store);
    let store = open(&dir);
    assert_eq!(store.table("t").unwrap().prefix(b"").count(), 1000);
    store.drop_table("t").unwrap();
    assert_eq!(store.table("t").unwrap().prefix(b"").count(), 0);
}

#[test]
fn a_store_opens_after_tables_were_dropped() {
    let dir = tempfile::tempdir().unwrap();
    for round in 0..3 {
        let store = open(&dir);
        for name in ["a", "b"] {
            let table = store.table(name).unwrap();
            assert_eq!(table.prefix(b"").count(), 0, "{name} in round {round}");
            let mut batch = Batch::default();
            (0..500u32).for_each(|i| batch.insert(i.to_be_bytes(), vec![7; 3000]));
            table.apply(batch).unwrap();
            store.flush().unwrap();
            store.drop_table(name).unwrap();
        }
        store.flush().unwrap();
    }
}

#[test]
fn compaction_frees_the_space_of_removed_entries() {
    let dir = tempfile::tempdir().unwrap();
    let table = open(&dir).table("t").unwrap();
    for first in (0..20_000u32).step_by(500) {
        let mut batch = Batch::default();
        (first..first + 500).for_each(|i| batch.insert(i.to_be_bytes(), vec![i as u8; 2000]));
        table.apply(batch).unwrap();
    }
    let used_after_compaction = || {
        table.compact().unwrap();
        files(&dir.path().join("keyspaces"))
            .iter()
            .map(|file| file.metadata().unwrap().len())
            .sum::<u64>()
    };
    let full = used_after_compaction();
    table.remove_prefix(&[0, 0], || ()).unwrap();
    let left = used_after_compaction();
    assert!(full > 20 << 20 && left < full / 50, "{left} of {full}");
}

#[test]
fn a_view_does_not_change() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(&dir);
    let table = store.table("t").unwrap();
    let put = |key: &str, value: &str| {
        let mut batch = Batch::default();
        batch.insert(key, value);
        table.apply(batch).unwrap();
    };
    put("a", "1");
    put("b", "1");
    let view = table.view();
    put("a", "2");
    table.remove_prefix(b"b", || ()).unwrap();
    assert_eq!(
        (view.get("a").unwrap().unwrap().as_ref(), keys(view.prefix(b"")).len()),
        (&b"1"[..], 2)
    );
    assert_eq!(
        (table.get("a").unwrap().unwrap().as_ref(), keys(table.prefix(b"")).len()),
        (&b"2"[..], 1)
    );
    store.drop_table("t").unwrap();
    assert_eq!(keys(view.prefix(b"")).len(), 2, "also when the table is gone");
    assert_eq!(keys(store.table("t").unwrap().prefix(b"")).len(), 0);
}
