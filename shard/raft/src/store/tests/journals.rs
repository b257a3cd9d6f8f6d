//! Damages journals in places that random bit flips rarely hit, and tears them as a power failure can.
//!
//! A *table* is one keyspace of the key-value store, like a column family in RocksDB.

use std::os::unix::fs::FileExt;

use super::damage::{CRASHED_DIR, Entries, copy_dir, create_crashed_store, open_and_read};
use super::open_store;
use crate::store::*;

/// Number of batches in both journals together. Any further batches would overwrite the keys at the end of the older
/// journal, which would hide the loss of that end.
const BATCH_COUNT: usize = 20;
/// Number of batches in the older journal.
const OLDER_BATCH_COUNT: usize = 16;
/// Size of a batch's start marker, and also of its end marker.
const MARKER_BYTES: isize = 13;
const ITEM_HEADER_BYTES: isize = 21;

/// A crashed store whose journal is split into an older and a newer file.
struct SplitJournal {
    dir: tempfile::TempDir,
    /// The contents of both journals, concatenated.
    bytes: Vec<u8>,
    /// The offset of each batch in `bytes`, followed by the end offset of the last batch.
    batch_offsets: Vec<usize>,
    /// `states[n]` is the contents of the store after `n` batches.
    states: Vec<Entries>,
}

impl SplitJournal {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let states = create_crashed_store(dir.path());
        let journal_path = dir.path().join(CRASHED_DIR).join("0.jnl");
        let mut bytes = std::fs::read(&journal_path).unwrap();
        std::fs::remove_file(journal_path).unwrap();

        // Every batch ends with fjall's magic number. The journal starts with the batch that `Store::open` writes, so
        // the end of that one is the start of the test's first batch.
        let batch_offsets: Vec<usize> = (0..bytes.len())
            .filter(|&offset| bytes[..offset].ends_with(b"FJL\x03"))
            .take(BATCH_COUNT + 1)
            .collect();
        bytes.truncate(batch_offsets[BATCH_COUNT]);

        Self {
            dir,
            bytes,
            batch_offsets,
            states,
        }
    }

    /// Applies `modify` to the journals in a copy of the store, and then opens and reads that copy.
    fn read_modified(&self, modify: impl FnOnce(&mut [u8])) -> Result<Entries, StoreError> {
        let mut bytes = self.bytes.clone();
        modify(&mut bytes);

        let copy = tempfile::tempdir().unwrap();
        copy_dir(&self.dir.path().join(CRASHED_DIR), copy.path());
        let (older, newer) = bytes.split_at(self.batch_offsets[OLDER_BATCH_COUNT]);
        std::fs::write(copy.path().join("0.jnl"), [older, &[0; 100]].concat()).unwrap();
        std::fs::write(copy.path().join("1.jnl"), newer).unwrap();

        open_and_read(copy.path())
    }
}

/// One flipped bit in a journal.
#[derive(Debug)]
struct BitFlip {
    batch: usize,
    /// Byte offset from the start of the batch. A negative offset is in the previous batch.
    offset: isize,
    mask: u8,
}

/// Asserts that each of the `flips`, applied alone, is either reported as damage or changes no entry.
fn assert_detected_or_harmless(flips: &[BitFlip]) {
    let journal = SplitJournal::new();
    let final_state = &journal.states[BATCH_COUNT];
    assert!(journal.read_modified(|_| {}).unwrap() == *final_state);

    for flip in flips {
        let offset = journal.batch_offsets[flip.batch].strict_add_signed(flip.offset);
        match journal.read_modified(|bytes| bytes[offset] ^= flip.mask) {
            Ok(entries) => assert!(entries == *final_state, "{flip:?} changed the contents"),
            Err(error) => assert!(matches!(error, StoreError::Damaged { .. }), "{flip:?}: {error}"),
        }
    }
}

#[test]
fn hole_in_unflushed_data_is_treated_as_a_torn_write() {
    let journal = SplitJournal::new();
    let unflushed = journal.batch_offsets[OLDER_BATCH_COUNT]..journal.batch_offsets[BATCH_COUNT - 1];

    // Set the flush watermark to the sequence number of the newer journal's first batch.
    let first_sequence = &journal.bytes[unflushed.start..][5..13];
    let crashed_dir = journal.dir.path().join(CRASHED_DIR);
    std::fs::write(crashed_dir.join(recovery::FLUSH_WATERMARK_FILE), first_sequence).unwrap();

    let hole_lengths = [512, 200].into_iter().cycle();
    for (offset, length) in unflushed.step_by(3 * 512).zip(hole_lengths) {
        let entries = journal
            .read_modified(|bytes| bytes[offset..offset + length].fill(0))
            .unwrap();
        let intact_batches = journal.batch_offsets.partition_point(|start| *start <= offset) - 1;
        assert!(entries == journal.states[intact_batches], "hole at offset {offset}");
    }
}

#[test]
fn flipped_bit_in_a_flushed_value_is_damage() {
    let journal = SplitJournal::new();
    let in_last_value = journal.batch_offsets[BATCH_COUNT] - 100;

    let result = journal.read_modified(|bytes| bytes[in_last_value] ^= 1);
    assert!(matches!(result, Err(StoreError::Damaged { .. })));
}

#[test]
fn hole_in_a_value_is_damage_only_after_its_flush() {
    let dir = tempfile::tempdir().unwrap();
    let store = open_store(&dir);
    let read_copy_with_hole = || {
        let copy = tempfile::tempdir().unwrap();
        copy_dir(dir.path(), copy.path());
        let journal = std::fs::File::options()
            .write(true)
            .open(copy.path().join("0.jnl"))
            .unwrap();
        journal.write_all_at(&[0; 512], 1024).unwrap();
        open_and_read(copy.path())
    };

    let table = store.table("a").unwrap();
    store.flush().unwrap();
    table.insert("key", [7; 3000]).unwrap();
    assert_eq!(read_copy_with_hole().unwrap(), []);

    store.flush().unwrap();
    assert!(matches!(read_copy_with_hole(), Err(StoreError::Damaged { .. })));
}

#[test]
fn zeros_at_a_batch_boundary_are_not_mistaken_for_the_end_of_an_older_journal() {
    let journal = SplitJournal::new();
    for &offset in [0].iter().chain(&journal.batch_offsets[..OLDER_BATCH_COUNT]) {
        let result = journal.read_modified(|bytes| bytes[offset..offset + 512].fill(0));
        assert!(matches!(result, Err(StoreError::Damaged { .. })), "offset {offset}");
    }
}

#[test]
fn damaged_sequence_number_does_not_resurrect_old_values() {
    let mut flips = Vec::new();
    for batch in 0..BATCH_COUNT {
        for bit in [0, 1, 2, 3, 4, 5, 8, 32, 63] {
            // The sequence number starts at byte 5 of a batch.
            flips.push(BitFlip {
                batch,
                offset: 5 + bit / 8,
                mask: 1 << (bit % 8),
            });
        }
    }

    assert_detected_or_harmless(&flips);
}

#[test]
fn damage_in_an_older_journal_does_not_silently_drop_batches() {
    // Cover the end marker of one batch, and the start marker and first item header of the next.
    let mut flips = Vec::new();
    for offset in -MARKER_BYTES..MARKER_BYTES + ITEM_HEADER_BYTES {
        for mask in [1, 2, 0x80] {
            flips.push(BitFlip {
                batch: OLDER_BATCH_COUNT - 1,
                offset,
                mask,
            });
        }
    }

    assert_detected_or_harmless(&flips);
}

#[test]
fn dropped_and_emptied_tables_do_not_fail_the_order_check() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..4 {
        let store = open_store(&dir);
        let emptied = store.table("emptied").unwrap();
        let dropped = store.table("dropped").unwrap();

        emptied.insert("key", "value").unwrap();
        emptied.remove("key").unwrap();
        emptied.compact().unwrap();

        for key in 0..50u8 {
            dropped.insert([key], "value").unwrap();
        }
        store.drop_table("dropped").unwrap();
    }
}
