use std::collections::BTreeSet;

use omma_cluster::embeddings::Embeddings;
use omma_server::background::BackgroundBudget;
use proptest::prelude::*;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::HnswSegment;
use crate::segment::Segment;
use crate::tests::data::clustered;
use crate::{IndexConfig, IndexError, LiveIndex, SearchOptions, dot};

/// Indexes `vectors` under the keys from 1, rounded as the store rounds them. Searches use the graph if they can.
pub(super) fn index_with_graph(vectors: &[Vec<f32>]) -> LiveIndex {
    let config = IndexConfig {
        full_scan_threshold: 0,
        ..IndexConfig::new(vectors[0].len())
    };
    let index = LiveIndex::new(config).unwrap();
    for (key, vector) in (1..).zip(vectors) {
        let stored_value = Embeddings::from(vector.clone()).to_value();
        let embeddings = Embeddings::from_value(&stored_value).unwrap();
        index.insert_all(key, embeddings.iter().map(|(_, rounded)| rounded));
    }

    let segment = index.segments().growing.clone();
    let is_bulk_loading = false;
    while segment
        .extend_graph(
            index.config(),
            &BackgroundBudget::default(),
            vectors.len(),
            is_bulk_loading,
        )
        .unwrap()
    {}
    assert_eq!(segment.graph_len(), vectors.len());
    index
}

/// Whether `vectors[row]` is among the top 10 hits when it is the query.
pub(super) fn is_found_by_own_vector(index: &LiveIndex, vectors: &[Vec<f32>], row: usize) -> bool {
    let query = &vectors[row];
    let rescore = |keys: &[u64]| -> Result<Vec<Option<f32>>, IndexError> {
        Ok(keys
            .iter()
            .map(|key| Some(dot(query, &vectors[*key as usize - 1])))
            .collect())
    };
    let result = index.search(query, &SearchOptions::new(10), rescore).unwrap();
    result.hits.iter().any(|hit| hit.key == row as u64 + 1)
}

/// Every write reads the statistics, on a thread that also serves Raft.
#[test]
fn searches_inserts_and_stats_do_not_wait_for_the_builder() {
    let vectors = clustered(&mut SmallRng::seed_from_u64(5), 300, 32, 30);
    let index = index_with_graph(&vectors[..299]);
    let segments = index.segments();
    let _build_guard = segments.growing.build_state.lock();

    index.insert(300, &vectors[299]);
    assert!(is_found_by_own_vector(&index, &vectors, 299));
    assert_eq!(index.stats().unindexed, 1);
    assert!(index.memory_bytes() > 0);
}

proptest! {
    #[test]
    fn appends_and_removals_match_a_model(
        steps in prop::collection::vec((1usize..900, any::<prop::sample::Index>()), 1..8),
    ) {
        let key_of = |row: usize| 7 * (row as u64 + 1);
        let vector_of = |row: usize| [1.0, 1.0 / (row + 1) as f32, 0.0];
        let segment = HnswSegment::new(&IndexConfig::new(3));
        let mut row_count = 0;
        let mut removed_rows = BTreeSet::new();
        for (append_count, removal) in steps {
            for row in row_count..row_count + append_count {
                segment.push(key_of(row), &vector_of(row));
            }
            row_count += append_count;

            let row = removal.index(row_count);
            segment.remove(key_of(row));
            segment.remove(key_of(row) + 1);
            removed_rows.insert(row);
        }

        prop_assert_eq!(segment.len(), row_count);
        prop_assert_eq!(segment.removed_count(), removed_rows.len());
        for row in 0..row_count {
            prop_assert_eq!(segment.key(row), key_of(row));
            prop_assert_eq!(segment.is_removed(row), removed_rows.contains(&row));
            prop_assert!(segment.decode(row).iter().zip(vector_of(row)).all(|(a, b)| (a - b).abs() < 1e-4));
            for guessed_row in [0, row / 2, row, row + 1, row_count, usize::MAX] {
                prop_assert_eq!(segment.find_near(key_of(row), guessed_row), row..row + 1);
                prop_assert!(segment.find_near(key_of(row) + 1, guessed_row).is_empty());
            }
        }
    }
}

#[test]
#[should_panic(expected = "out of order")]
fn keys_must_not_decrease() {
    let segment = HnswSegment::new(&IndexConfig::new(1));
    segment.push(2, &[1.0]);
    segment.push(1, &[1.0]);
}

#[test]
fn rows_can_be_read_during_inserts() {
    let segment = HnswSegment::new(&IndexConfig::new(3));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for key in 1..5_000u64 {
                segment.push(key, &[key as f32, 0.0, 1.0]);
            }
        });
        while segment.len() < 4_999 {
            for row in (0..segment.len()).rev().take(50) {
                assert!((segment.decode(row)[0] - segment.key(row) as f32).abs() < 0.1);
            }
        }
    });
}
