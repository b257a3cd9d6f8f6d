//! Compares the index with a check of every record, for random records, changes and filters.

mod measure;
#[allow(unsafe_code)]
mod memory;
mod updates;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use omma_proto::attributes::{integer, timestamp};
use omma_proto::v1::RangeCondition;
use omma_proto::v1::range_condition::Upper;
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

fn agrees(index: &AttributeIndex, records: &Records, rng: &mut StdRng) -> Result<(), TestCaseError> {
    for filter in std::iter::once(Filter::default()).chain((0..12).map(|i| filter(rng, i % 3))) {
        let want = records
            .iter()
            .filter(|(_, attributes)| matches(&filter, "", attributes))
            .map(|(key, _)| *key);
        prop_assert_eq!(selected(index, &filter), want.collect::<Vec<_>>(), "{:?}", filter);
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    /// After any changes, also after an export, an index selects the records that [`matches()`] accepts.
    #[test]
    fn selections_equal_matches(seed: u64, steps in prop::collection::vec((0u8..6, 1usize..2500), 1..10)) {
        let (mut rng, mut index, mut records) = (StdRng::seed_from_u64(seed), AttributeIndex::default(), Records::new());
        let mut next = 1u64;
        for (what, count) in steps {
            match what {
                0..3 => for _ in 0..count {
                    next += rng.random_range(1..4) * 4096;
                    let new = attributes(&mut rng);
                    index.insert(next, &new);
                    records.insert(next, new);
                },
                3 => {
                    // A key between others, and keys that exist.
                    let (key, new) = (rng.random_range(1..next + 2), attributes(&mut rng));
                    if !records.contains_key(&key) && index.keys.row_of(key).is_none() {
                        index.insert(key, &new);
                        records.insert(key, new);
                    }
                    records.keys().take(3).for_each(|key| index.insert(*key, &BTreeMap::new()));
                }
                4 => {
                    let gone: Vec<u64> = records.keys().copied().filter(|_| rng.random_bool(0.7)).collect();
                    for key in gone {
                        index.remove(key);
                        records.remove(&key);
                    }
                    // Greater than any that was drawn.
                    index.remove(next + 2);
                    let compacted = RwLock::new(std::mem::take(&mut index));
                    compact(&compacted);
                    index = compacted.into_inner();
                }
                _ => {
                    let bytes = fuzzing::exported(&RwLock::new(std::mem::take(&mut index)));
                    let gone: BTreeSet<u64> = records.keys().copied().filter(|_| rng.random_bool(0.1)).collect();
                    records.retain(|key, _| !gone.contains(key));
                    index = AttributeIndex::restore(&bytes[..]).unwrap();
                    gone.into_iter().for_each(|key| index.remove(key));
                }
            }
            agrees(&index, &records, &mut rng)?;
        }
    }
}

fn numbered(count: u64) -> AttributeIndex {
    let mut index = AttributeIndex::default();
    (1..=count).for_each(|i| index.insert(i, &BTreeMap::from([("n".to_owned(), integer(i as i64))])));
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
fn a_selection_stays_as_it_was() {
    let mut index = numbered(10_000);
    let mut selection = index.select(&below(11));
    index.insert(20_000, &BTreeMap::new());
    (5_000..10_001).chain([3]).for_each(|key| index.remove(key));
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
    assert_ne!(selection.numbering, index.read().numbering);
    selection.remove_all(&index.read().select(&below(6)));
    assert_eq!(
        Vec::from_iter(selection.keys()),
        [3, 6, 7, 8, 9, 10],
        "the rows have other numbers now"
    );
}

#[test]
fn removed_records_take_no_memory() {
    let mut index = numbered(20_000);
    let full = index.memory_bytes();
    (1..=19_999).for_each(|key| index.remove(key));
    let index = RwLock::new(index);
    compact(&index);
    let index = index.into_inner();
    assert!(index.memory_bytes() < full / 2, "{} of {full}", index.memory_bytes());
    assert_eq!(selected(&index, &below(i64::MAX)), [20_000]);
}

/// Searches wait for a removal. Renumbering takes long, so it is left to a compaction, for which they do not wait.
#[test]
fn removals_never_renumber_rows() {
    let mut index = numbered(10_000);
    let numbering = index.numbering;
    (1..=9_000).for_each(|key| index.remove(key));
    assert_eq!((index.numbering, index.keys.len()), (numbering, 10_000));
}

/// Records come, change and go while a compaction runs.
#[test]
fn a_compaction_keeps_concurrent_changes() {
    let seed: u64 = rand::random();
    println!("seed {seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let mut records: Records = (1..=9_000).map(|key| (key, attributes(&mut rng))).collect();
    let index = RwLock::new(AttributeIndex::default());
    records
        .iter()
        .for_each(|(key, attributes)| index.write().insert(*key, attributes));
    (1..=6_000).for_each(|key| {
        index.write().remove(key);
        records.remove(&key);
    });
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
            let (changed, new) = (rng.random_range(6_001..=key), attributes(&mut rng));
            if let Some(old) = records.get_mut(&changed) {
                index.write().update(changed, old, &new);
                *old = new;
            }
            let gone = rng.random_range(6_001..=key);
            index.write().remove(gone);
            records.remove(&gone);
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
    agrees(&index, &records, &mut rng).unwrap();
}

#[test]
fn an_export_has_the_living_records() {
    let index = RwLock::new(numbered(100));
    [7, 100].into_iter().for_each(|key| index.write().remove(key));
    let mut back = AttributeIndex::restore(&fuzzing::exported(&index)[..]).unwrap();
    back.remove(9);
    assert_eq!(
        selected(&back, &Filter::default()),
        (1..100).filter(|k| ![7, 9].contains(k)).collect::<Vec<_>>()
    );
    assert_eq!(selected(&back, &below(10)), [1, 2, 3, 4, 5, 6, 8]);
    assert_eq!(back.last_key(), Some(99));
}

proptest! {
    /// The store has checksums. Damage that they miss is an error, or harmless.
    #[test]
    fn damaged_bytes_never_panic(at: prop::sample::Index, byte: u8, cut: prop::sample::Index) {
        let mut bytes = fuzzing::exported(&RwLock::new(numbered(300)));
        let at = at.index(bytes.len());
        bytes[at] = byte;
        if let Ok(index) = AttributeIndex::restore(&bytes[..]) {
            selected(&index, &below(100));
        }
        let _ = AttributeIndex::restore(&bytes[..cut.index(bytes.len())]);
    }
}

#[test]
fn an_index_of_an_earlier_format_is_refused() {
    use omma_proto::internal::v1::StoredAttributes;
    use prost::Message;
    let stored = StoredAttributes {
        format: 1,
        key_steps: vec![4096, 1],
        ..StoredAttributes::default()
    };
    assert!(AttributeIndex::restore(&stored.encode_to_vec()[..]).is_err());
}

#[test]
fn records_with_a_past_time_are_detected() {
    let mut index = AttributeIndex::default();
    let time = |seconds| prost_types::Timestamp { seconds, nanos: 0 };
    let until = |seconds| BTreeMap::from([("until".to_owned(), timestamp(time(seconds)))]);
    (1..=20_000).for_each(|key| index.insert(key, &until(key as i64)));
    let has = |index: &AttributeIndex, until| index.has_time_until("until", &time(until));
    assert!(!has(&index, 0) && has(&index, 1) && !index.has_time_until("other", &time(1)));
    (1..=5_000).for_each(|key| index.remove(key));
    assert!(!has(&index, 5_000) && has(&index, 5_001) && !has(&index, 4_000));
    index.insert(20_001, &until(7));
    assert!(has(&index, 7) && !has(&index, 6));
}
