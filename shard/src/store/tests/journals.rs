//! Damages journals where random flips rarely hit, and tears them as a power failure can.

use std::os::unix::fs::FileExt;

use super::damage::{Entries, contents, copy, leave_killed_store};
use crate::store::*;

/// Further batches would overwrite what the older journal ends with, and so hide its loss.
const BATCHES: usize = 20;
const IN_OLDER_JOURNAL: usize = 16;

/// A killed store with two journals.
struct Journals {
    dir: tempfile::TempDir,
    /// Both journals, one after the other.
    bytes: Vec<u8>,
    /// Where each batch begins, and the contents before it.
    starts: Vec<usize>,
    states: Vec<Entries>,
}

impl Journals {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let states = leave_killed_store(dir.path());
        let file = dir.path().join("left/0.jnl");
        let mut bytes = std::fs::read(&file).unwrap();
        std::fs::remove_file(file).unwrap();
        // The store's own batch comes first.
        let ends = (0..bytes.len()).filter(|&at| bytes[..at].ends_with(b"FJL\x03"));
        let starts: Vec<_> = ends.take(BATCHES + 1).collect();
        bytes.truncate(starts[BATCHES]);
        Self {
            dir,
            bytes,
            starts,
            states,
        }
    }

    fn contents_after(&self, change: impl FnOnce(&mut [u8])) -> Result<Entries, StoreError> {
        let (tried, mut bytes) = (tempfile::tempdir().unwrap(), self.bytes.clone());
        change(&mut bytes);
        copy(&self.dir.path().join("left"), tried.path());
        let (older, newer) = bytes.split_at(self.starts[IN_OLDER_JOURNAL]);
        std::fs::write(tried.path().join("0.jnl"), [older, &[0; 100]].concat()).unwrap();
        std::fs::write(tried.path().join("1.jnl"), newer).unwrap();
        contents(tried.path())
    }
}

/// Flips each bit, given as batch, offset from its start, and mask.
fn assert_reported_or_harmless(flips: impl Iterator<Item = (usize, isize, u8)>) {
    let journals = Journals::new();
    assert!(journals.contents_after(|_| {}).unwrap() == journals.states[BATCHES]);
    for flip @ (batch, offset, mask) in flips {
        match journals.contents_after(|bytes| bytes[journals.starts[batch].strict_add_signed(offset)] ^= mask) {
            Ok(found) => assert!(found == journals.states[BATCHES], "{flip:?}: other contents"),
            Err(error) => assert!(matches!(error, StoreError::Damaged { .. }), "{flip:?}: {error}"),
        }
    }
}

#[test]
fn any_hole_in_what_was_not_flushed_is_a_torn_write() {
    let journals = Journals::new();
    let unflushed = journals.starts[IN_OLDER_JOURNAL]..journals.starts[BATCHES - 1];
    let first_sequence = &journals.bytes[unflushed.start..][5..13];
    std::fs::write(journals.dir.path().join("left").join(recovery::FLUSHED), first_sequence).unwrap();
    for (at, length) in unflushed.step_by(3 * 512).zip([512, 200].into_iter().cycle()) {
        let found = journals.contents_after(|bytes| bytes[at..at + length].fill(0)).unwrap();
        assert!(
            found == journals.states[journals.starts.partition_point(|start| *start <= at) - 1],
            "at {at}"
        );
    }
}

#[test]
fn a_flipped_bit_in_a_flushed_value_is_damage() {
    let journals = Journals::new();
    let flipped = journals.contents_after(|bytes| bytes[journals.starts[BATCHES] - 100] ^= 1);
    assert!(matches!(flipped, Err(StoreError::Damaged { .. })));
}

#[test]
fn a_hole_in_a_value_is_damage_from_the_moment_of_its_flush() {
    let dir = tempfile::tempdir().unwrap();
    let store = super::open(&dir);
    let with_hole = || {
        let tried = tempfile::tempdir().unwrap();
        copy(dir.path(), tried.path());
        let journal = std::fs::File::options()
            .write(true)
            .open(tried.path().join("0.jnl"))
            .unwrap();
        journal.write_all_at(&[0; 512], 1024).unwrap();
        contents(tried.path())
    };
    let table = store.table("a").unwrap();
    store.flush().and_then(|()| table.insert("key", [7; 3000])).unwrap();
    assert_eq!(with_hole().unwrap(), []);
    store.flush().unwrap();
    assert!(matches!(with_hole(), Err(StoreError::Damaged { .. })));
}

#[test]
fn zeros_between_batches_are_not_the_end_of_an_older_journal() {
    let journals = Journals::new();
    for &at in [0].iter().chain(&journals.starts[..IN_OLDER_JOURNAL]) {
        let found = journals.contents_after(|bytes| bytes[at..at + 512].fill(0));
        assert!(matches!(found, Err(StoreError::Damaged { .. })), "at {at}");
    }
}

#[test]
fn a_wrong_sequence_number_brings_back_no_old_values() {
    let bits = [0, 1, 2, 3, 4, 5, 8, 32, 63];
    assert_reported_or_harmless((0..BATCHES).flat_map(|batch| bits.map(|bit| (batch, 5 + bit / 8, 1 << (bit % 8)))));
}

#[test]
fn damage_in_an_older_journal_leaves_no_gap() {
    // These bytes are the end of a batch, the start of the next, and the head of its first item.
    assert_reported_or_harmless(
        (-13..13 + 21).flat_map(|offset| [1, 2, 0x80].map(|mask| (IN_OLDER_JOURNAL - 1, offset, mask))),
    );
}

#[test]
fn dropped_and_emptied_tables_put_nothing_out_of_order() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..4 {
        let store = super::open(&dir);
        let (emptied, dropped) = (store.table("emptied").unwrap(), store.table("dropped").unwrap());
        emptied
            .insert("key", "value")
            .and_then(|()| emptied.remove("key"))
            .and_then(|()| emptied.compact())
            .unwrap();
        (0..50u8).for_each(|key| dropped.insert([key], "value").unwrap());
        store.drop_table("dropped").unwrap();
    }
}
