//! Checks that packed columns are cheap, and behave like unpacked ones.

use std::collections::BTreeMap;

use omma_common::attribute_keys::CountKey;
use omma_proto::attributes::{integer, string};
use omma_proto::v1::{AttributeValue, Filter};
use omma_text::QueryAnalyzer;
use parking_lot::RwLock;
use proptest::prelude::{ProptestConfig, proptest};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::attributes::{AttributeIndex, FacetOptions, Order, PageOptions, compact, fuzzing, random};
use crate::tests::allocator::ALLOCATED;

type Attributes = BTreeMap<String, AttributeValue>;
type Records = BTreeMap<u64, Attributes>;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Returns attributes that use up all unpacked columns.
fn filler() -> Attributes {
    (0..UNPACKED_NAMES)
        .map(|n| (format!("filler{n}"), integer(0)))
        .collect()
}

/// Describes the results of every kind of read.
fn read_everything(index: &AttributeIndex, records: &Records, seed: u64) -> Vec<String> {
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut results = Vec::new();
    for depth in [0, 0, 0, 1, 2] {
        let selection = index.select(&random::filter(rng, depth));
        results.push(format!("{:?}", selection.keys().collect::<Vec<_>>()));
    }

    let all = index.select(&Filter::default());
    let doc_values = index.doc_values(NAMES);
    for attribute in NAMES {
        let (counts, _) = index.facet_counts(FacetOptions::new(attribute, &all), 100);
        let counts: Vec<(CountKey, u64)> = counts.iter().map(|(value, count)| (value.key(), *count)).collect();
        let values: Vec<_> = records.keys().map(|key| doc_values.value(*key, attribute)).collect();

        let order = Order {
            attribute,
            descending: rng.random(),
            truncates_strings: false,
        };
        let options = PageOptions {
            count: records.len(),
            ..PageOptions::default()
        };
        let read_value = |key| records[&key].get(attribute).cloned().ok_or(key);
        let page = index.page_by_attribute(order, options).finish(read_value).unwrap();
        results.push(format!("{counts:?} {values:?} {page:?}"));
    }

    let mut query = QueryAnalyzer::default().keywords("red green").unwrap();
    query.attributes.truncate(NAMES.len());
    for (attribute, name) in query.attributes.iter_mut().zip(NAMES) {
        attribute.name = name.to_owned();
    }
    let statistics = index.keyword_statistics(&query, None);
    omma_text::apply_statistics(&mut query, &statistics, &[]);
    let scores: Vec<_> = index.keyword_scores(&query, None).iter().collect();
    results.push(format!("{statistics:?} {scores:?}"));
    results
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    /// The columns of one index grow and shrink past the size up to which they are packed.
    #[test]
    fn packed_columns_give_the_same_results(seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut indexes = [Attributes::new(), filler()].map(|first_record| {
            let mut index = AttributeIndex::default();
            index.insert(1, &first_record);
            RwLock::new(index)
        });
        let mut records = Records::new();
        let mut packed_counts = Vec::new();
        for (step, new_keys) in [2..8, 8..30, 30..400, 400..401, 401..402, 402..410].into_iter().enumerate() {
            for key in new_keys {
                let record = random::attributes(rng);
                indexes.iter_mut().for_each(|index| index.get_mut().insert(key, &record));
                records.insert(key, record);
            }
            for (key, record) in &mut records {
                let is_emptied = step >= 3 && rng.random_bool(0.97);
                let new = if is_emptied { Attributes::new() } else { random::attributes(rng) };
                indexes.iter_mut().for_each(|index| index.get_mut().update(*key, record, &new));
                *record = new;
            }
            for (key, _) in records.extract_if(.., |_, _| rng.random_bool(0.1)) {
                indexes.iter_mut().for_each(|index| index.get_mut().remove(key));
            }

            packed_counts.push(indexes[1].read().columns.packed.len());
            indexes.iter().for_each(compact);
            if step % 3 == 1 {
                let bytes = fuzzing::export_to_bytes(&indexes[1]);
                indexes[1] = RwLock::new(AttributeIndex::restore(&bytes[..]).unwrap());
            }
            let [expected, actual] = indexes.each_ref().map(|index| read_everything(&index.read(), &records, seed));
            assert_eq!(actual, expected, "step {step}");
        }
        assert!(packed_counts.iter().any(|count| *count > 0));
    }
}

/// Returns an index of 2,000 records with 10 attributes each, and the memory that it has allocated.
fn measured_index(attribute: impl Fn(u64) -> (String, AttributeValue)) -> (RwLock<AttributeIndex>, isize) {
    let before = ALLOCATED.get();
    let mut index = AttributeIndex::default();
    for key in 1..=2000 {
        index.insert(key, &(10 * key..10 * key + 10).map(&attribute).collect());
    }
    (RwLock::new(index), ALLOCATED.get() - before)
}

#[test]
fn a_rare_name_takes_little_memory_also_after_a_restart() {
    let values: [fn(u64) -> AttributeValue; 2] = [|n| integer(n as i64), |n| string(format!("user {n}"))];
    for value in values {
        for records_per_name in [1, 5, 50, 200] {
            let name = |n: u64| format!("liked_by_{}_{}", n / 10 / records_per_name, n % 10);
            let (index, bytes) = measured_index(|n| (name(n), value(n)));
            assert!(bytes < 20_000 * 260, "{bytes} bytes for {records_per_name}");

            let restored = AttributeIndex::restore(&fuzzing::export_to_bytes(&index)[..]).unwrap();
            assert!(restored.memory_bytes() < 20_000 * 300, "{records_per_name}");
        }
    }
}

#[test]
fn the_names_of_removed_records_are_freed() {
    let (index, _) = measured_index(|n| (format!("n{n}"), integer(1)));
    for removed_keys in [1..=500, 501..=2000] {
        let remaining_count = 2000 - *removed_keys.end() as usize;
        removed_keys.for_each(|key| index.write().remove(key));
        compact(&index);
        assert_eq!(index.read().columns.len(), 10 * remaining_count);
    }
    assert!(index.read().columns.memory_bytes() < 1000);
}

#[test]
fn a_name_that_was_frequent_once_does_not_keep_its_memory() {
    let mut index = AttributeIndex::default();
    index.insert(0, &filler());
    let none = Attributes::new();
    (1..=3000).for_each(|key| index.insert(key, &none));

    let before = index.memory_bytes();
    for n in 0..20 {
        let attributes = Attributes::from([(format!("n{n}"), integer(n))]);
        (1..=3000).for_each(|key| index.update(key, &none, &attributes));
        (2..=3000).for_each(|key| index.update(key, &attributes, &none));
    }
    assert!(index.memory_bytes() - before < 20 * 1000);
}
