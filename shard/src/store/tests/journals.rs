//! Flips the bits of journals that no checksum covers, which random flips rarely hit.

use super::damage::{contents, copy, leave_killed_store};
use crate::store::*;

/// Flips each bit, given as batch, offset from its start, and mask. An older journal has 16 batches, and a newer one 4.
/// The store must report the damage, or have the same contents as without it.
fn assert_reported_or_harmless(flips: impl Iterator<Item = (usize, isize, u8)>) {
    let dir = tempfile::tempdir().unwrap();
    let states = leave_killed_store(dir.path());
    let (left, tried) = (dir.path().join("left"), dir.path().join("tried"));
    // This cuts off the journal's unused end.
    contents(&left).unwrap();
    let intact = std::fs::read(left.join("0.jnl")).unwrap();
    let batch_bytes = intact.len() / (states.len() - 1);
    let open_with = |journal: &[u8]| {
        let _ = std::fs::remove_dir_all(&tried);
        copy(&left, &tried);
        let (older, newer) = journal.split_at(16 * batch_bytes);
        std::fs::write(tried.join("0.jnl"), [older, &[0; 100]].concat()).unwrap();
        std::fs::write(tried.join("1.jnl"), newer).unwrap();
        contents(&tried)
    };
    // Later batches would overwrite what the older journal ends with, and so hide its loss.
    let (intact, expected) = (&intact[..20 * batch_bytes], &states[20]);
    assert!(open_with(intact).unwrap() == *expected);
    for flip @ (batch, offset, mask) in flips {
        let mut journal = intact.to_vec();
        journal[(batch * batch_bytes).strict_add_signed(offset)] ^= mask;
        match open_with(&journal) {
            Ok(found) => assert!(found == *expected, "{flip:?}: other contents"),
            Err(error) => assert!(matches!(error, StoreError::Damaged { .. }), "{flip:?}: {error}"),
        }
    }
}

#[test]
fn a_wrong_sequence_number_brings_back_no_old_values() {
    let bits = [0, 1, 2, 3, 4, 5, 8, 63];
    assert_reported_or_harmless((0..20).flat_map(|batch| bits.map(|bit| (batch, 5 + bit / 8, 1 << (bit % 8)))));
}

#[test]
fn damage_in_an_older_journal_leaves_no_gap() {
    // These bytes are the end of a batch, the start of the next, and the head of its first item.
    assert_reported_or_harmless((-13..13 + 21).flat_map(|offset| [1, 2, 0x80].map(|mask| (15, offset, mask))));
}

#[test]
fn dropped_and_emptied_tables_put_nothing_out_of_order() {
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..4 {
        let store = super::open(&dir);
        let (emptied, dropped) = (store.table("emptied").unwrap(), store.table("dropped").unwrap());
        emptied.insert("key", "value").and_then(|()| emptied.remove("key")).and_then(|()| emptied.compact()).unwrap();
        (0..50u8).for_each(|key| dropped.insert([key], "value").unwrap());
        store.drop_table("dropped").unwrap();
    }
}
