//! Compares doc values with the records from which they were indexed.

use std::collections::BTreeMap;

use parking_lot::RwLock;
use proptest::prelude::{ProptestConfig, proptest};
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::*;
use crate::attributes::{compact, random};
use crate::tests::allocator::ALLOCATED;

type Attributes = BTreeMap<String, AttributeValue>;

/// Random records have some of the first three attributes, and all have the last one.
const NAMES: [&str; 4] = ["a", "b", "c", "dense"];

fn random_record(key: u64, rng: &mut StdRng) -> Attributes {
    let mut record = random::attributes(rng);
    record.insert("dense".into(), integer((key << record.len()) as i64));
    record
}

fn assert_matches_records(values: &DocValues, records: &BTreeMap<u64, Attributes>) {
    for (key, record) in records {
        assert_eq!(values.id(*key), Some(key.to_string().as_str()));
        for name in NAMES {
            let expected = canonicalize(record.get(name).cloned().unwrap_or_default());
            let encoded = values.encoded_values(&values.batch(&[*key]), name)[0];
            match values.value(*key, name) {
                DocValue::Known(value) => {
                    assert_eq!(value, expected);
                    assert_eq!(encoded, Some(expected.encode_to_vec().as_slice()));
                }
                DocValue::Unknown => {
                    assert!(expected.encoded_len() > MAX_STRING_BYTES, "{expected:?}");
                    assert_eq!(encoded, None);
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2))]
    #[test]
    fn each_snapshot_keeps_the_values_of_its_time(seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut lock = RwLock::new(AttributeIndex::default());
        let mut records = BTreeMap::new();
        let mut snapshots = Vec::new();
        // The last step inserts a key out of order.
        let key_ranges = [1..2000, 2000..4500, 4500..5000, 5000..5100, 5100..5200, 0..1];
        for (step, new_keys) in key_ranges.into_iter().enumerate() {
            let index = lock.get_mut();
            for key in new_keys {
                let record = random_record(key, rng);
                index.add(key, &key.to_string(), None, &record);
                records.insert(key, record);
            }
            for (key, record) in records.iter_mut().step_by(step + 2) {
                let old = std::mem::replace(record, random_record(*key, rng));
                index.update(*key, &old, record);
            }

            if step == 2 {
                for (key, _) in records.extract_if(.., |key, _| *key % 10 > 0) {
                    index.remove(key);
                }
                compact(&lock);
                assert_eq!(lock.read().keys.len(), records.len());
            } else if step == 4 {
                index.clear_attributes(records.keys().copied().step_by(7));
                records.values_mut().step_by(7).for_each(BTreeMap::clear);
            }
            snapshots.push((lock.read().doc_values(NAMES), records.clone()));
        }

        for (values, records) in &snapshots {
            assert_matches_records(values, records);
        }
    }
}

#[test]
fn values_are_the_same_whether_written_before_or_after_the_first_use() {
    let longest = "é".repeat(MAX_STRING_BYTES / 2);
    for (value, expected) in [
        (boolean(false), Some(boolean(false))),
        (integer(0), Some(integer(0))),
        (string(""), Some(string(""))),
        (strings(["b", "a", "b"]), Some(strings(["a", "b"]))),
        (strings([""; 0]), Some(AttributeValue::default())),
        (numbers([2.5, 1.0, 2.5]), Some(numbers([1.0, 2.5]))),
        (numbers([0.0, -0.0]), Some(numbers([0.0]))),
        (strings([&longest, &longest]), Some(string(&longest))),
        (strings([longest.as_str(), "ü"]), None),
        (string(format!("a{longest}")), None),
    ] {
        let record = Attributes::from([("a".to_owned(), value)]);
        let expected = expected.map_or(DocValue::Unknown, DocValue::Known);
        let mut index = AttributeIndex::default();
        for key in [1, 2] {
            index.insert(key, &record);
            let values = index.doc_values(["a"]);
            assert_eq!(values.value(key, "a"), expected, "{key} {record:?}");
        }
    }
}

#[test]
fn memory_is_counted_and_proportional_to_the_number_of_values() {
    let mut index = AttributeIndex::default();
    for key in 0..5000 {
        let name = if key % 50 == 0 { "sparse" } else { "dense" };
        index.insert(key, &[(name.to_owned(), float(9.5))].into());
    }

    for (name, max_bytes) in [("dense", 20 * 4900), ("sparse", 40 * 100)] {
        let counted_before = index.memory_bytes();
        let allocated_before = ALLOCATED.get();
        index.doc_values([name]);

        let counted = index.memory_bytes() - counted_before;
        let share = counted as f64 / (ALLOCATED.get() - allocated_before) as f64;
        assert!(counted <= max_bytes, "{name}: {counted}");
        assert!((0.85..1.3).contains(&share), "{name}: {share}");
    }
}
