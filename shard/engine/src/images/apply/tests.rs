//! Tests the effects of commands on pending changes, without writing them to the store.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::collections::HashMap;
use std::sync::Arc;

use omma_cluster::schema::built_in::{ATTRIBUTES, THUMBNAIL};
use omma_cluster::uid::CollectionUid;
use omma_proto::attributes::integer;
use omma_proto::v1::{AttributeUpdate, WriteEffect};
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{
    AttributeLimits, DeleteRecords, DropRecords, ImageCommand, ImageOutcome, ImageRejection, StoredValue, UpsertMode,
    UpsertRecord, UpsertRecords,
};
use omma_raft::LogIndex;
use omma_raft::store::Store;
use prost::Message;

use super::command::encode;
use super::*;
use crate::images::replica::Replica;
use crate::images::tests::support::{FIRST, embedded, embedding_value, one_vector, upsert_in, with_value};
use crate::images::{Document, IndexingConfig};

const UID: CollectionUid = CollectionUid(1);

/// Opens an empty replica in a temporary directory.
fn empty() -> (tempfile::TempDir, Arc<ReplicaData>) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path(), 1 << 20).unwrap();
    let data = Replica::open(store, 1, &IndexingConfig::default(), Default::default())
        .unwrap()
        .data();
    (dir, data)
}

/// Encodes a command that gives each of `ids` the embedding `[x, 0]`.
fn upsert(request_id: &str, ids: &[&str], x: f32) -> Bytes {
    encode(
        request_id,
        UID,
        upsert_in(one_vector(2), ids.iter().map(|id| embedded(id, &[x, 0.0])).collect()),
    )
}

/// Encodes a write of the image `a`, always with the same content digest.
fn upsert_image(mode: UpsertMode, x: f32, thumbnail: &'static str) -> Bytes {
    let record = UpsertRecord {
        content_digest: vec![7].into(),
        mode: mode.into(),
        ..embedded("a", &[x, 0.0])
    };
    encode(
        "",
        UID,
        upsert_in(one_vector(2), vec![with_value(record, THUMBNAIL, thumbnail)]),
    )
}

fn stored(changes: &mut PendingChanges<'_>, id: &str) -> Document {
    changes.writer(UID).find_document(id).unwrap().unwrap()
}

fn delete(ids: &[&str]) -> Bytes {
    let ids = ids.iter().map(|id| (*id).to_owned()).collect();
    let command = Some(Command::Delete(DeleteRecords {
        ids,
        ..Default::default()
    }));
    ImageCommand {
        collection_uid: UID.0,
        command,
        ..ImageCommand::default()
    }
    .encode_to_vec()
    .into()
}

/// Executes an encoded command at log `index`, and decodes its outcome.
fn run(changes: &mut PendingChanges<'_>, index: u64, command: &Bytes) -> ImageOutcome {
    ImageOutcome::decode(changes.execute_command(LogIndex(index), command).unwrap()).unwrap()
}

#[test]
fn upserts_are_created_updated_or_unchanged() {
    let (_dir, data) = empty();
    let mut changes = PendingChanges::new(&data);
    let effects = |outcome: ImageOutcome| outcome.effects().collect::<Vec<_>>();
    assert_eq!(
        effects(run(&mut changes, 1, &upsert("", &["a", "b"], 1.0))),
        [WriteEffect::Created; 2]
    );
    assert_eq!(
        effects(run(&mut changes, 2, &upsert("", &["a"], 1.0))),
        [WriteEffect::Unchanged]
    );
    assert_eq!(
        effects(run(&mut changes, 3, &upsert("", &["a"], -1.0))),
        [WriteEffect::Updated]
    );
    assert_eq!(run(&mut changes, 4, &delete(&["a", "x"])).deleted_count, 1);
    assert_eq!(changes.collections[&UID].image_count, 1);
}

#[test]
fn the_same_content_replaces_an_image_only_when_reencoding() {
    let (_dir, data) = empty();
    let mut changes = PendingChanges::new(&data);
    let mut effect = |index, x, mode| run(&mut changes, index, &upsert_image(mode, x, "")).effects().next();
    assert_eq!(effect(1, 1.0, UpsertMode::Unspecified), Some(WriteEffect::Created));
    let from_another_machine = effect(2, -1.0, UpsertMode::Unspecified);
    assert_eq!(
        from_another_machine,
        Some(WriteEffect::Unchanged),
        "another machine may compute a different embedding for the same content"
    );
    assert_eq!(effect(3, -1.0, UpsertMode::Reencode), Some(WriteEffect::Updated));
    assert_eq!(effect(4, -1.0, UpsertMode::Reencode), Some(WriteEffect::Unchanged));
    let Document { doc, values, .. } = stored(&mut changes, "a");
    assert_eq!(
        (keys::log_index_of(doc), &values[&FIRST]),
        (LogIndex(3), &embedding_value(&[-1.0, 0.0]))
    );
    assert_eq!(changes.collections[&UID].image_count, 1);
}

#[test]
fn reencoding_adds_or_replaces_the_thumbnail() {
    let (_dir, data) = empty();
    let mut changes = PendingChanges::new(&data);
    // An image that only gains a computed value counts as unchanged.
    let upserts = [
        ("", WriteEffect::Created),
        ("old", WriteEffect::Unchanged),
        ("new", WriteEffect::Updated),
        ("new", WriteEffect::Unchanged),
    ];
    for (index, (thumbnail, effect)) in (1..).zip(upserts) {
        assert_eq!(
            run(&mut changes, index, &upsert_image(UpsertMode::Reencode, 1.0, thumbnail))
                .effects()
                .next(),
            Some(effect)
        );
        assert_eq!(
            stored(&mut changes, "a").values.remove(&THUMBNAIL).unwrap_or_default(),
            thumbnail
        );
    }
}

#[test]
fn an_update_of_attributes_touches_no_vector_index() {
    let (_dir, data) = empty();
    let mut changes = PendingChanges::new(&data);
    run(
        &mut changes,
        1,
        &upsert_image(UpsertMode::Unspecified, 1.0, "thumbnail"),
    );
    run(&mut changes, 2, &upsert("", &["b"], 1.0));
    for (index, id) in [(3, "a"), (4, "b")] {
        let before = stored(&mut changes, id);
        let staged_keys = changes.staged.batch.len();
        changes.index_changes.clear();
        let update = Some(AttributeUpdate {
            set: [("price".into(), integer(5))].into(),
            ..Default::default()
        });
        let records = vec![UpsertRecord {
            id: id.into(),
            update,
            ..Default::default()
        }];
        let limits = Some(AttributeLimits {
            max_attributes: 1,
            max_bytes: 100,
            max_list_values: 0,
        });
        let upsert = UpsertRecords {
            schema: one_vector(2),
            records,
            limits,
            ..Default::default()
        };

        run(&mut changes, index, &encode("", UID, Command::Upsert(upsert)));

        assert!(matches!(changes.index_changes[&UID][..], [IndexChange::Update { .. }]));
        assert_eq!(changes.staged.batch.len(), staged_keys + 1);
        let mut after = stored(&mut changes, id);
        assert!(after.values.remove(&ATTRIBUTES).is_some() && after.versions.remove(&ATTRIBUTES).is_some());
        assert_eq!(after, before);
    }
}

#[test]
fn a_retry_has_no_second_effect() {
    let (_dir, data) = empty();
    let mut changes = PendingChanges::new(&data);
    let first = run(&mut changes, 1, &upsert("r", &["a"], 1.0));
    run(&mut changes, 2, &delete(&["a"]));
    assert_eq!(run(&mut changes, 3, &upsert("r", &["a"], 1.0)), first);
    assert_eq!(changes.collections[&UID].image_count, 0);
}

#[test]
fn a_request_id_cannot_be_reused_for_a_different_request() {
    let (_dir, data) = empty();
    let mut changes = PendingChanges::new(&data);
    run(&mut changes, 1, &upsert("r", &["a"], 1.0));
    let delete = Command::Delete(DeleteRecords {
        ids: vec!["a".into()],
        ..Default::default()
    });
    let others = [
        upsert("r", &["b"], 1.0),
        upsert("r", &["a"], -1.0),
        encode("r", UID, delete),
    ];
    for (other, index) in others.iter().zip(2..) {
        assert_eq!(
            run(&mut changes, index, other).rejection(),
            ImageRejection::RequestIdReused
        );
    }
    assert_eq!(changes.collections[&UID].image_count, 1);
}

#[test]
fn replaying_the_log_is_idempotent() {
    let (_dir, data) = empty();
    let mut changes = PendingChanges::new(&data);
    let log = [
        upsert("", &["a"], 1.0),
        upsert("", &["a", "b"], -1.0),
        delete(&["b"]),
        upsert("", &["b"], 1.0),
    ];
    for (index, command) in (1..).zip(&log) {
        run(&mut changes, index, command);
    }
    let before = (
        changes.collections[&UID].clone(),
        stored(&mut changes, "a"),
        stored(&mut changes, "b"),
    );
    for (index, command) in (1..).zip(&log) {
        run(&mut changes, index, command);
    }
    assert_eq!(
        (
            changes.collections[&UID].clone(),
            stored(&mut changes, "a"),
            stored(&mut changes, "b")
        ),
        before
    );
}

#[test]
fn a_dropped_collection_rejects_all_later_writes() {
    let (_dir, data) = empty();
    let mut changes = PendingChanges::new(&data);
    run(&mut changes, 1, &upsert("", &["a"], 1.0));
    let command = Some(Command::Drop(DropRecords {}));
    let drop = ImageCommand {
        collection_uid: UID.0,
        command,
        ..ImageCommand::default()
    }
    .encode_to_vec()
    .into();
    assert_eq!(run(&mut changes, 2, &drop).deleted_count, 1);
    assert_eq!(
        run(&mut changes, 3, &upsert("", &["a"], 1.0)).rejection(),
        ImageRejection::CollectionDropped
    );
    assert_eq!(
        run(&mut changes, 4, &delete(&["a"])).rejection(),
        ImageRejection::CollectionDropped
    );
}

#[test]
fn a_failed_publish_leaves_counts_and_digest_unchanged() {
    let (_dir, data) = empty();
    let mut changes = PendingChanges::new(&data);
    run(&mut changes, 1, &upsert("", &["a", "b"], 1.0));
    let PendingChanges {
        staged,
        collections,
        mut index_changes,
        slots,
        removed_bytes,
        ..
    } = changes;

    // A corrupt value makes publishing fail after the index has received the valid ones.
    let value = StoredValue {
        version: 1,
        bytes: Bytes::from_static(&[0xff]),
    };
    index_changes.entry(UID).or_default().push(IndexChange::AddEmbeddings {
        field: FIRST,
        doc: 1,
        value,
    });
    let next = PreparedBatch {
        applied_index: LogIndex(1),
        slots,
        batch: staged.batch,
        removed_bytes,
        collections,
        index_changes,
    };
    assert!(matches!(data.publish(next), Err(StateError::Damaged(_))));
    assert_eq!(data.collections.indexes(UID).unwrap().stats().indexed, 2);
    assert_eq!(data.collections.get(UID).unwrap().image_count, 0);
    assert_eq!(data.collections.digest(&HashMap::new()), digest::Digest::default());
}

#[test]
fn malformed_commands_are_rejected() {
    let (_dir, data) = empty();
    let mut changes = PendingChanges::new(&data);
    assert_eq!(
        run(&mut changes, 1, &Bytes::from_static(&[0xff; 7])).rejection(),
        ImageRejection::Invalid
    );
    assert_eq!(run(&mut changes, 2, &Bytes::new()).rejection(), ImageRejection::Invalid);
    run(&mut changes, 3, &upsert("", &["a"], 1.0));
    let upsert_one_dimension = |schema| encode("", UID, upsert_in(schema, vec![embedded("a", &[1.0])]));
    assert_eq!(
        run(&mut changes, 4, &upsert_one_dimension(one_vector(1))).rejection(),
        ImageRejection::WrongDimension
    );
    assert_eq!(
        run(&mut changes, 5, &upsert_one_dimension(one_vector(2))).rejection(),
        ImageRejection::Invalid
    );
    assert_eq!(
        run(&mut changes, 6, &upsert_one_dimension(None)).rejection(),
        ImageRejection::Invalid
    );
}
