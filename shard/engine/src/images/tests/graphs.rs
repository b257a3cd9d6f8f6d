//! Tests the life cycle of HNSW graphs: checkpoints, rebuilds, and the quantization that a collection requests.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use std::ops::Range;

use omma_proto::v1::{Filter, Quantization};
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{DeleteRecords, StoredSchema, UpsertRecords};
use omma_raft::LogIndex;
use omma_raft::state_machine::StateMachine;
use omma_raft::store::Store;
use omma_test_support::until;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tempfile::TempDir;

use super::support::FIRST;
use super::{DIMENSION, UID, apply, open, seed, unit, upsert};
use crate::images::indexes::checkpoint;
use crate::images::replica::Replica;
use crate::images::store::keys;
use crate::images::{CheckpointPreloader, ImageState, IndexingConfig, offline};

/// Nearly equal images produce a graph that is not connected.
#[test]
fn a_search_of_nearly_equal_images_finds_k_hits() {
    const IMAGES: usize = 2_000;
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let embedding = |n: usize| {
        let mut values = vec![0.0; DIMENSION];
        let length = (1.0 + (n * n) as f32).sqrt();
        values[0] = 1.0 / length;
        values[1] = n as f32 / length;
        values
    };
    let items: Vec<_> = (0..IMAGES).map(|n| (format!("i{n}"), embedding(n))).collect();
    for (index, chunk) in (1..).zip(items.chunks(100)) {
        apply(&state, index, upsert(chunk));
    }
    until("the graph has all images", || state.stats().unindexed_count == 0);
    for k in [10, 1_000, IMAGES] {
        for filter in [None, Some(&Filter::default())] {
            let hits = state.search_where(&embedding(700), k, filter);
            assert_eq!(hits.len(), k, "with a filter: {}", filter.is_some());
        }
    }
}

#[test]
fn restarts_from_a_checkpoint_and_from_a_damaged_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let state = open(&dir);
    let items: Vec<_> = (0..4_000).map(|i| (format!("i{i}"), unit(&mut rng))).collect();
    for (index, chunk) in (1..).zip(items.chunks(100)) {
        apply(&state, index, upsert(chunk));
    }
    until("a checkpoint is written", || {
        state.stats().checkpoint_log_index > LogIndex::ZERO
    });
    until("the graph has all images", || state.stats().unindexed_count == 0);
    apply(
        &state,
        41,
        Command::Delete(DeleteRecords {
            ids: vec!["i0".into()],
            ..Default::default()
        }),
    );
    state.flush().unwrap();
    let covered = state.stats().checkpoint_log_index;
    let digest = state.stats().digest;
    drop(state);

    let assert_all_found = |state: &ImageState| {
        for (id, embedding) in items.iter().skip(1).step_by(97) {
            assert_eq!(&state.search(embedding, 1).unwrap()[0].id, id);
        }
        assert_ne!(state.search(&items[0].1, 1).unwrap()[0].id, "i0");
        assert_eq!(state.stats().digest, digest);
    };
    let state = open(&dir);
    assert!(state.stats().checkpoint_log_index >= covered);
    assert!(
        state.stats().indexed_image_count > 0,
        "the graph is loaded from the checkpoint"
    );
    assert_all_found(&state);
    drop(state);

    checkpoint::tests::corrupt(&dir.path().join("checkpoints/1.0"), UID);
    let state = open(&dir);
    until("the graph is built again", || {
        (state.stats().unindexed_count, state.stats().indexed_image_count) == (0, 3_999)
    });
    assert_all_found(&state);
    until("a new checkpoint is written", || {
        state.stats().checkpoint_log_index > LogIndex::ZERO
    });
    drop(state);

    let store = Store::open(dir.path(), 64 << 20).unwrap();
    assert!(offline::read_checkpoints(&store, 1).unwrap().0 >= 2_000);
    std::fs::remove_dir_all(dir.path().join("checkpoints")).unwrap();
    assert_eq!(offline::read_checkpoints(&store, 1).unwrap().0, 0);
    drop(store);
    let state = open(&dir);
    assert_all_found(&state);
    until("the graph is rebuilt without a checkpoint", || {
        (state.stats().unindexed_count, state.stats().indexed_image_count) == (0, 3_999)
    });
}

#[tokio::test]
async fn a_preloaded_checkpoint_is_used_only_if_its_configuration_matches() {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let items: Vec<_> = (0..2_100).map(|i| (format!("i{i}"), unit(&mut rng))).collect();
    let state = open(&dir);
    for (index, chunk) in (1..).zip(items.chunks(100)) {
        apply(&state, index, upsert(chunk));
    }
    until("a checkpoint is written", || {
        state.stats().checkpoint_log_index > LogIndex::ZERO
    });
    apply(
        &state,
        30,
        Command::Delete(DeleteRecords {
            ids: vec!["i0".into()],
            ..Default::default()
        }),
    );
    state.flush().unwrap();
    drop(state);

    let [config_i16, config_i8] =
        [omma_index::Quantization::I16, omma_index::Quantization::I8].map(|precision| IndexingConfig {
            default_quantization: Some(precision),
            ..Default::default()
        });
    let preload = async || CheckpointPreloader::start(dir.path(), &config_i16, 1).take(1).await;
    let matching = preload().await;
    let other = preload().await;
    std::fs::remove_dir_all(dir.path().join("checkpoints")).unwrap();
    for (config, preloaded, is_used) in [(&config_i8, other, false), (&config_i16, matching, true)] {
        let store = Store::open(dir.path(), 64 << 20).unwrap();
        let data = Replica::open(store.clone(), 1, config, preloaded).unwrap().data();
        let collection = data.collections.indexes(UID).unwrap();
        let stats = collection.stats();
        assert_eq!((stats.indexed >= 2_000, stats.removed), (is_used, usize::from(is_used)));
        assert_eq!(
            (
                stats.indexed + stats.unindexed - stats.removed,
                collection.attributes.read().len()
            ),
            (2_099, 2_099)
        );
    }
}

/// A graph is not rebuilt for fewer removed images than this, so their tombstones remain.
const FEW_TOMBSTONES: usize = 64;

/// Number of tombstones in the table for the field [`FIRST`].
fn tombstones(state: &ImageState) -> usize {
    state
        .data()
        .table
        .range(keys::tombstone(UID, FIRST, 0)..=keys::tombstone(UID, FIRST, u64::MAX))
        .count()
}

/// Restarts the state, and asserts that it holds exactly the first `left` of `items`.
fn reopen(state: ImageState, dir: &TempDir, items: &[(String, Vec<f32>)], left: usize) -> ImageState {
    state.flush().unwrap();
    drop(state);
    let state = open(dir);
    let stats = state.stats();
    assert_eq!(
        [
            stats.image_count,
            stats.indexed_image_count + stats.unindexed_count - stats.tombstone_count
        ],
        [left as u64; 2]
    );
    for (i, (id, embedding)) in items.iter().enumerate().step_by(37) {
        let hits = state.search(embedding, 1).unwrap();
        assert_eq!(hits.first().is_some_and(|hit| hit.id == *id), i < left, "{id}");
    }
    state
}

#[test]
fn deleted_images_are_removed_from_the_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let items: Vec<_> = (0..3_900).map(|i| (format!("i{i}"), unit(&mut rng))).collect();
    let delete = |range: Range<usize>| {
        let ids = items[range].iter().map(|(id, _)| id.clone()).collect();
        Command::Delete(DeleteRecords {
            ids,
            ..Default::default()
        })
    };
    let state = open(&dir);
    for (index, chunk) in (1..).zip(items.chunks(100)) {
        apply(&state, index, upsert(chunk));
    }
    until("a checkpoint is written", || {
        state.stats().checkpoint_log_index > LogIndex::ZERO
    });
    until("the graph has all images", || state.stats().unindexed_count == 0);
    // The checkpoint has at least the first 2,000 images, so it covers all images that remain.
    apply(&state, 40, delete(2_000..3_900));
    let first = dir.path().join(format!("checkpoints/1.0/{UID:016x}.1"));
    until("a smaller checkpoint replaces it", || {
        !first.exists() && state.stats().checkpoint_log_index > LogIndex::ZERO
    });
    let state = reopen(state, &dir, &items, 2_000);

    apply(&state, 41, delete(0..2_000));
    let checkpoints = || std::fs::read_dir(dir.path().join("checkpoints/1.0")).unwrap().count();
    until("the checkpoints and tombstones are removed", || {
        checkpoints() == 0 && tombstones(&state) < FEW_TOMBSTONES
    });
    reopen(state, &dir, &items, 0);
}

#[test]
fn a_small_collection_that_is_overwritten_keeps_few_tombstones() {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let state = open(&dir);
    let mut items = Vec::new();
    for index in 1..=10 {
        items = (0..100).map(|i| (format!("i{i}"), unit(&mut rng))).collect();
        apply(&state, index, upsert(&items));
    }
    until("most tombstones are deleted", || tombstones(&state) < FEW_TOMBSTONES);
    reopen(state, &dir, &items, 100);
}

#[test]
fn graphs_use_the_quantization_of_the_collection() {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let items: Vec<_> = (0..2_500).map(|i| (format!("i{i}"), unit(&mut rng))).collect();
    let quantized = |items: &[(String, Vec<f32>)], quantization: Quantization| match upsert(items) {
        Command::Upsert(upsert) => {
            let schema = upsert.schema.map(|schema| StoredSchema {
                quantization: quantization.into(),
                ..schema
            });
            Command::Upsert(UpsertRecords { schema, ..upsert })
        }
        other => other,
    };
    let precision = |state: &ImageState| {
        state.data().collections.indexes(UID).unwrap().vector_indexes()[0]
            .index
            .config()
            .quantization
    };
    let state = open(&dir);
    for (index, chunk) in (1..).zip(items[..2_400].chunks(100)) {
        apply(&state, index, quantized(chunk, Quantization::I8));
    }
    assert_eq!(precision(&state), omma_index::Quantization::I8);
    until("a checkpoint is written", || {
        state.stats().checkpoint_log_index > LogIndex::ZERO
    });
    let covered = state.stats().checkpoint_log_index;
    state.flush().unwrap();
    drop(state);

    let state = open(&dir);
    assert!(precision(&state) == omma_index::Quantization::I8 && state.stats().checkpoint_log_index >= covered);
    // The collection keeps its quantization, whatever a later command says.
    apply(&state, 25, quantized(&items[2_400..], Quantization::Unspecified));
    assert_eq!(precision(&state), omma_index::Quantization::I8);
    for (id, embedding) in items.iter().step_by(83) {
        let hit = &state.search(embedding, 1).unwrap()[0];
        assert!(
            hit.id == *id && (hit.score - 1.0).abs() < 1e-5,
            "{hit:?} for {id}: ranked by the stored embedding"
        );
    }

    let other = tempfile::tempdir().unwrap();
    let follower = open(&other);
    let (raft, chunks) = state.snapshot().unwrap();
    follower.install(raft, chunks).unwrap();
    assert_eq!(precision(&follower), omma_index::Quantization::I8);
}
