//! Tests the comparison of replicas by their digests, and the measurement of search recall.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use bytes::Bytes;
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{DeleteRecords, GroupQuery};
use omma_raft::LogIndex;
use omma_raft::state_machine::{CommittedEntry, StateMachine};
use omma_raft::store::Store;
use omma_test_support::{max_retained_versions, until};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

use super::support::{FIRST, nearest};
use super::{History, UID, apply, open, seed, unit, upsert};
use crate::images::apply::command::encode;
use crate::images::digest_history::compare;
use crate::images::read::recall::{Recall, RecallSample};
use crate::images::{ImageState, IndexingConfig};

/// Applies a log in chunks of random lengths, as replicas do.
fn apply_in_chunks(state: &ImageState, log: &[(u64, Command)], rng: &mut StdRng) {
    let mut rest = log;
    while !rest.is_empty() {
        let (chunk, after) = rest.split_at(rng.random_range(1..=rest.len().min(40)));
        let entry = |(index, command): &(u64, Command)| CommittedEntry {
            index: LogIndex(*index),
            command: Some(encode("", UID, command.clone())),
        };
        state
            .apply(chunk.iter().map(entry).collect(), Bytes::from_static(b"raft"))
            .unwrap();
        rest = after;
    }
}

#[test]
fn replicas_are_compared_at_equal_indexes() {
    let mut rng = StdRng::seed_from_u64(seed());
    let dirs: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let states: Vec<ImageState> = dirs.iter().map(open).collect();
    let mut history = History::new(rng.random());
    let log: Vec<_> = (0..300).map(|_| history.next()).collect();
    apply_in_chunks(&states[0], &log, &mut rng);
    // The second replica lags, so it is compared at the newest digest index that both have reached.
    apply_in_chunks(&states[1], &log[..200], &mut rng);
    assert_eq!(
        compare(&states[0].digest_history(), &states[1].digest_history()),
        Some((LogIndex(192), true))
    );
    apply_in_chunks(&states[1], &log[200..], &mut rng);
    assert_eq!(
        compare(&states[0].digest_history(), &states[1].digest_history()),
        Some((LogIndex(300), true))
    );

    // The third replica applies a different command at one index.
    let mut other = log.clone();
    let changed = other
        .iter()
        .position(|(index, command)| *index > 130 && matches!(command, Command::Upsert(_)))
        .unwrap();
    other[changed].1 = upsert(&[("odd".to_owned(), unit(&mut rng))]);
    apply_in_chunks(&states[2], &other[..250], &mut rng);
    assert_eq!(
        compare(&states[0].digest_history(), &states[2].digest_history()),
        Some((LogIndex(192), false))
    );
}

#[test]
fn measuring_recall_retains_no_old_versions_of_the_store_while_paused() {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let state = open(&dir);
    let items: Vec<_> = (0..600).map(|i| (format!("i{i}"), unit(&mut rng))).collect();
    apply(&state, 1, upsert(&items));

    let sample = RecallSample {
        uid: UID,
        field: FIRST,
        query: unit(&mut rng),
        filter: None,
        k: 1,
        hits: Vec::new(),
        applied_index: LogIndex(1),
    };
    let pause = || {
        for _ in 0..8 {
            state.data().table.release_old_versions().unwrap();
        }
        until("old versions are released", || {
            state.data().table.release_old_versions().unwrap();
            max_retained_versions(dir.path()) < 6
        });
        true
    };
    assert_eq!(
        state.measure_recall(&sample, pause).unwrap(),
        Some(Recall { expected: 1, found: 0 })
    );
}

#[test]
fn recall_counts_missed_images_but_not_later_changes() {
    for is_ivf in [false, true] {
        measure_recall(is_ivf);
    }
}

fn measure_recall(is_ivf: bool) {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let config = IndexingConfig {
        ivf_threshold: if is_ivf { 100 } else { usize::MAX },
        ..IndexingConfig::default()
    };
    let state = ImageState::open(Store::open(dir.path(), 64 << 20).unwrap(), 1, &config).unwrap();
    let items: Vec<_> = (0..600).map(|i| (format!("i{i}"), unit(&mut rng))).collect();
    apply(&state, 1, upsert(&items));
    let vector = state
        .data()
        .collections
        .indexes(UID)
        .unwrap()
        .vector_index(FIRST)
        .unwrap();
    until("the index has the expected structure", || {
        vector.index.has_sealed_segments() == is_ivf
    });

    let query = unit(&mut rng);
    let high_accuracy = GroupQuery {
        accuracy: Some(10.0),
        ..nearest(FIRST, &query, 10)
    };
    let hits = state.find(high_accuracy, None).unwrap();
    let sample = RecallSample {
        uid: UID,
        field: FIRST,
        query,
        filter: None,
        k: 10,
        hits,
        applied_index: LogIndex(1),
    };
    let measured = |sample: &RecallSample| state.measure_recall(sample, || true).unwrap().unwrap();
    assert_eq!(
        measured(&sample),
        Recall {
            expected: 10,
            found: 10
        }
    );
    let mut worse = sample.clone();
    worse.hits.remove(3);
    assert_eq!(measured(&worse), Recall { expected: 10, found: 9 });
    assert_eq!(state.measure_recall(&sample, || false).unwrap(), None);

    // An image that the filter rejects does not count as a miss.
    let filter = format!("not id in ('{}')", sample.hits[3].id);
    let filtered = RecallSample {
        filter: Some(omma_common::filter::parse(&filter).unwrap()),
        k: 9,
        ..worse
    };
    assert_eq!(measured(&filtered), Recall { expected: 9, found: 9 });

    // Later deletes and writes do not count as misses.
    let ids = vec![sample.hits[0].id.clone()];
    apply(
        &state,
        2,
        Command::Delete(DeleteRecords {
            ids,
            ..Default::default()
        }),
    );
    apply(&state, 3, upsert(&[("new".to_owned(), sample.query.clone())]));
    assert_eq!(measured(&sample), Recall { expected: 9, found: 9 });
}
