//! Compares boosts with a scan of the records.

use std::collections::BTreeMap;

use omma_proto::v1::{AttributeValue, TimeDecay, ValueBoost, ValueDecay};
use proptest::prelude::{ProptestConfig, proptest};
use prost_types::{Duration, Timestamp};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::AllowList;
use crate::attributes::{matches, random};

type Attributes = BTreeMap<String, AttributeValue>;

const ROUNDING_ERROR: f32 = 1e-5;

fn random_boost(rng: &mut StdRng) -> Boost {
    let attribute = ["a", "b", "c", "absent"][rng.random_range(0..4usize)].to_owned();
    let mut boost = Boost {
        weight: Some(rng.random_range(-1.0..1.0)),
        ..Boost::default()
    };
    match rng.random_range(0..4) {
        0 => boost.filter = Some(random::filter(rng, 1)),
        1 => {
            boost.value = Some(ValueBoost {
                attribute,
                min: rng.random_range(-2.0..0.0),
                max: rng.random_range(0.5..3.0),
                logarithmic: rng.random(),
            });
        }
        2 => {
            boost.value_decay = Some(ValueDecay {
                attribute,
                half_distance: rng.random_range(0.1..2.0),
                origin: rng.random_range(-1.0..1.0),
            });
        }
        _ => {
            boost.time_decay = Some(TimeDecay {
                attribute,
                half_life: Some(Duration { seconds: 1, nanos: 0 }),
                origin: Some(Timestamp::default()),
            });
        }
    }
    boost
}

fn expected_contribution(boost: &Boost, record: &Attributes) -> f32 {
    let strength = match Curve::from_boost(boost) {
        Some((attribute, curve)) => record.get(attribute).map_or(0.0, |value| curve.strength(value) as f32),
        None => f32::from(matches(boost.filter.as_ref().unwrap(), "", record)),
    };
    boost.weight() * strength
}

/// Returns the amount by which a record that [`Boosts::above`] selects may fall short of the threshold.
fn max_shortfall(query: &[Boost]) -> f32 {
    let mut shortfall = ROUNDING_ERROR;
    for boost in query {
        shortfall += boost.weight().abs() * query.len() as f32 / BOUND_STEPS;
        if boost.filter.is_none() {
            shortfall += boost.weight().abs() / CURVE_LEVELS as f32;
        }
    }
    shortfall
}

fn assert_matches_records(boosts: &Boosts, query: &[Boost], records: &BTreeMap<u64, Attributes>) {
    for (key, record) in records {
        let expected: Vec<_> = query.iter().map(|boost| expected_contribution(boost, record)).collect();
        assert_eq!(boosts.contributions(*key).collect::<Vec<_>>(), expected);
        assert!(boosts.bounds().contains(&boosts.total(*key)));
        let rows = vec![None, boosts.eligible.keys.row_of(*key)];
        assert_eq!(boosts.totals(&super::RowBatch { rows }), [0.0, boosts.total(*key)]);
    }

    for threshold in [f32::NEG_INFINITY, -0.5, -0.1, 0.0, 0.2, 0.7, f32::INFINITY] {
        let selection = boosts.above(threshold);
        assert!(selection.keys().all(|key| records.contains_key(&key)));
        for key in records.keys().copied() {
            if selection.contains(key) {
                assert!(boosts.total(key) >= threshold - max_shortfall(query));
            } else {
                assert!(boosts.total(key) <= threshold + ROUNDING_ERROR);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn boosts_agree_with_the_records(seed: u64, boost_count in 0..=8usize) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let query: Vec<_> = (0..boost_count).map(|_| random_boost(rng)).collect();
        let old_records: BTreeMap<u64, _> = (0..200).map(|key| (key, random::attributes(rng))).collect();
        let mut index = AttributeIndex::default();
        for (key, record) in &old_records {
            index.insert(*key, record);
        }
        let old_boosts = index.boosts(&query, None, None);

        let mut records = BTreeMap::new();
        for (key, old) in &old_records {
            if rng.random_bool(0.3) {
                index.remove(*key);
            } else {
                let new = random::attributes(rng);
                index.update(*key, old, &new);
                records.insert(*key, new);
            }
        }

        assert_matches_records(&old_boosts, &query, &old_records);
        assert_matches_records(&index.boosts(&query, None, None), &query, &records);
    }
}
