//! Compares the index with a linear scan, for random records, changes and filters.

mod erasure;
mod memory;
mod scopes;
mod updates;
mod work;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use omma_proto::attributes::{integer, string, timestamp};
use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::Upper;
use omma_proto::v1::{Filter, RangeCondition};
use parking_lot::RwLock;
use proptest::prelude::*;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::random::{attributes, filter};
use super::*;
use crate::AllowList;

type Records = BTreeMap<u64, BTreeMap<String, AttributeValue>>;

fn selected(index: &AttributeIndex, filter: &Filter) -> Vec<u64> {
    index.select(filter).keys().collect()
}

fn check_against_scan(index: &AttributeIndex, records: &Records, rng: &mut StdRng) -> Result<(), TestCaseError> {
    for filter in std::iter::once(Filter::default()).chain((0..12).map(|i| filter(rng, i % 3))) {
        let expected = records
            .iter()
            .filter(|(_, attributes)| matches(&filter, "", attributes))
            .map(|(key, _)| *key);
        prop_assert_eq!(selected(index, &filter), expected.collect::<Vec<_>>(), "{:?}", filter);
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    /// After any changes, also after an export, an index selects the records that [`matches()`] accepts.
    #[test]
    fn selections_equal_matches(seed: u64, steps in prop::collection::vec((0u8..6, 1usize..2500), 1..10)) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut index = AttributeIndex::default();
        let mut records = Records::new();
        let mut next = 1u64;
        for (operation, count) in steps {
            match operation {
                0..3 => for _ in 0..count {
                    next += rng.random_range(1..4) * 4096;
                    let new = attributes(&mut rng);
                    index.insert(next, &new);
                    records.insert(next, new);
                },
                3 => {
                    // Insert a key out of order, and then some keys that already exist.
                    let key = rng.random_range(1..next + 2);
                    let new = attributes(&mut rng);
                    if !records.contains_key(&key) && index.keys.row_of(key).is_none() {
                        index.insert(key, &new);
                        records.insert(key, new);
                    }
                    for key in records.keys().take(3) {
                        index.insert(*key, &BTreeMap::new());
                    }
                }
                4 => {
                    let removed: Vec<u64> = records.keys().copied().filter(|_| rng.random_bool(0.7)).collect();
                    for key in removed {
                        index.remove(key);
                        records.remove(&key);
                    }
                    // This key is greater than any that was inserted, so removing it has no effect.
                    index.remove(next + 2);
                    let compacted = RwLock::new(std::mem::take(&mut index));
                    compact(&compacted);
                    index = compacted.into_inner();
                }
                _ => {
                    let bytes = fuzzing::export_to_bytes(&RwLock::new(std::mem::take(&mut index)));
                    let removed: BTreeSet<u64> = records.keys().copied().filter(|_| rng.random_bool(0.1)).collect();
                    records.retain(|key, _| !removed.contains(key));
                    index = AttributeIndex::restore(&bytes[..]).unwrap();
                    remove_all(&mut index, removed);
                }
            }
            check_against_scan(&index, &records, &mut rng)?;
        }
    }
}

fn remove_all(index: &mut AttributeIndex, keys: impl IntoIterator<Item = u64>) {
    for key in keys {
        index.remove(key);
    }
}

/// Builds an index with the keys 1 to `count`, in which each record's attribute `n` equals its key.
fn numbered(count: u64) -> AttributeIndex {
    let mut index = AttributeIndex::default();
    for key in 1..=count {
        index.insert(key, &BTreeMap::from([("n".to_owned(), integer(key as i64))]));
    }
    index
}

fn below(n: i64) -> Filter {
    let upper = Some(Upper::LessThan(integer(n)));
    Filter::from(Condition::Range(RangeCondition {
        attribute: "n".into(),
        lower: None,
        upper,
    }))
}

#[test]
fn a_selection_is_unaffected_by_later_changes() {
    let mut index = numbered(10_000);
    let mut selection = index.select(&below(11));
    index.insert(20_000, &BTreeMap::new());
    remove_all(&mut index, (5_000..10_001).chain([3]));
    let index = RwLock::new(index);
    compact(&index);
    assert_eq!(
        (
            selection.len(),
            selection.contains(3),
            selection.contains(10),
            selection.contains(11)
        ),
        (10, true, true, false)
    );
    assert_ne!(selection.generation, index.read().generation);
    selection.remove_all(&index.read().select(&below(6)));
    assert_eq!(
        selection.keys().collect::<Vec<_>>(),
        [3, 6, 7, 8, 9, 10],
        "the rows were renumbered between the two selections"
    );
}

#[test]
fn removed_records_take_no_memory() {
    let mut index = numbered(20_000);
    let full = index.memory_bytes();
    remove_all(&mut index, 1..=19_999);
    let index = RwLock::new(index);
    compact(&index);
    let index = index.into_inner();
    assert!(index.memory_bytes() < full / 2, "{} of {full}", index.memory_bytes());
    assert_eq!(selected(&index, &below(i64::MAX)), [20_000]);
}

/// A removal blocks searches, so it must leave the slow renumbering to a compaction, which does not block them.
#[test]
fn removals_never_renumber_rows() {
    let mut index = numbered(10_000);
    let generation = index.generation;
    remove_all(&mut index, 1..=9_000);
    assert_eq!((index.generation, index.keys.len()), (generation, 10_000));
}

/// Records are inserted, updated and removed while a compaction runs.
#[test]
fn a_compaction_keeps_concurrent_changes() {
    let seed: u64 = rand::random();
    println!("seed {seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let mut records: Records = (1..=9_000).map(|key| (key, attributes(&mut rng))).collect();
    let index = RwLock::new(AttributeIndex::default());
    for (key, attributes) in &records {
        index.write().insert(*key, attributes);
    }
    for key in 1..=6_000 {
        index.write().remove(key);
        records.remove(&key);
    }

    let running = AtomicBool::new(true);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            compact(&index);
            running.store(false, Ordering::SeqCst);
        });
        for key in 9_001.. {
            let new = attributes(&mut rng);
            index.write().insert(key, &new);
            records.insert(key, new);

            let changed = rng.random_range(6_001..=key);
            let new = attributes(&mut rng);
            if let Some(old) = records.get_mut(&changed) {
                index.write().update(changed, old, &new);
                *old = new;
            }
            let removed = rng.random_range(6_001..=key);
            index.write().remove(removed);
            records.remove(&removed);
            if !running.load(Ordering::SeqCst) {
                break;
            }
        }
    });
    let index = index.into_inner();
    assert!(
        index.keys.len() < records.len() + 4096,
        "{} rows for {} records",
        index.keys.len(),
        records.len()
    );
    check_against_scan(&index, &records, &mut rng).unwrap();
}

#[test]
fn an_export_contains_only_live_records() {
    let index = RwLock::new(numbered(100));
    remove_all(&mut index.write(), [7, 100]);
    let mut restored = AttributeIndex::restore(&fuzzing::export_to_bytes(&index)[..]).unwrap();
    restored.remove(9);
    assert_eq!(
        selected(&restored, &Filter::default()),
        (1..100).filter(|k| ![7, 9].contains(k)).collect::<Vec<_>>()
    );
    assert_eq!(selected(&restored, &below(10)), [1, 2, 3, 4, 5, 6, 8]);
    assert_eq!(restored.last_key(), Some(99));
}

proptest! {
    /// The store verifies checksums. Damage that they miss must cause an error or be harmless.
    #[test]
    fn damaged_bytes_never_panic(position: prop::sample::Index, byte: u8, cut: prop::sample::Index) {
        let mut bytes = fuzzing::export_to_bytes(&RwLock::new(numbered(300)));
        let position = position.index(bytes.len());
        bytes[position] = byte;
        if let Ok(index) = AttributeIndex::restore(&bytes[..]) {
            selected(&index, &below(100));
        }
        let _ = AttributeIndex::restore(&bytes[..cut.index(bytes.len())]);
    }
}

#[test]
fn an_index_of_an_earlier_format_is_rejected() {
    use omma_proto_internal::v1::StoredAttributes;
    use prost::Message;
    let stored = StoredAttributes {
        format: 1,
        key_deltas: vec![4096, 1],
        ..StoredAttributes::default()
    };
    assert!(AttributeIndex::restore(&stored.encode_to_vec()[..]).is_err());
}

#[test]
fn an_index_with_unfolded_kana_is_rejected() {
    let mut index = AttributeIndex::default();
    index.insert(1, &BTreeMap::from([("title".to_owned(), string("ね"))]));
    let mut bytes = fuzzing::export_to_bytes(&RwLock::new(index));
    assert!(AttributeIndex::restore(&bytes[..]).is_ok());

    let word = bytes.windows(3).position(|window| window == "ネ".as_bytes()).unwrap();
    bytes[word..word + 3].copy_from_slice("ね".as_bytes());
    assert!(AttributeIndex::restore(&bytes[..]).is_err());
}

#[test]
fn records_with_a_past_time_are_detected() {
    let mut index = AttributeIndex::default();
    let time = |seconds| prost_types::Timestamp { seconds, nanos: 0 };
    let until = |seconds| BTreeMap::from([("until".to_owned(), timestamp(time(seconds)))]);
    for key in 1..=20_000 {
        index.insert(key, &until(key as i64));
    }
    let has = |index: &AttributeIndex, until| index.has_timestamp_at_or_before("until", &time(until));
    assert!(!has(&index, 0) && has(&index, 1) && !index.has_timestamp_at_or_before("other", &time(1)));
    remove_all(&mut index, 1..=5_000);
    assert!(!has(&index, 5_000) && has(&index, 5_001) && !has(&index, 4_000));
    index.insert(20_001, &until(7));
    assert!(has(&index, 7) && !has(&index, 6));
}
