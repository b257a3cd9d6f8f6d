//! Tests partial updates: changing one value writes only that value, touches only its index, and survives a restart.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use std::ops::Range;

use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_cluster::schema::values;
use omma_cluster::uid::HasUid;
use omma_common::filter::parse;
use omma_proto::attributes::float;
use omma_proto_internal::v1::{ComputedValue, SetFields, StoredSchema};
use omma_raft::store::Value;

use super::filters::numbered;
use super::support::{SECOND, SHARPNESS, attributes_value, delete, embedding_value, schema, update, with_attributes};
use super::*;
use crate::images::DocId;

/// The size of a slow job's batches. Small batches are the expensive case, because each command repeats the schema.
const VALUES_PER_COMMAND: usize = 50;

fn all_fields() -> Option<StoredSchema> {
    schema(SHARPNESS, &[FIRST, SECOND, SHARPNESS])
}

/// A collection of the images `i0`, `i1` and so on, each with two embeddings and an attribute `n` that starts at 0.
struct Photos {
    state: ImageState,
    dir: TempDir,
    index: u64,
}

impl Photos {
    /// Writes `count` images, and waits until they are all indexed.
    fn new(count: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let rng = &mut StdRng::seed_from_u64(seed());
        let mut photos = Self {
            state: open(&dir),
            dir,
            index: 0,
        };
        for first in (0..count).step_by(1_000) {
            let record = |n| {
                let record = with_attributes(embedded(&format!("i{n}"), &unit(rng)), numbered(0));
                with_value(record, SECOND, embedding_value(&unit(rng)))
            };
            photos.run(upsert_in(
                schema(SECOND, &[FIRST, SECOND]),
                (first..count.min(first + 1_000)).map(record).collect(),
            ));
            until("the graphs have all images", || {
                photos.state.stats().unindexed_count == 0
            });
        }
        photos
    }

    /// Applies a command, and returns its encoded size in bytes.
    fn run(&mut self, command: Command) -> usize {
        self.index += 1;
        let bytes = encode("", UID, command.clone()).len();
        assert_eq!(apply(&self.state, self.index, command).rejection, 0);
        bytes
    }

    fn docs(&self, images: Range<usize>) -> Vec<DocId> {
        let snapshot = self.state.collection_snapshot(UID).unwrap();
        images
            .map(|n| snapshot.find_doc_id(&format!("i{n}")).unwrap().unwrap())
            .collect()
    }

    /// Sets the sharpness of each image to its number. Returns the total size of the commands in bytes.
    fn set_sharpness(&mut self, images: Range<usize>) -> usize {
        let computed = |(n, doc): (usize, DocId)| ComputedValue {
            doc,
            value: values::encode_scalar(&float(n as f64)),
            ..ComputedValue::default()
        };
        let all: Vec<_> = images.clone().zip(self.docs(images)).map(computed).collect();
        let set = |batch: &[ComputedValue]| SetFields {
            schema: all_fields(),
            field_id: SHARPNESS,
            values: batch.to_vec(),
            job: None,
        };
        all.chunks(VALUES_PER_COMMAND)
            .map(|batch| self.run(Command::SetFields(set(batch))))
            .sum()
    }

    fn set_n(&mut self, images: Range<usize>, n: i64) {
        let all: Vec<_> = images
            .map(|i| update(&format!("i{i}"), ATTRIBUTES, attributes_value(numbered(n))))
            .collect();
        for batch in all.chunks(1_000) {
            self.run(upsert_in(all_fields(), batch.to_vec()));
        }
    }

    /// The number of images that match each filter.
    fn counts<const N: usize>(&self, filters: [&str; N]) -> [usize; N] {
        filters.map(|text| {
            self.state
                .count(UID, Some(&parse(text).unwrap()), &[], None)
                .unwrap()
                .image_count as usize
        })
    }

    fn table(&self) -> BTreeMap<Value, Value> {
        self.state
            .data()
            .table
            .snapshot_view()
            .range(vec![0u8]..)
            .map(Result::unwrap)
            .collect()
    }

    /// For each vector index: its number of graph rows, unindexed rows and removed rows, and its watermark.
    fn vector_indexes(&self) -> Vec<(usize, usize, usize, u64)> {
        let all = self.state.data().collections.indexes(UID).unwrap().vector_indexes();
        all.iter()
            .map(|vector| vector.index.stats())
            .map(|stats| (stats.indexed, stats.unindexed, stats.removed, stats.watermark))
            .collect()
    }

    fn restart(self) -> Self {
        let Self { state, dir, index } = self;
        state.flush().unwrap();
        drop(state);
        Self {
            state: open(&dir),
            dir,
            index,
        }
    }
}

fn set_a_field_and_an_attribute(count: usize) {
    let mut photos = Photos::new(count);
    let docs = photos.docs(0..count);
    let indexes = photos.vector_indexes();
    let before = photos.table();
    assert_eq!(indexes.len(), 2);

    let logged = photos.set_sharpness(0..count);
    let after = photos.table();
    let written = after.iter().filter(|(key, value)| before.get(*key) != Some(*value));
    let stored: usize = written.map(|(key, value)| key.len() + value.len()).sum();
    assert!(before.keys().all(|key| after.contains_key(key)), "an entry was removed");
    assert!(
        (20 * count..200 * count).contains(&(logged + stored)),
        "{logged} + {stored} bytes for {count} images"
    );
    assert_eq!(
        photos.counts(["sharpness >= 0", "sharpness < 10", "n = 0"]),
        [count, 10, count]
    );

    photos.set_n(10..count, 1);
    assert_eq!(
        photos.counts(["sharpness >= 0", "n = 0", "n = 1"]),
        [count, 10, count - 10]
    );
    assert!(photos.docs(0..count) == docs, "the document id of an image changed");
    assert_eq!(photos.vector_indexes(), indexes);
    let stats = photos.state.stats();
    assert_eq!((stats.tombstone_count, stats.unindexed_count), (0, 0));
}

#[test]
fn setting_a_field_leaves_other_indexes_alone() {
    set_a_field_and_an_attribute(300);
}

#[test]
#[ignore = "nightly: repeats the test above with 100,000 images"]
fn nightly_setting_a_field_of_100_000_images_writes_under_200_bytes_for_each() {
    set_a_field_and_an_attribute(100_000);
}

#[test]
fn an_attribute_survives_the_drop_of_a_field_with_the_same_name() {
    let mut photos = Photos::new(5);
    let same_name = attributes_value([("sharpness".to_owned(), float(-1.0))].into());
    photos.run(upsert_in(
        schema(SECOND, &[FIRST, SECOND]),
        vec![update("i3", ATTRIBUTES, same_name)],
    ));
    photos.set_sharpness(0..5);
    let filters = ["sharpness = -1", "sharpness >= 0"];
    assert_eq!(photos.counts(filters), [1, 4]);
    photos.run(upsert_in(schema(SHARPNESS, &[FIRST, SECOND]), Vec::new()));
    assert_eq!(photos.counts(filters), [1, 0]);
    assert_eq!(photos.restart().counts(filters), [1, 0]);
}

/// A restart looks up a few updated documents, and reads all of them if many were updated.
#[test]
fn a_restart_from_a_checkpoint_sees_later_updates() {
    const IMAGES: usize = 2_000;
    let mut photos = Photos::new(IMAGES);
    until("a checkpoint is written", || {
        photos.state.stats().checkpoint_age.is_some()
    });
    photos.set_n(0..30, 1);
    photos.set_n(20..40, 2);
    photos.set_sharpness(35..50);
    photos.run(upsert_in(all_fields(), vec![update("i50", ATTRIBUTES, Bytes::new())]));
    photos.run(delete(vec!["i0".into(), "i51".into()]));
    let filters = ["n = 0", "n = 1", "n = 2", "not (n >= 0)", "sharpness >= 0"];
    for _ in 0..2 {
        photos = photos.restart();
        let restored = photos
            .state
            .data()
            .collections
            .indexes(UID)
            .unwrap()
            .collection_at_checkpoint
            .uid();
        assert_eq!(restored, UID, "the checkpoint is used");
        assert_eq!(photos.counts(filters), [IMAGES - 42, 19, 20, 1, 15]);
    }

    photos.set_n(1_000..IMAGES, 2);
    photos = photos.restart();
    assert_eq!(photos.counts(filters), [958, 19, 1_020, 1, 15]);

    photos.run(upsert_in(schema(SHARPNESS, &[FIRST, SECOND]), Vec::new()));
    assert_eq!(photos.counts(filters), [958, 19, 1_020, 1, 0], "the field is dropped");
    assert_eq!(photos.restart().counts(filters), [958, 19, 1_020, 1, 0]);
}
