//! Tests of in-place attribute updates.

use super::*;

/// Enough records to trigger a compaction once most of them are removed.
const RECORDS: u64 = 12_000;

fn random_index(rng: &mut StdRng) -> (AttributeIndex, Records) {
    let records: Records = (1..=RECORDS).map(|key| (key, attributes(rng))).collect();
    let mut index = AttributeIndex::default();
    for (key, attributes) in &records {
        index.insert(*key, attributes);
    }
    (exported_and_restored(index), records)
}

/// Exports and restores an index, which moves all numbers and timestamps from the buffers to the main lists.
fn exported_and_restored(index: AttributeIndex) -> AttributeIndex {
    AttributeIndex::restore(&fuzzing::export_to_bytes(&RwLock::new(index))[..]).unwrap()
}

/// Gives random records new attributes, and keeps one of their old ones. Returns the keys with the old and the new attributes.
fn random_updates(
    records: &mut Records,
    count: usize,
    rng: &mut StdRng,
) -> Vec<(u64, [BTreeMap<String, AttributeValue>; 2])> {
    let change = |_| {
        // Small keys come more often, so that some records change many times.
        let last = rng.random_range(1..=RECORDS);
        let key = rng.random_range(1..=last);
        let current = records.get_mut(&key)?;
        let new: BTreeMap<_, _> = current.clone().into_iter().take(1).chain(attributes(rng)).collect();
        Some((key, [std::mem::replace(current, new.clone()), new]))
    };
    (0..count).filter_map(change).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]
    #[test]
    fn selections_equal_matches_after_updates(seed: u64, steps in prop::collection::vec((0u8..4, 1usize..30_000), 1..6)) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (mut index, mut records) = random_index(rng);
        for (operation, count) in steps {
            for (key, [old, new]) in random_updates(&mut records, count, rng) {
                index.update(key, &old, &new);
            }
            check_against_scan(&index, &records, rng)?;
            match operation {
                0 => {
                    let name = ["a", "b", "c"][count % 3];
                    index.remove_attribute(name);
                    for attributes in records.values_mut() {
                        attributes.remove(name);
                    }
                }
                1 => {
                    index.clear_attributes(records.keys().copied().step_by(7));
                    records.values_mut().step_by(7).for_each(BTreeMap::clear);
                }
                2 => {
                    for (key, _) in records.extract_if(.., |_, _| rng.random_bool(0.6)) {
                        index.remove(key);
                    }
                    let compacted = RwLock::new(index);
                    compact(&compacted);
                    index = compacted.into_inner();
                }
                _ => index = exported_and_restored(index),
            }
            check_against_scan(&index, &records, rng)?;
        }
    }

    /// A compaction copies each column after an arbitrary number of the updates, and then replays all of them.
    #[test]
    fn updates_can_be_replayed(seed: u64, seen in 0usize..=5_000) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (mut index, mut records) = random_index(rng);
        let all = random_updates(&mut records, 5_000, rng);
        for (key, [old, new]) in &all[..seen] {
            index.update(*key, old, new);
        }
        for (key, [old, new]) in all {
            index.replay_update(key, old, new);
        }
        check_against_scan(&index, &records, rng)?;
    }
}

#[test]
fn counts_and_orders_have_only_the_new_values() {
    let mut index = exported_and_restored(numbered(3));
    let n = |n| BTreeMap::from([("n".to_owned(), integer(n))]);
    index.update(1, &n(1), &n(3));
    index.update(2, &n(2), &BTreeMap::new());
    index.update(4, &n(3), &n(4));
    let all = index.select(&Filter::default());
    assert_eq!(index.distinct_integers("n", &all), [3]);
    let (counts, _) = index.facet_counts(FacetOptions::new("n", &all), 10);
    assert_eq!(counts.into_iter().map(|(_, count)| count).collect::<Vec<_>>(), [2]);
    let options = PageOptions {
        count: 10,
        ..PageOptions::default()
    };
    let page = index.page_by_attribute(
        Order {
            attribute: "n",
            descending: false,
            truncates_strings: false,
        },
        options,
    );
    let page = page.finish(Err).unwrap();
    assert_eq!(
        page.iter().map(|(_, key)| *key).collect::<BTreeSet<_>>(),
        BTreeSet::from([1, 3])
    );
    assert_eq!(page.len(), 2);
}

#[test]
fn has_time_until_sees_only_the_updated_timestamp() {
    let time = |seconds| Timestamp { seconds, nanos: 0 };
    let until = |seconds| BTreeMap::from([("until".to_owned(), timestamp(time(seconds)))]);
    let mut index = AttributeIndex::default();
    index.insert(1, &until(5));
    let mut index = exported_and_restored(index);
    for (old, new) in [(5, 9), (9, 2), (2, 5)] {
        index.update(1, &until(old), &until(new));
        assert_eq!(
            [new - 1, new].map(|now| index.has_timestamp_at_or_before("until", &time(now))),
            [false, true],
            "{new}"
        );
    }
}
