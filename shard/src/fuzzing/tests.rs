//! Runs every corpus file through its fuzz target, and creates the seed files of the corpora.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::time::Duration;

use image::{ImageFormat, RgbImage};
use omma_cluster::schema::built_in::{ATTRIBUTES, THUMBNAIL};
use omma_index::attributes::AttributeIndex;
use omma_index::{IndexError, LiveIndex, MaintenanceContext};
use omma_media_worker::fuzzing::{image_file, reduced_jpeg};
use omma_proto::v1 as pb;
use omma_proto_internal::v1 as internal;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::raft_entry::Payload;
use omma_proto_internal::v1::snapshot_item::Item;
use parking_lot::RwLock;
use prost::Message;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rustix::time::{ClockId, clock_gettime};

use super::*;
use crate::group::state_machine::StateMachine;
use crate::images::tests::support::{FIRST, attributes_value, embedding_value, one_vector};
use crate::random_attributes::attributes as random_attributes;
use crate::store::Store;

/// The CPU time limit for one input. The slowest one takes 1% of it. Slower inputs would allow a denial of service.
const CPU_TIME_LIMIT: Duration = Duration::from_secs(5);

/// The CPU time that this thread has used. Unlike wall-clock time, it does not grow while other processes run.
fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap()
}

/// Runs the fuzz target with the given name on `bytes`.
fn run(store: &Store, target: &str, bytes: &[u8]) {
    match target {
        "attributes" => attributes(bytes),
        "metadata" => metadata(bytes),
        "image" => image_file(bytes),
        "raft" => raft(bytes),
        "reduced_jpeg" => reduced_jpeg(bytes),
        "segments" => segments(bytes),
        "snapshot" => snapshot(store, bytes),
        "stored" => stored(bytes),
        "vector_index" => vector_index(bytes),
        _ => panic!("there is no target {target}"),
    }
}

fn store(folder: &Path) -> Store {
    Store::open(folder, 16 << 20).unwrap()
}

#[test]
fn every_corpus_file_runs_within_the_time_limit() {
    let folder = tempfile::tempdir().unwrap();
    let store = store(folder.path());
    let corpora = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../integration-tests/fuzz/corpus");
    for target in "attributes metadata image raft reduced_jpeg segments snapshot stored vector_index".split(' ') {
        let mut files = 0;
        for entry in std::fs::read_dir(corpora.join(target)).unwrap() {
            let path = entry.unwrap().path();
            let bytes = std::fs::read(&path).unwrap();

            let cpu_time_before = thread_cpu_time();
            run(&store, target, &bytes);
            let cpu_time = thread_cpu_time() - cpu_time_before;

            assert!(
                cpu_time < CPU_TIME_LIMIT,
                "{} took {cpu_time:?} of CPU time",
                path.display()
            );
            files += 1;
        }
        assert!(files > 0, "the corpus of {target} is empty");
    }
}

/// A seed that is rejected immediately would leave most of its target untested.
#[test]
fn the_snapshot_seed_is_valid() {
    let folder = tempfile::tempdir().unwrap();
    let state = crate::images::tests::open(&folder);
    let bytes: Vec<u8> = sample_snapshot()
        .iter()
        .flat_map(Message::encode_length_delimited_to_vec)
        .collect();
    state
        .install(Default::default(), Box::new([Ok(bytes.into())].into_iter()))
        .unwrap();
    assert_eq!(state.stats().image_count, 1);
}

/// A format change invalidates the whole corpus. If this test fails, replace the corpus with new seeds.
#[test]
fn the_vector_index_corpus_has_the_current_format() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../integration-tests/fuzz/corpus/vector_index");
    for (name, has_sealed_segments) in [("seed-0", false), ("seed-2", true)] {
        let index = omma_index::fuzzing::decode(&std::fs::read(corpus.join(name)).unwrap()).unwrap();
        assert_eq!(index.has_sealed_segments(), has_sealed_segments);
    }
}

/// Writes the seeds to the folder `OMMA_FUZZ_SEEDS`, if that is set.
#[test]
fn every_seed_runs_without_panicking() {
    let folder = tempfile::tempdir().unwrap();
    let store = store(folder.path());
    let output_dir = std::env::var_os("OMMA_FUZZ_SEEDS").map(PathBuf::from);
    for (n, (target, bytes)) in seeds().into_iter().enumerate() {
        run(&store, target, &bytes);
        if let Some(output_dir) = &output_dir {
            std::fs::create_dir_all(output_dir.join(target)).unwrap();
            std::fs::write(output_dir.join(target).join(format!("seed-{n}")), bytes).unwrap();
        }
    }
}

fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    let mut seeds = Vec::new();
    // Only the last index is large enough to have several posting lists in a segment.
    for (config_byte, batch_size) in [(0, 20), (1, 20), (2, 16), (3, 128)] {
        seeds.push(("vector_index", sample_vector_index(config_byte, batch_size)));
    }
    seeds.extend(sample_images().into_iter().map(|bytes| ("image", bytes)));
    seeds.push(("attributes", sample_attribute_index()));
    seeds.push((
        "metadata",
        sample_metadata_commands()
            .iter()
            .flat_map(Message::encode_length_delimited_to_vec)
            .collect(),
    ));
    seeds.push(("segments", sample_log_frames()));
    seeds.push((
        "snapshot",
        sample_snapshot()
            .iter()
            .flat_map(Message::encode_length_delimited_to_vec)
            .collect(),
    ));
    seeds.extend(
        sample_raft_messages()
            .into_iter()
            .zip(0u8..)
            .map(|(bytes, kind)| ("raft", [vec![kind], bytes].concat())),
    );
    seeds.extend(
        sample_stored_values()
            .into_iter()
            .zip(0u8..)
            .map(|(bytes, kind)| ("stored", [vec![kind], bytes].concat())),
    );
    seeds
}

/// Returns one image file in each format. The corpus has more varied JPEGs and animations.
fn sample_images() -> Vec<Vec<u8>> {
    use ImageFormat::{Bmp, Gif, Jpeg, Png, Tiff, WebP};
    let pixels = RgbImage::from_fn(9, 7, |x, y| image::Rgb([x as u8 * 20, y as u8 * 30, 90]));
    let encode = |format| {
        let mut out = Cursor::new(Vec::new());
        pixels.write_to(&mut out, format).unwrap();
        out.into_inner()
    };
    [Bmp, Gif, Jpeg, Png, Tiff, WebP].map(encode).into()
}

/// Returns an index with two indexed batches of vectors, and three more vectors that are not indexed.
fn sample_vector_index(config_byte: u8, batch_size: u64) -> Vec<u8> {
    let vector = |key: u64| {
        let angle = (key >> 12) as f32;
        vec![angle.sin() * 0.6, angle.cos() * 0.6, 0.8, 0.0]
    };
    let read_vectors = |key| Ok::<_, IndexError>(vec![vector(key)]);
    let context = MaintenanceContext::new(&read_vectors);

    let index = LiveIndex::new(omma_index::fuzzing::config(config_byte)).unwrap();
    for number in 1..=2 * batch_size + 3 {
        index.insert(number << 12, vector(number << 12));
        if number.is_multiple_of(batch_size) {
            while index.index_pending(&context, 100).unwrap() {}
        }
    }
    omma_index::fuzzing::encode(&index)
}

fn sample_attribute_index() -> Vec<u8> {
    let mut rng = StdRng::seed_from_u64(1);
    let mut index = AttributeIndex::default();
    for n in 1..20 {
        index.insert(n << 12, &random_attributes(&mut rng));
    }
    omma_index::attributes::fuzzing::export_to_bytes(&RwLock::new(index))
}

/// Two frames: an entry of 9 bytes with index 3 and metadata of 2 bytes; then an entry, a truncation and a purge.
fn sample_log_frames() -> Vec<u8> {
    let header = |tag: u8, number: u64, length: u32| {
        [&[tag, 1, 0, 0, 0][..], &number.to_le_bytes(), &length.to_le_bytes()].concat()
    };
    let first_frame = [header(1, 3, 9), header(2, 5, 2), vec![8, 9], vec![7; 9]].concat();
    let second_frame = [header(1, 4, 9), header(3, 4, 0), header(4, 3, 0), vec![7; 9]].concat();
    [vec![50, 0, 6, 36, 9], first_frame, vec![51, 9], second_frame].concat()
}

fn space() -> Option<pb::VectorSpace> {
    Some(pb::VectorSpace {
        id: "s".into(),
        dimension: 2,
    })
}

fn sample_metadata_commands() -> Vec<internal::MetadataCommand> {
    let node = |n: u64| internal::Node {
        node_id: n,
        address: format!("n{n}:7701"),
        ..Default::default()
    };
    let group = internal::Group {
        group_id: 1,
        slots: vec![internal::SlotRange { first: 0, last: 4095 }],
        replicas: vec![1, 2],
        ..Default::default()
    };
    let nodes = vec![node(1), node(2)];
    let groups = vec![group];
    let replica_move = internal::ReplicaMove {
        from_node_id: 1,
        to_node_id: 3,
        ..Default::default()
    };

    let commands = [
        Command::FormCluster(internal::FormCluster {
            cluster_id: "c".into(),
            nodes,
            groups,
            encoder_space: space(),
            feature_level: 0,
            default_model: "m".into(),
        }),
        Command::PutNode(internal::PutNode { node: Some(node(3)) }),
        Command::CreateCollection(internal::CreateCollection {
            collection: Some(crate::metadata::testing::collection("photos")),
        }),
        Command::BeginMove(internal::BeginMove {
            group_id: 1,
            r#move: Some(replica_move),
            epoch: 2,
        }),
        Command::EndMove(internal::EndMove {
            group_id: 1,
            to_node_id: 3,
            done: true,
            epoch: 3,
        }),
        Command::PreferLeader(internal::PreferLeader {
            group_id: 1,
            node_id: 2,
            epoch: 4,
        }),
        Command::SetNodeState(internal::SetNodeState { node_id: 1, state: 2 }),
        Command::RemoveNode(internal::RemoveNode { node_id: 1 }),
        Command::SetMovesPaused(internal::SetMovesPaused { paused: true }),
        Command::DeleteCollection(internal::DeleteCollection {
            name: "photos".into(),
            ..Default::default()
        }),
        Command::RaiseFeatureLevel(internal::RaiseFeatureLevel {
            feature_level: crate::metadata::feature_level::MAX_FEATURE_LEVEL,
        }),
        Command::RemoveCollection(internal::RemoveCollection {
            collection_uid: 1,
            last_group_id: 1,
        }),
    ];
    commands
        .into_iter()
        .map(|command| internal::MetadataCommand {
            command: Some(command),
            request: None,
        })
        .collect()
}

fn sample_record() -> internal::StoredRecord {
    internal::StoredRecord {
        id: "cat.jpg".into(),
        content_digest: vec![1; 32].into(),
        create_micros: 1_700_000_000_000_000,
        external_version: None,
        last_job_id: 3,
    }
}

fn sample_outcome() -> internal::StoredOutcome {
    internal::StoredOutcome {
        log_index: 3,
        collection_uid: 1,
        request_id: "r".into(),
        ..Default::default()
    }
}

fn sample_collection() -> internal::StoredCollection {
    internal::StoredCollection {
        uid: 1,
        schema: one_vector(2),
        ..Default::default()
    }
}

fn sample_snapshot() -> Vec<internal::SnapshotItem> {
    let start = internal::SnapshotStart {
        format: 5,
        collections: vec![sample_collection()],
        applied_index: 9,
        ..Default::default()
    };
    let attributes = attributes_value([("size".to_owned(), omma_proto::attributes::integer(7))].into());
    let values = [
        (ATTRIBUTES, attributes),
        (THUMBNAIL, vec![5; 9].into()),
        (FIRST, embedding_value(&[0.6, 0.8])),
    ];
    let values = values
        .map(|(field, bytes)| {
            (
                field,
                internal::StoredValue {
                    version: 6 << 12,
                    bytes,
                },
            )
        })
        .into();
    let record = internal::SnapshotRecord {
        collection_uid: 1,
        doc: 5 << 12,
        record: Some(sample_record()),
        values,
    };
    let end = internal::SnapshotEnd { record_count: 1 };
    let items = [
        Item::Start(start),
        Item::Outcome(sample_outcome()),
        Item::Record(record),
        Item::End(end),
    ];
    items
        .into_iter()
        .map(|item| internal::SnapshotItem { item: Some(item) })
        .collect()
}

/// Returns one Raft message of each kind, in the order that the `raft` target expects.
fn sample_raft_messages() -> Vec<Vec<u8>> {
    let id = |index| {
        Some(internal::RaftLogId {
            term: 2,
            node_id: 1,
            index,
        })
    };
    let vote = Some(internal::RaftVote {
        term: 2,
        node_id: 1,
        committed: true,
    });
    let members = internal::RaftMembership {
        configs: vec![internal::NodeSet { node_ids: vec![1, 2] }],
        nodes: (1..4)
            .map(|n| internal::RaftNode {
                node_id: n,
                address: format!("n{n}:1"),
            })
            .collect(),
    };
    let entry = |index, payload| internal::RaftEntry {
        log_id: id(index),
        payload: Some(payload),
    };
    let entries = vec![
        entry(8, Payload::Command(vec![1, 2, 3].into())),
        entry(9, Payload::Membership(members.clone())),
    ];
    let applied = internal::RaftApplied {
        last_applied: id(7),
        membership: Some(internal::RaftStoredMembership {
            log_id: id(1),
            membership: Some(members.clone()),
        }),
    };
    let vote_request = internal::VoteRequest {
        group_id: 1,
        vote,
        last_log_id: id(7),
        to: 2,
        ..Default::default()
    };
    let append = internal::AppendRequest {
        group_id: 1,
        vote,
        prev_log_id: id(7),
        leader_commit: id(6),
        entries,
        to: 2,
    };
    let header = internal::SnapshotHeader {
        group_id: 1,
        vote,
        applied: Some(applied),
        to: 2,
    };
    use internal::append_response::Result as AppendResult;
    let append_response = |result| internal::AppendResponse { result: Some(result) }.encode_to_vec();
    let vote_changed = internal::TransferVoteChanged {
        expected: vote,
        actual: vote,
    };

    vec![
        vote_request.encode_to_vec(),
        internal::VoteResponse {
            vote,
            vote_granted: true,
            last_log_id: id(7),
        }
        .encode_to_vec(),
        append.encode_to_vec(),
        append_response(AppendResult::Conflict(internal::RaftLogId::default())),
        append_response(AppendResult::Accepted(internal::AppendAccepted { matching: id(7) })),
        header.encode_to_vec(),
        internal::InstallSnapshotResponse { vote }.encode_to_vec(),
        internal::TransferLeaderRequest {
            group_id: 1,
            from: vote,
            to: 2,
            last_log_id: id(7),
        }
        .encode_to_vec(),
        internal::TransferLeaderResponse {
            rejection: Some(internal::transfer_leader_response::Rejection::VoteChanged(vote_changed)),
        }
        .encode_to_vec(),
        entry(9, Payload::Membership(members)).encode_to_vec(),
        internal::InstallSnapshotRequest {
            message: Some(internal::install_snapshot_request::Message::Header(header)),
        }
        .encode_to_vec(),
        entry(8, Payload::Blank(internal::RaftBlank {})).encode_to_vec(),
    ]
}

/// Returns one stored value of each kind, in the order that the `stored` target expects.
fn sample_stored_values() -> Vec<Vec<u8>> {
    let manifest = internal::CheckpointManifest {
        segments: Vec::new(),
        graphs: vec![internal::CheckpointGraph {
            field_id: FIRST,
            watermark: 4096,
            count: 1,
        }],
        collection: None,
        files: Some(internal::CheckpointFiles {
            part_count: 2,
            digest: vec![3; 32].into(),
            small_files: vec![internal::SmallFile {
                name: "a".into(),
                content: vec![4; 32].into(),
            }],
        }),
    };
    vec![
        sample_record().encode_to_vec(),
        sample_collection().encode_to_vec(),
        sample_outcome().encode_to_vec(),
        [&[0][..], &embedding_value(&[0.6, 0.8])].concat(),
        vec![0, 0, 0, 0, 0, 0, 0, 7],
        manifest.encode_to_vec(),
    ]
}
