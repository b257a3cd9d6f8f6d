//! Tests of the whole image state machine, and the helpers that they share.
//!
//! The tests in this file apply random commands and restarts, and compare the result with a plain map. Each test prints
//! its seed; set `OMMA_SEED` to repeat a run.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

mod absent;
mod digests_and_recall;
mod external_versions;
mod feeds;
mod fields;
mod filters;
mod graphs;
mod int8;
mod ivf;
mod jobs;
mod lists;
mod restarts;
mod retries;
mod shipped_segments;
mod simulation;
mod slots_simulation;
mod snapshot_isolation;
mod snapshots;
pub(crate) mod support;
mod updates;

use std::collections::BTreeMap;

use bytes::Bytes;
use omma_cluster::schema::built_in::THUMBNAIL;
use omma_cluster::uid::CollectionUid;
use omma_index::{Quantization, dot};
use omma_proto::v1::WriteEffect;
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{DeleteRecords, DropRecords, ImageOutcome};
use omma_raft::LogIndex;
use omma_raft::state_machine::{CommittedEntry, StateMachine};
use omma_raft::store::Store;
use omma_test_support::until;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

use self::support::{FIRST, embedded, one_vector, upsert_in, with_value};
use super::apply::command::{decode_outcome, encode};
use super::replica::Replica;
use super::store::keys;
use super::{ImageState, IndexingConfig};
use crate::error::StateError;

pub(crate) const DIMENSION: usize = 16;
pub(crate) const UID: CollectionUid = CollectionUid(7);

/// Returns and prints the seed in `OMMA_SEED`, or a random one.
pub(crate) fn seed() -> u64 {
    let seed = std::env::var("OMMA_SEED")
        .ok()
        .and_then(|s| s.parse().ok())
        .unwrap_or_else(rand::random);
    println!("OMMA_SEED={seed}");
    seed
}

/// Opens or creates the state of group 1 in `dir`.
pub(crate) fn open(dir: &TempDir) -> ImageState {
    let store = Store::open(dir.path(), 64 << 20).unwrap();
    let config = IndexingConfig {
        default_quantization: Some(Quantization::I16),
        index_threads: 2,
        ..IndexingConfig::default()
    };
    ImageState::open(store, 1, &config).unwrap()
}

/// A random vector of unit length.
pub(crate) fn unit(rng: &mut StdRng) -> Vec<f32> {
    let mut embedding: Vec<f32> = (0..DIMENSION).map(|_| rng.random_range(-1.0..1.0)).collect();
    omma_common::vector::normalize(&mut embedding, DIMENSION).unwrap();
    embedding
}

/// The thumbnail size that the tests derive from an embedding. It is 0, meaning no thumbnail, for about half of the
/// images.
fn thumbnail_bytes(embedding: &[f32]) -> usize {
    (embedding[0] * 100.0).max(0.0) as usize
}

/// A command that upserts each `(id, embedding)` with a thumbnail.
pub(super) fn upsert(items: &[(String, Vec<f32>)]) -> Command {
    let record = |(id, embedding): &(String, Vec<f32>)| {
        with_value(
            embedded(id, embedding),
            THUMBNAIL,
            vec![1u8; thumbnail_bytes(embedding)],
        )
    };
    upsert_in(one_vector(DIMENSION), items.iter().map(record).collect())
}

/// Applies one command to the collection [`UID`] at log `index`, and returns its outcome.
pub(crate) fn apply(state: &ImageState, index: u64, command: Command) -> ImageOutcome {
    apply_to(state, UID, index, command)
}

fn apply_to(state: &ImageState, uid: CollectionUid, index: u64, command: Command) -> ImageOutcome {
    let command = Some(encode("", uid, command));
    let raft = Bytes::from(index.to_le_bytes().to_vec());
    decode_outcome(
        &state
            .apply(
                vec![CommittedEntry {
                    index: LogIndex(index),
                    command,
                }],
                raft,
            )
            .unwrap()[0],
    )
}

/// Generates a random sequence of commands, and tracks the state that they should produce.
struct History {
    rng: StdRng,
    index: u64,
    model: BTreeMap<String, Vec<f32>>,
}

impl History {
    fn new(seed: u64) -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed),
            index: 0,
            model: BTreeMap::new(),
        }
    }

    /// Generates the next upsert or delete, applies it to the model, and returns it with its log index.
    fn next(&mut self) -> (u64, Command) {
        self.index += 1;
        let ids: Vec<String> = (0..self.rng.random_range(1..8))
            .map(|_| format!("i{}", self.rng.random_range(0..300)))
            .collect();
        if self.rng.random_bool(0.25) {
            for id in &ids {
                self.model.remove(id);
            }
            return (
                self.index,
                Command::Delete(DeleteRecords {
                    ids,
                    ..Default::default()
                }),
            );
        }

        let items: Vec<_> = ids.into_iter().map(|id| (id, unit(&mut self.rng))).collect();
        self.model.extend(items.iter().cloned());
        (self.index, upsert(&items))
    }

    /// Applies `steps` random commands to `state`, and returns them with their log indexes.
    fn run(&mut self, state: &ImageState, steps: usize) -> Vec<(u64, Command)> {
        let log: Vec<_> = (0..steps).map(|_| self.next()).collect();
        for (index, command) in &log {
            apply(state, *index, command.clone());
        }
        log
    }

    /// Asserts that `state` matches the model: the same counts and embeddings, and each image is its own nearest
    /// neighbor.
    fn check(&self, state: &ImageState) {
        let thumbnails: usize = self.model.values().map(|embedding| thumbnail_bytes(embedding)).sum();
        let stats = state.stats();
        assert_eq!(
            (stats.image_count, stats.thumbnail_bytes),
            (self.model.len() as u64, thumbnails as u64)
        );

        let ids: Vec<String> = (0..300).map(|i| format!("i{i}")).collect();
        let found: Vec<_> = ids
            .iter()
            .filter_map(|id| Some((id, state.embedding_of(id)?)))
            .collect();
        assert_eq!(found.len(), self.model.len());
        for (id, embedding) in found {
            let expected = &self.model[id];
            assert_eq!(&embedding, expected);
            let hits = state.search(expected, 3).unwrap();
            assert_eq!(hits[0].id, *id);
            assert_eq!(hits[0].score, dot(expected, expected).min(1.0));
            assert!(hits.iter().all(|hit| self.model.contains_key(&hit.id)));
        }
    }
}

#[test]
fn the_state_matches_a_model_across_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = History::new(seed());
    for _ in 0..4 {
        let state = open(&dir);
        history.check(&state);
        history.run(&state, 150);
        history.check(&state);
        until("the graph has all images", || state.stats().unindexed_count == 0);
        history.check(&state);
        assert_eq!(state.raft_state().unwrap().unwrap()[..], history.index.to_le_bytes());
        state.flush().unwrap();
    }
}

#[test]
fn a_dropped_collection_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let mut history = History::new(seed());
    history.run(&state, 100);
    apply(&state, 101, Command::Drop(DropRecords {}));
    assert_eq!(state.stats().image_count, 0);
    assert!(matches!(
        state.search(&[1.0; DIMENSION], 3),
        Err(StateError::CollectionDropped)
    ));
    assert!(matches!(
        state.get(UID, "i1", &[FIRST]),
        Err(StateError::CollectionDropped)
    ));

    let stored = || {
        keys::collection_data_prefixes(UID)
            .iter()
            .map(|prefix| state.data().table.scan_prefix(prefix).count())
            .sum::<usize>()
    };
    until("its records are removed", || {
        state.data().collections.awaiting_cleanup().is_empty()
    });
    assert_eq!(stored(), 0);
    drop(state);

    // Reopen without the maintenance thread, which would clean up immediately.
    let store = Store::open(dir.path(), 64 << 20).unwrap();
    let data = Replica::open(store.clone(), 1, &IndexingConfig::default(), Default::default())
        .unwrap()
        .data();
    assert!(
        data.collections.awaiting_cleanup().is_empty(),
        "a restart does not clean up again"
    );
    drop((data, store));

    // The drop also survives a snapshot.
    let other = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let follower = open(&other);
    let (raft, chunks) = state.snapshot().unwrap();
    follower.install(raft, chunks).unwrap();
    for replica in [state, follower] {
        let outcome = apply(&replica, 102, upsert(&[("i1".to_owned(), unit(&mut history.rng))]));
        assert!(
            outcome.effects.is_empty() && outcome.rejection != 0,
            "a write after the drop is rejected"
        );
    }
}

#[test]
fn searches_find_an_image_once_while_it_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let mut rng = StdRng::seed_from_u64(seed());
    let target = unit(&mut rng);
    let opposite: Vec<f32> = target.iter().map(|x| -x).collect();
    apply(
        &state,
        1,
        upsert(&[("target".to_owned(), target.clone()), ("opposite".to_owned(), opposite)]),
    );

    let stop = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|threads| {
        for _ in 0..2 {
            threads.spawn(|| {
                while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                    let hits = state.search(&target, 3).unwrap();
                    assert_eq!(
                        hits.iter().map(|hit| hit.id.as_str()).collect::<Vec<_>>(),
                        ["target", "opposite"]
                    );
                    assert!(state.embedding_of("target").is_some());
                }
            });
        }
        for index in 2..1500 {
            // Use a slightly different embedding each time, so that the effect is not `Unchanged`.
            let mut next = target.clone();
            next[0] += 1e-3 * (index % 7) as f32;
            omma_common::vector::normalize(&mut next, DIMENSION).unwrap();
            let effects = apply(&state, index, upsert(&[("target".to_owned(), next.clone())])).effects;
            assert_eq!(effects, [WriteEffect::Updated as i32]);
            assert_eq!(
                state.search(&next, 1).unwrap()[0].score,
                dot(&next, &next).min(1.0),
                "the search returned the previous embedding"
            );
        }
        stop.store(true, std::sync::atomic::Ordering::Relaxed);
    });
}
