//! A randomized simulation of three replicas that apply the same log.
//!
//! A seed determines the steps: applying batches of entries, crashes, retried requests, and snapshots that are
//! transferred while their source keeps applying. In every interleaving, each request must take effect once and always
//! get the same response, and all replicas must end in the same state as a plain map.
//!
//! Set `OMMA_SEED` to repeat one seed, or `OMMA_SIMULATIONS` to choose the number of seeds.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use omma_index::Quantization;
use omma_proto_internal::v1::DeleteRecords;
use omma_proto_internal::v1::image_command::Command;
use omma_raft::LogIndex;
use omma_raft::state_machine::{CommittedEntry, SnapshotChunks, StateMachine};
use omma_raft::store::Store;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::UID;
use super::support::{embedded, one_vector, upsert_in};
use crate::images::apply::command::encode;
use crate::images::{ImageState, IndexingConfig};

pub(super) const DIMENSION: usize = 8;
/// Number of distinct image IDs.
const IDS: u32 = 24;
/// Number of entries in the generated log.
const ENTRIES: usize = 150;

/// The log, and the state that every replica must reach.
struct Log {
    commands: Vec<Bytes>,
    model: BTreeMap<String, Vec<f32>>,
}

/// A random vector of unit length.
pub(super) fn vector(rng: &mut StdRng) -> Vec<f32> {
    let mut embedding: Vec<f32> = (0..DIMENSION).map(|_| rng.random_range(-1.0..1.0)).collect();
    omma_common::vector::normalize(&mut embedding, DIMENSION).unwrap();
    embedding
}

impl Log {
    /// Generates upserts and deletes of a few images. One entry in five retries an earlier request, and must have no
    /// effect.
    fn generate(rng: &mut StdRng) -> Self {
        let mut log = Self {
            commands: Vec::new(),
            model: BTreeMap::new(),
        };
        for request in 0..ENTRIES {
            if request > 0 && rng.random_bool(0.2) {
                let retry = log.commands[rng.random_range(0..log.commands.len())].clone();
                log.commands.push(retry);
                continue;
            }
            let mut ids: Vec<String> = (0..rng.random_range(1..4))
                .map(|_| format!("i{}", rng.random_range(0..IDS)))
                .collect();
            ids.dedup();
            let command = if rng.random_bool(0.3) {
                for id in &ids {
                    log.model.remove(id);
                }
                Command::Delete(DeleteRecords {
                    ids,
                    ..Default::default()
                })
            } else {
                let items: Vec<_> = ids.into_iter().map(|id| (id, vector(rng))).collect();
                log.model.extend(items.iter().cloned());
                upsert_in(
                    one_vector(DIMENSION),
                    items.iter().map(|(id, embedding)| embedded(id, embedding)).collect(),
                )
            };
            log.commands.push(encode(&format!("r{request}"), UID, command));
        }
        log
    }

    /// Up to `limit` entries that follow log index `after`.
    fn entries(&self, after: u64, limit: usize) -> Vec<CommittedEntry> {
        let commands = self.commands.iter().skip(after as usize).take(limit);
        (after + 1..)
            .zip(commands)
            .map(|(index, command)| CommittedEntry {
                index: LogIndex(index),
                command: Some(command.clone()),
            })
            .collect()
    }
}

pub(super) struct Replica {
    folder: PathBuf,
    pub(super) state: ImageState,
}

impl Replica {
    pub(super) fn open(folder: PathBuf) -> Self {
        let store = Store::open(&folder, 16 << 20).unwrap();
        let config = IndexingConfig {
            default_quantization: Some(Quantization::I16),
            index_threads: 1,
            ..IndexingConfig::default()
        };
        Self {
            state: ImageState::open(store, 1, &config).unwrap(),
            folder,
        }
    }

    pub(super) fn applied(&self) -> u64 {
        self.state.stats().applied_index.0
    }

    /// Simulates `kill -9`: copies the files on disk to `into` without flushing, and restarts from the copy.
    pub(super) fn crash(self, into: PathBuf) -> Self {
        copy_folder(&self.folder, &into);
        drop(self);
        Self::open(into)
    }
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().flatten() {
        let path = entry.path();
        let into = to.join(entry.file_name());
        if path.is_dir() {
            copy_folder(&path, &into);
        } else {
            std::fs::copy(path, into).unwrap();
        }
    }
}

/// A snapshot transfer in progress.
struct Transfer {
    /// The replica that receives the snapshot.
    to: usize,
    raft: Bytes,
    /// The applied index of the snapshot.
    applied: u64,
    /// The chunks that have not been read yet.
    chunks: SnapshotChunks,
    received: Vec<Bytes>,
}

struct Simulation {
    rng: StdRng,
    log: Log,
    replicas: Vec<Option<Replica>>,
    transfer: Option<Transfer>,
    /// The outcome of each entry on the first replica that applied it.
    outcomes: HashMap<u64, Bytes>,
    folder: tempfile::TempDir,
    crash_count: usize,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let log = Log::generate(&mut rng);
        let folder = tempfile::tempdir().unwrap();
        let replicas = (0..3)
            .map(|i| Some(Replica::open(folder.path().join(format!("first-{i}")))))
            .collect();
        Self {
            rng,
            log,
            replicas,
            transfer: None,
            outcomes: HashMap::new(),
            folder,
            crash_count: 0,
        }
    }

    fn replica(&self, i: usize) -> &Replica {
        self.replicas[i].as_ref().unwrap()
    }

    fn apply(&mut self, i: usize, limit: usize) {
        let state = self.replica(i).state.clone();
        let entries = self.log.entries(self.replica(i).applied(), limit);
        let Some(last) = entries.last().map(|entry| entry.index.0) else {
            return;
        };
        let first = entries[0].index.0;
        let outcomes = state.apply(entries, Bytes::from(last.to_be_bytes().to_vec())).unwrap();
        for (index, outcome) in (first..).zip(outcomes) {
            let known = self.outcomes.entry(index).or_insert_with(|| outcome.clone());
            assert_eq!(
                *known, outcome,
                "replica {i} has a different outcome for entry {index} than the first replica that applied it"
            );
        }
    }

    fn crash(&mut self, i: usize) {
        // A crash aborts the snapshot transfer.
        self.transfer = None;
        self.crash_count += 1;
        let into = self.folder.path().join(format!("crash-{}", self.crash_count));
        let crashed = self.replicas[i].take().unwrap().crash(into);
        self.replicas[i] = Some(crashed);
    }

    fn begin_transfer(&mut self) {
        let from = self.rng.random_range(0..3);
        let to = (from + self.rng.random_range(1..3)) % 3;
        let applied = self.replica(from).applied();
        if applied <= self.replica(to).applied() {
            return;
        }
        let (raft, chunks) = self.replica(from).state.snapshot().unwrap();
        self.transfer = Some(Transfer {
            to,
            raft,
            applied,
            chunks,
            received: Vec::new(),
        });
    }

    /// Starts a transfer or reads its next chunk. After the last chunk, installs the snapshot unless the receiver has
    /// caught up.
    fn advance_transfer(&mut self) {
        let Some(mut transfer) = self.transfer.take() else {
            return self.begin_transfer();
        };
        if let Some(chunk) = transfer.chunks.next() {
            transfer.received.push(chunk.unwrap());
            self.transfer = Some(transfer);
            return;
        }
        if transfer.applied > self.replica(transfer.to).applied() {
            let chunks = transfer.received.into_iter().map(Ok);
            self.replica(transfer.to)
                .state
                .install(transfer.raft, Box::new(chunks))
                .unwrap();
            assert_eq!(self.replica(transfer.to).applied(), transfer.applied);
        }
    }

    fn step(&mut self) {
        let i = self.rng.random_range(0..3);
        match self.rng.random_range(0..20) {
            0..9 => {
                let limit = self.rng.random_range(1..8);
                self.apply(i, limit);
            }
            9 => self.replica(i).state.flush().unwrap(),
            10 => self.crash(i),
            _ => self.advance_transfer(),
        }
    }

    /// Brings all replicas up to date, retries every request, and checks the final state.
    fn finish(mut self) {
        for i in 0..3 {
            self.apply(i, usize::MAX);
        }

        // Retry every request on each replica. The outcomes must be the same, and the state must not change.
        let retry = self.log.commands.clone();
        self.log.commands.extend(retry);
        for index in 1..=ENTRIES as u64 {
            self.outcomes
                .insert(index + ENTRIES as u64, self.outcomes[&index].clone());
        }

        let digest = self.replica(0).state.stats().digest;
        assert!(!digest.is_empty());
        let ids: Vec<String> = (0..IDS).map(|i| format!("i{i}")).collect();
        for i in 0..3 {
            self.apply(i, usize::MAX);
            let state = &self.replica(i).state;
            let stats = state.stats();
            assert_eq!(
                (stats.image_count, &stats.digest),
                (self.log.model.len() as u64, &digest),
                "replica {i}"
            );
            let found: BTreeMap<_, _> = ids
                .iter()
                .filter_map(|id| Some((id.clone(), state.embedding_of(id)?)))
                .collect();
            assert_eq!(found, self.log.model, "replica {i}");
            let hits = state
                .search(&[1.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0], 2 * IDS as usize)
                .unwrap();
            assert_eq!(
                hits.len(),
                self.log.model.len(),
                "replica {i} finds images twice, or not at all: {hits:?}"
            );
        }
    }
}

fn simulate(seed: u64) {
    let mut simulation = Simulation::new(seed);
    for _ in 0..200 {
        simulation.step();
    }
    simulation.finish();
}

/// The seed in `OMMA_SEED`, or else the first `OMMA_SIMULATIONS` seeds.
pub(super) fn seeds() -> std::ops::Range<u64> {
    let read_number = |name: &str| std::env::var(name).ok().and_then(|value| value.parse::<u64>().ok());
    match read_number("OMMA_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..read_number("OMMA_SIMULATIONS").unwrap_or(4),
    }
}

#[test]
fn replicas_end_equal_after_random_faults() {
    for seed in seeds() {
        println!("OMMA_SEED={seed}");
        simulate(seed);
    }
}
