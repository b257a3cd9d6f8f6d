use omma_proto::internal::v1::{DeleteRecords, DropRecords, PutRecord, PutRecords};
use omma_proto::v1::PutEffect;

use super::*;
use crate::images::ImagesConfig;
use crate::images::command::one_vector;
use crate::store::Store;

/// An empty state: everything is in the pending changes.
fn empty() -> (tempfile::TempDir, ReplicaData) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path(), 1 << 20).unwrap();
    let data = ReplicaData::open(&store, 1, 0, &ImagesConfig::default()).unwrap();
    (dir, data)
}

fn put(request_id: &str, ids: &[&str], x: f32) -> Bytes {
    let records = ids
        .iter()
        .map(|id| PutRecord {
            id: (*id).to_owned(),
            embeddings: [(1, omma_common::vector::to_bytes(&[x, 0.0]))].into(),
            ..PutRecord::default()
        })
        .collect();
    let command = Some(Command::Put(PutRecords { vectors: one_vector(2), records, ..PutRecords::default() }));
    ImageCommand { request_id: request_id.to_owned(), request_scope: 0, collection_uid: 1, command }
        .encode_to_vec()
        .into()
}

fn delete(ids: &[&str]) -> Bytes {
    let ids = ids.iter().map(|id| (*id).to_owned()).collect();
    let command = Some(Command::Delete(DeleteRecords { ids, ..Default::default() }));
    ImageCommand { collection_uid: 1, command, ..ImageCommand::default() }.encode_to_vec().into()
}

fn run(changes: &mut PendingChanges<'_>, index: u64, command: &Bytes) -> ImageOutcome {
    ImageOutcome::decode(changes.add_command(index, command).unwrap()).unwrap()
}

#[test]
fn puts_are_created_replaced_or_unchanged() {
    let (_dir, data) = empty();
    let mut p = PendingChanges::new(&data);
    let effects = |o: ImageOutcome| o.effects().collect::<Vec<_>>();
    assert_eq!(effects(run(&mut p, 1, &put("", &["a", "b"], 1.0))), [PutEffect::Created; 2]);
    assert_eq!(effects(run(&mut p, 2, &put("", &["a"], 1.0))), [PutEffect::Unchanged]);
    assert_eq!(effects(run(&mut p, 3, &put("", &["a"], -1.0))), [PutEffect::Replaced]);
    assert_eq!(run(&mut p, 4, &delete(&["a", "x"])).deleted_count, 1);
    assert_eq!(p.collections[&1].image_count, 1);
}

#[test]
fn a_picture_replaces_itself_only_when_it_was_encoded_again() {
    let (_dir, data) = empty();
    let mut p = PendingChanges::new(&data);
    let mut effect = |index, x: f32, reencoded| {
        let record = PutRecord {
            id: "a".into(),
            embeddings: [(1, omma_common::vector::to_bytes(&[x, 0.0]))].into(),
            content_digest: vec![7].into(),
            reencoded,
            ..PutRecord::default()
        };
        let put = Command::Put(PutRecords { vectors: one_vector(2), records: vec![record], ..PutRecords::default() });
        run(&mut p, index, &crate::images::apply::command::encode("", 1, put)).effects().next()
    };
    assert_eq!(effect(1, 1.0, false), Some(PutEffect::Created));
    assert_eq!(effect(2, -1.0, false), Some(PutEffect::Unchanged), "another machine may compute another embedding");
    assert_eq!(effect(3, -1.0, true), Some(PutEffect::Replaced));
    assert_eq!(effect(4, -1.0, true), Some(PutEffect::Unchanged));
    let ((uid, key), stored) = p.records.iter().find_map(|(at, changed)| Some((*at, changed.as_ref()?))).unwrap();
    let (id, content_digest) = (stored.stored.id.clone(), stored.stored.content_digest.clone());
    let record = PutRecord { id, content_digest, ..PutRecord::default() };
    let digest = digest::to_bytes(digest::of(uid, key, &record));
    assert_eq!(stored.stored.record_digest, digest, "`reencoded` is no part of the record");
    assert_eq!(p.collections[&1].image_count, 1);
}

#[test]
fn a_new_thumbnail_replaces_another_or_none() {
    let (_dir, data) = empty();
    let mut p = PendingChanges::new(&data);
    let mut effect = |index, thumbnail: &'static str| {
        let record = PutRecord {
            id: "a".into(),
            embeddings: [(1, omma_common::vector::to_bytes(&[1.0, 0.0]))].into(),
            content_digest: vec![7].into(),
            thumbnail: thumbnail.into(),
            reencoded: true,
            ..PutRecord::default()
        };
        let put = Command::Put(PutRecords { vectors: one_vector(2), records: vec![record], ..PutRecords::default() });
        run(&mut p, index, &crate::images::apply::command::encode("", 1, put)).effects().next()
    };
    assert_eq!(effect(1, ""), Some(PutEffect::Created));
    assert_eq!(effect(3, "old"), Some(PutEffect::Replaced));
    assert_eq!(effect(4, "new"), Some(PutEffect::Replaced));
    assert_eq!(effect(5, "new"), Some(PutEffect::Unchanged));
}

#[test]
fn a_retry_has_no_second_effect() {
    let (_dir, data) = empty();
    let mut p = PendingChanges::new(&data);
    let first = run(&mut p, 1, &put("r", &["a"], 1.0));
    run(&mut p, 2, &delete(&["a"]));
    assert_eq!(run(&mut p, 3, &put("r", &["a"], 1.0)), first);
    assert_eq!(p.collections[&1].image_count, 0);
}

#[test]
fn a_request_id_stands_for_one_request() {
    let (_dir, data) = empty();
    let mut p = PendingChanges::new(&data);
    run(&mut p, 1, &put("r", &["a"], 1.0));
    let delete = Command::Delete(DeleteRecords { ids: vec!["a".into()], ..Default::default() });
    let others = [put("r", &["b"], 1.0), put("r", &["a"], -1.0), crate::images::apply::command::encode("r", 1, delete)];
    for (other, index) in others.iter().zip(2..) {
        assert_eq!(run(&mut p, index, other).refusal(), ImageRefusal::RequestIdReused);
    }
    assert_eq!(p.collections[&1].image_count, 1);
}

#[test]
fn applying_again_changes_nothing() {
    let (_dir, data) = empty();
    let mut p = PendingChanges::new(&data);
    let log = [put("", &["a"], 1.0), put("", &["a", "b"], -1.0), delete(&["b"]), put("", &["b"], 1.0)];
    log.iter().zip(1..).for_each(|(c, i)| drop(run(&mut p, i, c)));
    let (before, keys) = (p.collections[&1].clone(), p.ids.clone());
    log.iter().zip(1..).for_each(|(c, i)| drop(run(&mut p, i, c)));
    assert_eq!((&p.collections[&1], &p.ids), (&before, &keys));
}

#[test]
fn a_dropped_collection_refuses_for_ever() {
    let (_dir, data) = empty();
    let mut p = PendingChanges::new(&data);
    run(&mut p, 1, &put("", &["a"], 1.0));
    let command = Some(Command::Drop(DropRecords {}));
    let drop = ImageCommand { collection_uid: 1, command, ..ImageCommand::default() }.encode_to_vec().into();
    assert_eq!(run(&mut p, 2, &drop).deleted_count, 1);
    assert_eq!(run(&mut p, 3, &put("", &["a"], 1.0)).refusal(), ImageRefusal::CollectionDropped);
    assert_eq!(run(&mut p, 4, &delete(&["a"])).refusal(), ImageRefusal::CollectionDropped);
}

#[test]
fn records_count_only_once_they_are_stored() {
    let (_dir, data) = empty();
    let mut p = PendingChanges::new(&data);
    run(&mut p, 1, &put("", &["a", "b"], 1.0));
    insert_attributes(&data, &p.collections, &p.records);
    insert_embeddings(&data, &p.collections, &p.embeddings).unwrap();
    assert_eq!(data.collections.live(1).unwrap().stats().unindexed, 2);
    assert_eq!(data.collections.stored(1).unwrap().image_count, 0);
    assert_eq!(data.collections.digest(&HashMap::new()), digest::Digest::default());
}

#[test]
fn malformed_commands_are_refused() {
    let (_dir, data) = empty();
    let mut p = PendingChanges::new(&data);
    assert_eq!(run(&mut p, 1, &Bytes::from_static(&[0xff; 7])).refusal(), ImageRefusal::Invalid);
    assert_eq!(run(&mut p, 2, &Bytes::new()).refusal(), ImageRefusal::Invalid);
    run(&mut p, 3, &put("", &["a"], 1.0));
    let other = PutRecords {
        vectors: one_vector(1),
        records: vec![PutRecord {
            id: "a".into(),
            embeddings: [(1, vec![0; 4].into())].into(),
            ..PutRecord::default()
        }],
        ..PutRecords::default()
    };
    let wrong = ImageCommand { collection_uid: 1, command: Some(Command::Put(other)), ..ImageCommand::default() };
    assert_eq!(run(&mut p, 4, &wrong.encode_to_vec().into()).refusal(), ImageRefusal::Dimension);
}
