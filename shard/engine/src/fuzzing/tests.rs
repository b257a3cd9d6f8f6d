//! Runs every corpus file through its fuzz target, and creates the seed files of the corpora.
//! The targets of `omma-index` are included.

use omma_cluster::schema::built_in::{ATTRIBUTES, THUMBNAIL};
use omma_index::attributes::AttributeIndex;
use omma_index::attributes::fuzzing::attributes;
use omma_index::fuzzing::vector_index;
use omma_index::{IndexError, LiveIndex, MaintenanceContext};
use omma_proto_internal::v1 as internal;
use omma_proto_internal::v1::snapshot_item::Item;
use omma_raft::state_machine::StateMachine;
use omma_raft::store::Store;
use omma_test_support::fuzzing::{corpus_folder, replay_corpus, run_seeds, with_type_bytes};
use parking_lot::RwLock;
use prost::Message;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::*;
use crate::images::tests::support::{FIRST, attributes_value, embedding_value, one_vector};
use crate::random_attributes::attributes as random_attributes;

#[test]
fn every_corpus_file_runs_within_the_time_limit() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::open(folder.path(), 16 << 20).unwrap();
    replay_corpus("attributes", attributes).unwrap();
    replay_corpus("snapshot", |bytes| snapshot(&store, bytes)).unwrap();
    replay_corpus("stored", stored).unwrap();
    replay_corpus("vector_index", vector_index).unwrap();
}

#[test]
fn every_seed_runs_without_panicking() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::open(folder.path(), 16 << 20).unwrap();
    run_seeds("attributes", [sample_attribute_index()], attributes).unwrap();
    run_seeds("snapshot", [sample_snapshot()], |bytes| snapshot(&store, bytes)).unwrap();
    run_seeds("stored", with_type_bytes(sample_stored_values()), stored).unwrap();

    // Only the last index is large enough to have several posting lists in a segment.
    let indexes = [(0, 20), (1, 20), (2, 16), (3, 128)]
        .map(|(config_byte, batch_size)| sample_vector_index(config_byte, batch_size));
    run_seeds("vector_index", indexes, vector_index).unwrap();
}

/// A seed that is rejected immediately would leave most of its target untested.
#[test]
fn the_snapshot_seed_is_valid() {
    let folder = tempfile::tempdir().unwrap();
    let state = crate::images::tests::open(&folder);
    let bytes = sample_snapshot();
    state
        .install(Default::default(), Box::new([Ok(bytes.into())].into_iter()))
        .unwrap();
    assert_eq!(state.stats().image_count, 1);
}

/// A format change invalidates the whole corpus. If this test fails, replace the corpus with new seeds.
#[test]
fn the_vector_index_corpus_has_the_current_format() {
    let corpus = corpus_folder("vector_index");
    for (name, has_sealed_segments) in [("seed-0", false), ("seed-2", true)] {
        let index = omma_index::fuzzing::decode(&std::fs::read(corpus.join(name)).unwrap()).unwrap();
        assert_eq!(index.has_sealed_segments(), has_sealed_segments);
    }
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

fn sample_snapshot() -> Vec<u8> {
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
        .flat_map(|item| internal::SnapshotItem { item: Some(item) }.encode_length_delimited_to_vec())
        .collect()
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
