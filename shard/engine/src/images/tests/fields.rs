//! Tests collections with several embedding fields: backfilling a field, which values an upsert keeps, and dropping a
//! field.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups. The *table* is the
//! keyspace of the node's key-value store in which a replica keeps its image records.

use omma_cluster::schema::built_in::ATTRIBUTES;
use omma_cluster::schema::values;
use omma_cluster::slot::SLOT_COUNT;
use omma_common::ids::FieldId;
use omma_proto::attributes::float;
use omma_proto_internal::v1::{
    AdvanceSlotMove, ComputedValue, GroupImage, ImageRejection, SetFields, SlotAction, SlotRange, StoredSchema,
    UpsertMode, UpsertRecord,
};
use omma_raft::LogIndex;

use super::support::{SECOND, SUPPLIED, delete, embedding_value, nearest, schema, update, with_attributes};
use super::*;
use crate::images::{BackfillScan, Document, ListOptions, count_images_with_field, schema_of};

/// The schema with the fields [`FIRST`] and [`SECOND`].
fn both_fields() -> Option<StoredSchema> {
    schema(SECOND, &[FIRST, SECOND])
}

/// A deterministic fake model: the embedding in `field` for the image content that the number `content` stands for.
fn embed(field: FieldId, content: u64) -> Vec<f32> {
    unit(&mut StdRng::seed_from_u64(content * 32 + u64::from(field)))
}

/// A write of an image with embeddings in `fields`. Its thumbnail encodes `content`, and its attribute `odd` is the
/// parity.
fn upsert_record(id: &str, content: u64, fields: &[FieldId]) -> UpsertRecord {
    let bytes = Bytes::from(content.to_le_bytes().to_vec());
    let embeddings = fields
        .iter()
        .map(|field| (*field, embedding_value(&embed(*field, content))));
    let values = embeddings.chain([(THUMBNAIL, bytes.clone())]).collect();
    let record = UpsertRecord {
        id: id.to_owned(),
        values,
        content_digest: bytes,
        ..UpsertRecord::default()
    };
    with_attributes(record, [("odd".to_owned(), float((content % 2) as f64))].into())
}

/// Simulates the backfill job: computes [`SECOND`] for up to `limit` images that lack it. Returns the image IDs and
/// values.
fn computed(state: &ImageState, limit: usize) -> Vec<(String, ComputedValue)> {
    let compute = |document: Document| {
        let Document {
            doc, record, values, ..
        } = document;
        let content = u64::from_le_bytes(values[&THUMBNAIL][..].try_into().unwrap());
        let value = embedding_value(&embed(SECOND, content));
        (
            record.id,
            ComputedValue {
                doc,
                value,
                ..ComputedValue::default()
            },
        )
    };
    let fields = vec![THUMBNAIL];
    let slots = (0..SLOT_COUNT).collect();
    let scan = BackfillScan {
        missing_field: SECOND,
        required_field: Some(THUMBNAIL),
        fields,
        cursor: 0,
        max_doc: u64::MAX,
        slots,
        limit,
    };
    state
        .collection_snapshot(UID)
        .unwrap()
        .scan_for_backfill(&scan)
        .unwrap()
        .documents
        .into_iter()
        .map(compute)
        .collect()
}

/// The command that stores the values from [`computed`].
fn set_second(computed: Vec<(String, ComputedValue)>) -> Command {
    let values = computed.into_iter().map(|(_, value)| value).collect();
    Command::SetFields(SetFields {
        schema: both_fields(),
        field_id: SECOND,
        values,
        job: None,
    })
}

fn image(state: &ImageState, id: &str) -> GroupImage {
    state.get(UID, id, &[FIRST, SECOND, SUPPLIED]).unwrap().unwrap()
}

/// Asserts that each of `fields` indexes exactly the images in `contents`, and finds each image by its current content,
/// with and without a filter.
fn check(state: &ImageState, contents: &BTreeMap<String, u64>, fields: &[FieldId]) {
    for &field in fields {
        assert_eq!(
            count_images_with_field(&state.collection(UID).unwrap(), field),
            contents.len() as u64
        );
        let all = state
            .find(nearest(field, &embed(0, 0), 2 * contents.len()), None)
            .unwrap();
        assert_eq!(all.len(), contents.len());
        for (id, &content) in contents.iter().step_by(contents.len().div_ceil(40)) {
            let found = |filter| {
                state
                    .find(nearest(field, &embed(field, content), 1), filter)
                    .unwrap()
                    .remove(0)
            };
            let [matching, other] = [content, content + 1].map(|n| format!("odd = {}", n % 2));
            assert!(
                [found(None), found(Some(&matching))]
                    .iter()
                    .all(|hit| hit.id == *id && hit.score > 0.9999),
                "{id}"
            );
            assert_ne!(found(Some(&other)).id, *id);
        }
    }
}

#[test]
fn a_backfilled_field_survives_concurrent_writes_restarts_snapshots_and_the_drop_of_another_field() {
    const IMAGES: u64 = 2_200;
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let mut index = 0..;
    let mut run = |state: &ImageState, command| apply(state, index.next().unwrap() + 1, command);
    let mut contents: BTreeMap<_, _> = (0..IMAGES).map(|n| (format!("i{n}"), n)).collect();
    let mut state = open(&dir);
    run(
        &state,
        upsert_in(
            schema(FIRST, &[FIRST]),
            contents.iter().map(|(id, n)| upsert_record(id, *n, &[FIRST])).collect(),
        ),
    );
    run(&state, upsert_in(both_fields(), Vec::new()));

    // Backfill the second field, while images change between computing their values and storing them.
    for round in 1..=24 {
        let stale = computed(&state, 150);
        let changed = stale.iter().take(5).map(|(id, _)| id.clone());
        let changed: Vec<_> = changed
            .chain((0..10).map(|_| format!("i{}", rng.random_range(0..IMAGES))))
            .collect();
        for (n, id) in (1..).zip(changed) {
            let new = round * 10_000 + n;
            let fields = if rng.random_bool(0.5) {
                &[FIRST, SECOND][..]
            } else {
                &[FIRST]
            };
            if rng.random_bool(0.3) {
                contents.remove(&id);
                run(&state, delete(vec![id]));
            } else {
                run(&state, upsert_in(both_fields(), vec![upsert_record(&id, new, fields)]));
                contents.insert(id, new);
            }
        }
        run(&state, set_second(stale));
        if round % 8 == 0 {
            until("there is a checkpoint", || {
                state.stats().unindexed_count == 0 && state.stats().checkpoint_age.is_some() || round > 8
            });
            state.flush().unwrap();
            drop(state);
            state = open(&dir);
        }
    }
    run(&state, set_second(computed(&state, 4_000)));
    check(&state, &contents, &[FIRST, SECOND]);

    // The backfilled field survives a snapshot.
    let other = tempfile::tempdir().unwrap();
    let follower = open(&other);
    let (raft, chunks) = state.snapshot().unwrap();
    follower.install(raft, chunks).unwrap();
    assert_eq!(follower.stats().collections, state.stats().collections);
    check(&follower, &contents, &[FIRST, SECOND]);

    // Drop the first field.
    run(&state, upsert_in(schema(SECOND, &[SECOND]), Vec::new()));
    assert!(matches!(
        state.search(&embed(FIRST, 1), 1),
        Err(StateError::FieldDropped)
    ));
    until("its embeddings are gone", || {
        state
            .data()
            .table
            .scan_prefix(&keys::field_data_prefixes(UID, FIRST)[0])
            .next()
            .is_none()
    });
    state.flush().unwrap();
    drop(state);
    let state = open(&dir);
    let third = tempfile::tempdir().unwrap();
    check(&state, &contents, &[SECOND]);
    let follower = open(&third);
    let (raft, chunks) = state.snapshot().unwrap();
    follower.install(raft, chunks).unwrap();
    assert_eq!(
        follower.stats().digest,
        state.stats().digest,
        "the digest no longer includes the dropped field"
    );
}

#[test]
fn a_backfilled_embedding_keeps_its_document_and_is_exported_by_a_slot_move() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let written_at = |id| {
        keys::log_index_of(
            state
                .collection_snapshot(UID)
                .unwrap()
                .find_doc_id(id)
                .unwrap()
                .unwrap(),
        )
        .0
    };
    apply(
        &state,
        1,
        upsert_in(
            both_fields(),
            vec![upsert_record("a", 1, &[FIRST]), upsert_record("b", 2, &[FIRST])],
        ),
    );
    let before = state.stats().digest;
    let etag = image(&state, "a").etag;
    apply(&state, 2, set_second(computed(&state, 1)));
    assert_eq!((written_at("a"), image(&state, "a").etag), (1, etag));
    assert_ne!(state.stats().digest, before);

    let slots = vec![SlotRange { first: 0, last: 4095 }];
    let leave = AdvanceSlotMove {
        move_id: 1,
        action: SlotAction::Leave.into(),
        slots,
        ..Default::default()
    };
    apply(&state, 3, Command::AdvanceSlotMove(leave));
    let first_pass = state.export_slots(1, Default::default()).unwrap().batch.unwrap();
    apply(&state, 4, set_second(computed(&state, 1)));
    let second_pass = state.export_slots(1, first_pass.to.unwrap()).unwrap().batch.unwrap();
    let sent = |records: Vec<UpsertRecord>| records.into_iter().map(|record| record.values).collect::<Vec<_>>();
    assert_eq!(
        sent(first_pass.records),
        [
            upsert_record("a", 1, &[FIRST, SECOND]).values,
            upsert_record("b", 2, &[FIRST]).values
        ]
    );
    assert_eq!(
        sent(second_pass.records),
        [upsert_record("b", 2, &[FIRST, SECOND]).values]
    );
    assert_eq!(written_at("b"), 1);
}

#[test]
fn a_stale_schema_rejects_an_upsert_and_never_restores_a_dropped_field() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    apply(
        &state,
        1,
        upsert_in(schema(SECOND, &[SECOND]), vec![upsert_record("a", 1, &[SECOND])]),
    );
    let late = upsert_in(schema(FIRST, &[FIRST]), vec![upsert_record("b", 2, &[FIRST])]);
    assert_eq!(apply(&state, 2, late).rejection(), ImageRejection::StaleSchema);
    apply(
        &state,
        3,
        upsert_in(both_fields(), vec![upsert_record("c", 3, &[FIRST, SECOND])]),
    );
    let stored = state.collection(UID).unwrap();
    let added: Vec<_> = schema_of(&stored).fields.range(FIRST..).map(|(id, _)| *id).collect();
    assert_eq!(
        (stored.image_count, added, count_images_with_field(&stored, FIRST)),
        (2, vec![SECOND], 0)
    );
}

#[test]
fn an_image_needs_content_for_a_field_that_only_the_request_knows() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let records = vec![
        upsert_record("with thumbnail", 1, &[FIRST]),
        with_value(upsert_record("without thumbnail", 2, &[FIRST]), THUMBNAIL, Bytes::new()),
    ];
    apply(&state, 1, upsert_in(schema(FIRST, &[FIRST]), records));

    for (sender_schema, expected) in [
        (schema(FIRST, &[FIRST]), [false, false]),
        (both_fields(), [false, true]),
    ] {
        let sender_schema = sender_schema.as_ref();
        let snapshot = state.collection_snapshot(UID).unwrap();
        let get = |id| snapshot.get(id, &[], None, sender_schema).unwrap().unwrap();
        let images = ["with thumbnail", "without thumbnail"].map(get);
        assert_eq!(images.map(|image| image.needs_content), expected);

        let options = ListOptions {
            count: 2,
            sender_schema,
            ..ListOptions::default()
        };
        let listed = state.list(UID, &options).unwrap().images;
        let listed = listed.into_iter().map(|listed| listed.image.unwrap().needs_content);
        assert_eq!(listed.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn an_image_keeps_its_embeddings_until_its_content_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let mut index = 1..;
    let mut effect = |record| {
        let upsert = upsert_in(schema(SUPPLIED, &[FIRST, SECOND, SUPPLIED]), vec![record]);
        apply(&state, index.next().unwrap(), upsert).effects().next().unwrap()
    };
    let fields = || image(&state, "a").values.into_keys().collect::<Vec<_>>();
    let supplied = || values::whole_image_embedding(&image(&state, "a").values, SUPPLIED);
    let supply = |id, n| update(id, SUPPLIED, embedding_value(&embed(SUPPLIED, n)));
    let without_thumbnail = |record| with_value(record, THUMBNAIL, Bytes::new());
    effect(without_thumbnail(upsert_record("a", 1, &[FIRST])));
    assert!(image(&state, "a").needs_content);
    assert_eq!(effect(upsert_record("a", 1, &[FIRST, SECOND])), WriteEffect::Unchanged);
    let GroupImage {
        etag, needs_content, ..
    } = image(&state, "a");
    assert!(!needs_content);
    assert_eq!(
        [effect(supply("a", 5)), effect(supply("a", 5))],
        [WriteEffect::Updated, WriteEffect::Unchanged]
    );
    assert_ne!(image(&state, "a").etag, etag);
    assert_eq!(
        [effect(supply("a", 6)), effect(supply("absent", 6))],
        [WriteEffect::Updated, WriteEffect::Unspecified]
    );
    assert_eq!(supplied(), Some(embed(SUPPLIED, 6)));
    assert_eq!(
        effect(with_value(upsert_record("a", 1, &[FIRST]), ATTRIBUTES, Bytes::new())),
        WriteEffect::Updated
    );
    assert_eq!(fields(), [FIRST, SECOND, SUPPLIED]);
    let reencode = UpsertRecord {
        mode: UpsertMode::Reencode.into(),
        ..upsert_record("a", 1, &[FIRST])
    };
    effect(reencode.clone());
    assert_eq!(
        fields(),
        [FIRST, SECOND, SUPPLIED],
        "re-encoding with the same result keeps all fields"
    );
    effect(with_value(reencode, FIRST, embedding_value(&embed(FIRST, 9))));
    assert_eq!(fields(), [FIRST, SUPPLIED]);
    effect(upsert_record("a", 2, &[FIRST]));
    assert_eq!(fields(), [FIRST]);

    // When an image first gets content, its model embeddings are replaced and its client-supplied embeddings are kept.
    effect(without_thumbnail(UpsertRecord {
        content_digest: Bytes::new(),
        ..upsert_record("a", 3, &[SECOND, SUPPLIED])
    }));
    effect(upsert_record("a", 4, &[FIRST]));
    assert_eq!(
        (fields(), supplied()),
        (vec![FIRST, SUPPLIED], Some(embed(SUPPLIED, 3)))
    );
}

/// Updated embeddings are indexed under versions that differ from their document IDs.
#[test]
fn repeatedly_updated_embeddings_are_found_once_across_restarts() {
    const IMAGES: u64 = 2_000;
    let dir = tempfile::tempdir().unwrap();
    let mut rng = StdRng::seed_from_u64(seed());
    let write = |records| upsert_in(schema(SUPPLIED, &[SUPPLIED]), records);
    let mut contents: BTreeMap<_, _> = (0..IMAGES).map(|n| (format!("i{n:04}"), n)).collect();
    let mut state = open(&dir);
    apply(
        &state,
        1,
        write(
            contents
                .iter()
                .map(|(id, n)| upsert_record(id, *n, &[SUPPLIED]))
                .collect(),
        ),
    );
    for round in 2..6 {
        let change = |_| {
            // These are the images that `check` searches for.
            let id = format!("i{:04}", 50 * rng.random_range(0..IMAGES / 50));
            // Keep the parity, so that the attribute `odd` stays correct.
            let n = *contents.entry(id.clone()).and_modify(|n| *n += IMAGES).or_default();
            update(&id, SUPPLIED, embedding_value(&embed(SUPPLIED, n)))
        };
        apply(&state, round, write((0..15).map(change).collect()));
        until("there is a checkpoint", || {
            state.stats().unindexed_count == 0 && state.stats().checkpoint_log_index > LogIndex::ZERO
        });
        check(&state, &contents, &[SUPPLIED]);
        state.flush().unwrap();
        drop(state);
        state = open(&dir);
        check(&state, &contents, &[SUPPLIED]);
    }
}
