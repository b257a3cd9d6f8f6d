//! Tests the sealed segments that accompany a Raft snapshot.

use omma_index::MaintenanceContext;
use omma_proto_internal::v1::SnapshotIndexChunk;
use prost::Message;

use super::support::{delete, embedding_value, update};
use super::*;

/// The number of images in each segment, which is also the most that a follower merges.
const SEGMENT_SIZE: usize = 400;

/// Opens a state whose searches scan all segments, so that they are exact.
fn open_with_threshold(dir: &TempDir, ivf_threshold: usize) -> ImageState {
    let config = IndexingConfig {
        ivf_threshold,
        max_segment_size: SEGMENT_SIZE,
        full_scan_threshold: usize::MAX,
        ..IndexingConfig::default()
    };
    ImageState::open(Store::open(dir.path(), 64 << 20).unwrap(), 1, &config).unwrap()
}

/// Opens a state that never seals a segment itself, unless it has received one.
fn open_follower(dir: &TempDir) -> ImageState {
    open_with_threshold(dir, usize::MAX)
}

fn segment_ids(state: &ImageState) -> Vec<u64> {
    let vector_index = state
        .data()
        .collections
        .indexes(UID)
        .unwrap()
        .vector_index(FIRST)
        .unwrap();
    let export = vector_index.index.export();
    export.sealed_segments().map(|segment| segment.id()).collect()
}

/// A state with sealed segments, and what it should contain.
struct Leader {
    state: ImageState,
    rng: StdRng,
    log: Vec<Command>,
    images: BTreeMap<String, Vec<f32>>,
    /// The embeddings that were replaced or deleted.
    removed: Vec<Vec<f32>>,
    _dir: TempDir,
}

impl Leader {
    fn new(segment_count: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut leader = Self {
            state: open_with_threshold(&dir, SEGMENT_SIZE),
            rng: StdRng::seed_from_u64(seed()),
            log: Vec::new(),
            images: BTreeMap::new(),
            removed: Vec::new(),
            _dir: dir,
        };
        // The thread could seal a segment in the middle of a command.
        leader.state.maintenance.stop();
        for _ in 0..segment_count {
            leader.add_segment();
        }
        leader
    }

    fn apply(&mut self, command: Command) {
        self.log.push(command.clone());
        apply(&self.state, self.log.len() as u64, command);
    }

    fn add_segment(&mut self) {
        let new_image = |number| (format!("{}-{number}", self.log.len()), unit(&mut self.rng));
        let images: Vec<_> = (0..SEGMENT_SIZE).map(new_image).collect();
        self.apply(upsert(&images));
        self.images.extend(images);

        let data = self.state.data();
        let vector_index = data.collections.indexes(UID).unwrap().vector_index(FIRST).unwrap();
        let read_vectors = |version| vector_index.read_vectors(&data.table, UID, FIRST, version);
        assert!(
            vector_index
                .index
                .seal_if_full(&MaintenanceContext::new(&read_vectors))
                .unwrap()
        );
    }

    /// Deletes, replaces or updates `count` random images.
    fn change_images(&mut self, count: usize) {
        for _ in 0..count {
            let position = self.rng.random_range(0..self.images.len());
            let id = self.images.keys().nth(position).unwrap().clone();
            self.removed.extend(self.images.remove(&id));

            let embedding = unit(&mut self.rng);
            let command = match self.rng.random_range(0..3) {
                0 => {
                    self.apply(delete(vec![id]));
                    continue;
                }
                1 => upsert(&[(id.clone(), embedding.clone())]),
                _ => upsert_in(
                    one_vector(DIMENSION),
                    vec![update(&id, FIRST, embedding_value(&embedding))],
                ),
            };
            self.apply(command);
            self.images.insert(id, embedding);
        }
    }

    /// Installs a snapshot on a new follower, with `derived_chunks` as its derived data.
    fn install(&self, dir: &TempDir, derived_chunks: Vec<Bytes>) -> ImageState {
        let follower = open_follower(dir);
        let (raft_state, chunks) = self.state.snapshot().unwrap();
        follower
            .install_with_derived(raft_state, chunks, Box::new(derived_chunks.into_iter()))
            .unwrap();
        follower
    }

    /// Checks that the index of `follower` has exactly the current embeddings.
    fn check(&self, follower: &ImageState) {
        assert_eq!(follower.stats().digest, self.state.stats().digest);
        until("the index has no other embeddings", || {
            let stats = follower.stats();
            stats.indexed_image_count + stats.unindexed_count == self.images.len() as u64 + stats.tombstone_count
        });
        for (id, embedding) in self.images.iter().step_by(self.images.len() / 100) {
            assert_eq!(follower.search(embedding, 1).unwrap()[0].id, *id);
        }
        for embedding in &self.removed {
            assert!(follower.search(embedding, 1).unwrap()[0].score < 0.999);
        }
    }
}

#[test]
fn a_follower_gets_the_same_segments() {
    let leader = Leader::new(3);
    let dir = tempfile::tempdir().unwrap();
    let follower = leader.install(&dir, leader.state.derived_chunks().collect());

    assert_eq!(segment_ids(&follower).len(), 3);
    assert_eq!(segment_ids(&follower), segment_ids(&leader.state));
    leader.check(&follower);
}

#[test]
fn changes_before_and_during_the_transfer_survive_a_restart() {
    let mut leader = Leader::new(5);
    // Updated embeddings, whose versions differ from their document IDs, get into a segment.
    leader.change_images(40);
    leader.add_segment();
    leader.change_images(40);
    // A running read keeps the removed embeddings in the leader's index.
    let read = leader.state.data().view(UID).unwrap();
    leader.change_images(20);

    let (raft_state, chunks) = leader.state.snapshot().unwrap();
    let derived_chunks = leader.state.derived_chunks();
    let snapshot_index = leader.log.len();
    drop(read);
    leader.change_images(40);
    leader.add_segment();

    let dir = tempfile::tempdir().unwrap();
    let follower = open_follower(&dir);
    follower
        .install_with_derived(raft_state, chunks, derived_chunks)
        .unwrap();
    assert_eq!(segment_ids(&follower).len(), 6);
    for (index, command) in (1..).zip(&leader.log).skip(snapshot_index) {
        apply(&follower, index, command.clone());
    }
    leader.check(&follower);

    ImageState::close_all(vec![follower]);
    let follower = open_follower(&dir);
    assert_eq!(segment_ids(&follower).len(), 6);
    leader.check(&follower);
}

#[test]
fn unusable_segments_are_rebuilt() {
    let mut leader = Leader::new(2);
    let outdated: Vec<_> = leader.state.derived_chunks().collect();
    leader.change_images(5);
    let intact: Vec<_> = leader.state.derived_chunks().collect();

    let edit = |position: usize, change: &dyn Fn(&mut SnapshotIndexChunk)| {
        let mut chunks = intact.clone();
        let mut chunk = SnapshotIndexChunk::decode(chunks[position].clone()).unwrap();
        change(&mut chunk);
        chunks[position] = chunk.encode_to_vec().into();
        chunks
    };
    let flip_bit = |offset: usize| {
        move |chunk: &mut SnapshotIndexChunk| {
            let mut bytes = chunk.bytes.to_vec();
            bytes[offset % chunk.bytes.len()] ^= 1;
            chunk.bytes = bytes.into();
        }
    };
    let position = leader.rng.random_range(0..intact.len());
    let offset = leader.rng.random_range(0..usize::MAX);
    let version_offset = 4;
    let cases = [
        ("missing", Vec::new()),
        ("truncated", intact[..position].to_vec()),
        ("a gap", [&intact[..position], &intact[position + 1..]].concat()),
        ("damaged", edit(position, &flip_bit(offset))),
        ("another version", edit(0, &flip_bit(version_offset))),
        ("an unknown field", edit(position, &|chunk| chunk.field_id += 1)),
        ("no chunks of indexes", vec![Bytes::from("garbage")]),
        ("other embeddings", outdated),
    ];
    for (case, chunks) in cases {
        let dir = tempfile::tempdir().unwrap();
        let follower = leader.install(&dir, chunks);
        assert!(segment_ids(&follower).is_empty(), "{case}");
        leader.check(&follower);
    }
}

#[test]
fn segments_that_lack_an_embedding_are_rebuilt() {
    let mut leader = Leader::new(2);
    let (raft_state, chunks) = leader.state.snapshot().unwrap();
    let (id, embedding) = leader.images.pop_first().unwrap();
    leader.apply(delete(vec![id.clone()]));

    let dir = tempfile::tempdir().unwrap();
    let follower = open_follower(&dir);
    follower
        .install_with_derived(raft_state, chunks, leader.state.derived_chunks())
        .unwrap();
    assert!(segment_ids(&follower).is_empty());
    assert_eq!(follower.search(&embedding, 1).unwrap()[0].id, id);
}

/// The direction of a segment's mean still depends on its removed embeddings.
#[test]
fn the_next_erasure_rebuilds_a_segment_that_had_removed_embeddings() {
    let mut leader = Leader::new(2);
    leader.change_images(1);
    let dir = tempfile::tempdir().unwrap();
    let follower = leader.install(&dir, leader.state.derived_chunks().collect());
    assert_eq!(follower.stats().tombstone_count, 1);

    assert!(follower.prepare_erasure().blocking_recv().unwrap().unwrap().is_some());
    assert_eq!(follower.stats().tombstone_count, 0);
    leader.check(&follower);
}
