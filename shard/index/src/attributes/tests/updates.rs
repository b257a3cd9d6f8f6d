//! Records whose attributes change.

use super::*;

/// There are enough for a compaction to be due once most are removed.
const RECORDS: u64 = 12_000;

fn filled(rng: &mut StdRng) -> (AttributeIndex, Records) {
    let (mut index, records) = (
        AttributeIndex::default(),
        Records::from_iter((1..=RECORDS).map(|key| (key, attributes(rng)))),
    );
    records.iter().for_each(|(key, own)| index.insert(*key, own));
    (exported_and_restored(index), records)
}

/// Afterwards all numbers and times are in the long lists.
fn exported_and_restored(index: AttributeIndex) -> AttributeIndex {
    AttributeIndex::restore(&fuzzing::exported(&RwLock::new(index))[..]).unwrap()
}

/// Gives random records new attributes, and keeps one of their old ones. Returns the keys with the old and the new attributes.
fn changes(records: &mut Records, count: usize, rng: &mut StdRng) -> Vec<(u64, [BTreeMap<String, AttributeValue>; 2])> {
    let change = |_| {
        // Small keys come more often, so that some records change many times.
        let last = rng.random_range(1..=RECORDS);
        let key = rng.random_range(1..=last);
        let own = records.get_mut(&key)?;
        let new: BTreeMap<_, _> = own.clone().into_iter().take(1).chain(attributes(rng)).collect();
        Some((key, [std::mem::replace(own, new.clone()), new]))
    };
    (0..count).filter_map(change).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]
    #[test]
    fn selections_equal_matches_after_updates(seed: u64, steps in prop::collection::vec((0u8..4, 1usize..30_000), 1..6)) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (mut index, mut records) = filled(rng);
        for (then, count) in steps {
            changes(&mut records, count, rng).iter().for_each(|(key, [old, new])| index.update(*key, old, new));
            agrees(&index, &records, rng)?;
            match then {
                0 => {
                    let name = ["a", "b", "c"][count % 3];
                    index.remove_attribute(name);
                    records.values_mut().for_each(|own| drop(own.remove(name)));
                }
                1 => {
                    index.clear(records.keys().copied().step_by(7));
                    records.values_mut().step_by(7).for_each(BTreeMap::clear);
                }
                2 => {
                    records.extract_if(.., |_, _| rng.random_bool(0.6)).for_each(|(key, _)| index.remove(key));
                    let compacted = RwLock::new(index);
                    compact(&compacted);
                    index = compacted.into_inner();
                }
                _ => index = exported_and_restored(index),
            }
            agrees(&index, &records, rng)?;
        }
    }

    /// A compaction copies each attribute at some moment among the updates, and then repeats all of them.
    #[test]
    fn updates_can_be_repeated(seed: u64, seen in 0usize..=5_000) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (mut index, mut records) = filled(rng);
        let all = changes(&mut records, 5_000, rng);
        all[..seen].iter().for_each(|(key, [old, new])| index.update(*key, old, new));
        all.into_iter().for_each(|(key, [old, new])| index.update_again(key, old, new));
        agrees(&index, &records, rng)?;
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
    assert_eq!(index.integers("n", &all), [3]);
    assert_eq!(
        Vec::from_iter(
            index
                .counts("n", &all, Default::default(), 10)
                .0
                .into_iter()
                .map(|(_, count)| count)
        ),
        [2]
    );
    let options = PageOptions {
        among: None,
        is_wanted: &|_: &str| true,
        after: &[],
        count: 10,
    };
    let page = index.page(
        Order {
            attribute: "n",
            descending: false,
        },
        options,
    );
    assert_eq!(
        BTreeSet::from_iter(page.iter().map(|(_, key)| *key)),
        BTreeSet::from([1, 3])
    );
    assert_eq!(page.len(), 2);
}

#[test]
fn a_time_that_is_put_off_has_not_passed() {
    let time = |seconds| Timestamp { seconds, nanos: 0 };
    let until = |seconds| BTreeMap::from([("until".to_owned(), timestamp(time(seconds)))]);
    let mut index = AttributeIndex::default();
    index.insert(1, &until(5));
    let mut index = exported_and_restored(index);
    for (old, new) in [(5, 9), (9, 2), (2, 5)] {
        index.update(1, &until(old), &until(new));
        assert_eq!(
            [new - 1, new].map(|now| index.has_time_until("until", &time(now))),
            [false, true],
            "{new}"
        );
    }
}
