//! Several fields with embeddings: values that are added to stored documents, what a put keeps of them, and drops.

use omma_common::ids::FieldId;
use omma_common::schema::built_in::ATTRIBUTES;
use omma_common::schema::values;
use omma_common::slot::SLOTS;
use omma_proto::attributes::float;
use omma_proto::internal::v1::{
    ComputedValue, GroupImage, ImageRefusal, PutMode, PutRecord, SetFields, SlotAction, SlotRange, StepSlots,
    StoredSchema,
};

use super::support::{SECOND, SUPPLIED, delete, embedding_value, nearest, schema, update, with_attributes};
use super::*;
use crate::images::{Document, Scan, image_count_of, schema_of};

fn both() -> Option<StoredSchema> {
    schema(SECOND, &[FIRST, SECOND])
}

/// What the model of `field` makes of a picture, which is a number here.
fn embed(field: FieldId, picture: u64) -> Vec<f32> {
    unit(&mut StdRng::seed_from_u64(picture * 32 + u64::from(field)))
}

fn picture(id: &str, picture: u64, fields: &[FieldId]) -> PutRecord {
    let bytes = Bytes::from(picture.to_le_bytes().to_vec());
    let embeddings = fields
        .iter()
        .map(|field| (*field, embedding_value(&embed(*field, picture))));
    let values = embeddings.chain([(THUMBNAIL, bytes.clone())]).collect();
    let record = PutRecord {
        id: id.to_owned(),
        values,
        content_digest: bytes,
        ..PutRecord::default()
    };
    with_attributes(record, [("odd".to_owned(), float((picture % 2) as f64))].into())
}

/// What a job makes of up to `most` images that lack [`SECOND`], with their ids.
fn computed(state: &ImageState, most: usize) -> Vec<(String, ComputedValue)> {
    let compute = |Document {
                       doc, record, values, ..
                   }| {
        let value = embedding_value(&embed(
            SECOND,
            u64::from_le_bytes(values[&THUMBNAIL][..].try_into().unwrap()),
        ));
        (
            record.id,
            ComputedValue {
                doc,
                value,
                ..ComputedValue::default()
            },
        )
    };
    let (fields, slots) = (vec![THUMBNAIL], (0..SLOTS).collect());
    let scan = Scan {
        lacking: SECOND,
        needed: Some(THUMBNAIL),
        fields,
        cursor: 0,
        last_doc: u64::MAX,
        slots,
        most,
    };
    state
        .snapshot_of(UID)
        .unwrap()
        .scan(&scan)
        .unwrap()
        .documents
        .into_iter()
        .map(compute)
        .collect()
}

fn set(computed: Vec<(String, ComputedValue)>) -> Command {
    let values = computed.into_iter().map(|(_, value)| value).collect();
    Command::SetFields(SetFields {
        schema: both(),
        field_id: SECOND,
        values,
    })
}

fn image(state: &ImageState, id: &str) -> GroupImage {
    state.get(UID, id, &[FIRST, SECOND, SUPPLIED]).unwrap().unwrap()
}

/// Each image must be found by the `fields` of its current picture, also through a filter, and nothing else must be there.
fn check(state: &ImageState, pictures: &BTreeMap<String, u64>, fields: &[FieldId]) {
    for &field in fields {
        assert_eq!(
            image_count_of(&state.collection(UID).unwrap(), field),
            pictures.len() as u64
        );
        let all = state
            .find(nearest(field, &embed(0, 0), 2 * pictures.len()), None)
            .unwrap();
        assert_eq!(all.len(), pictures.len());
        for (id, &picture) in pictures.iter().step_by(pictures.len().div_ceil(40)) {
            let found = |filter| {
                state
                    .find(nearest(field, &embed(field, picture), 1), filter)
                    .unwrap()
                    .remove(0)
            };
            let [own, other] = [picture, picture + 1].map(|n| format!("odd = {}", n % 2));
            assert!(
                [found(None), found(Some(&own))]
                    .iter()
                    .all(|hit| hit.id == *id && hit.score > 0.9999),
                "{id}"
            );
            assert_ne!(found(Some(&other)).id, *id);
        }
    }
}

#[test]
fn a_field_is_backfilled_while_pictures_change_and_outlasts_restarts_snapshots_and_a_drop() {
    const IMAGES: u64 = 2_200;
    let (dir, mut rng, mut index) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed()), 0..);
    let mut run = |state: &ImageState, command| apply(state, index.next().unwrap() + 1, command);
    let mut pictures: BTreeMap<_, _> = (0..IMAGES).map(|n| (format!("i{n}"), n)).collect();
    let mut state = open(&dir);
    run(
        &state,
        put_in(
            schema(FIRST, &[FIRST]),
            pictures.iter().map(|(id, n)| picture(id, *n, &[FIRST])).collect(),
        ),
    );
    run(&state, put_in(both(), Vec::new()));
    for round in 1..=24 {
        let stale = computed(&state, 150);
        let changed = stale.iter().take(5).map(|(id, _)| id.clone());
        let changed: Vec<_> = changed
            .chain((0..10).map(|_| format!("i{}", rng.random_range(0..IMAGES))))
            .collect();
        for (n, id) in (1..).zip(changed) {
            let (new, fields) = (
                round * 10_000 + n,
                if rng.random_bool(0.5) {
                    &[FIRST, SECOND][..]
                } else {
                    &[FIRST]
                },
            );
            if rng.random_bool(0.3) {
                pictures.remove(&id);
                run(&state, delete(vec![id]));
            } else {
                run(&state, put_in(both(), vec![picture(&id, new, fields)]));
                pictures.insert(id, new);
            }
        }
        run(&state, set(stale));
        if round % 8 == 0 {
            until("there is a checkpoint", || {
                state.stats().unindexed == 0 && state.stats().checkpoint_age.is_some() || round > 8
            });
            state.flush().unwrap();
            drop(state);
            state = open(&dir);
        }
    }
    run(&state, set(computed(&state, 4_000)));
    check(&state, &pictures, &[FIRST, SECOND]);

    let other = tempfile::tempdir().unwrap();
    let (follower, (raft, chunks)) = (open(&other), state.snapshot().unwrap());
    follower.install(raft, chunks).unwrap();
    assert_eq!(follower.stats().collections, state.stats().collections);
    check(&follower, &pictures, &[FIRST, SECOND]);

    run(&state, put_in(schema(SECOND, &[SECOND]), Vec::new()));
    assert!(matches!(
        state.search(&embed(FIRST, 1), 1),
        Err(StateError::FieldDropped)
    ));
    until("its embeddings are gone", || {
        state
            .data()
            .table
            .prefix(&keys::field_contents(UID, FIRST)[0])
            .next()
            .is_none()
    });
    state.flush().unwrap();
    drop(state);
    let (state, third) = (open(&dir), tempfile::tempdir().unwrap());
    check(&state, &pictures, &[SECOND]);
    let (follower, (raft, chunks)) = (open(&third), state.snapshot().unwrap());
    follower.install(raft, chunks).unwrap();
    assert_eq!(
        follower.stats().digest,
        state.stats().digest,
        "the digest has lost what the field had added"
    );
}

#[test]
fn an_added_embedding_keeps_the_document_and_follows_a_slot_that_is_leaving() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let written_at = |id| keys::index_of(state.snapshot_of(UID).unwrap().doc_of(id).unwrap().unwrap());
    apply(
        &state,
        1,
        put_in(both(), vec![picture("a", 1, &[FIRST]), picture("b", 2, &[FIRST])]),
    );
    let (before, etag) = (state.stats().digest, image(&state, "a").etag);
    apply(&state, 2, set(computed(&state, 1)));
    assert_eq!((written_at("a"), image(&state, "a").etag), (1, etag));
    assert_ne!(state.stats().digest, before);
    let slots = vec![SlotRange { first: 0, last: 4095 }];
    let leave = StepSlots {
        move_id: 1,
        action: SlotAction::Leave.into(),
        slots,
        ..Default::default()
    };
    apply(&state, 3, Command::StepSlots(leave));
    let first_pass = state.export(1, Default::default()).unwrap().batch.unwrap();
    apply(&state, 4, set(computed(&state, 1)));
    let second_pass = state.export(1, first_pass.to.unwrap()).unwrap().batch.unwrap();
    let sent = |records: Vec<PutRecord>| Vec::from_iter(records.into_iter().map(|record| record.values));
    assert_eq!(
        sent(first_pass.records),
        [
            picture("a", 1, &[FIRST, SECOND]).values,
            picture("b", 2, &[FIRST]).values
        ]
    );
    assert_eq!(sent(second_pass.records), [picture("b", 2, &[FIRST, SECOND]).values]);
    assert_eq!(written_at("b"), 1);
}

#[test]
fn schemas_may_be_late_but_puts_may_not() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    apply(
        &state,
        1,
        put_in(schema(SECOND, &[SECOND]), vec![picture("a", 1, &[SECOND])]),
    );
    let late = put_in(schema(FIRST, &[FIRST]), vec![picture("b", 2, &[FIRST])]);
    assert_eq!(apply(&state, 2, late).refusal(), ImageRefusal::StaleSchema);
    apply(&state, 3, put_in(both(), vec![picture("c", 3, &[FIRST, SECOND])]));
    let stored = state.collection(UID).unwrap();
    let added = Vec::from_iter(schema_of(&stored).fields.range(FIRST..).map(|(id, _)| *id));
    assert_eq!(
        (stored.image_count, added, image_count_of(&stored, FIRST)),
        (2, vec![SECOND], 0)
    );
}

#[test]
fn a_picture_keeps_its_embeddings_until_it_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let (state, mut index) = (open(&dir), 1..);
    let mut effect = |record| {
        let put = put_in(schema(SUPPLIED, &[FIRST, SECOND, SUPPLIED]), vec![record]);
        apply(&state, index.next().unwrap(), put).effects().next().unwrap()
    };
    let fields = || Vec::from_iter(image(&state, "a").values.into_keys());
    let supplied = || values::whole_embedding(&image(&state, "a").values, SUPPLIED);
    let supply = |id, n| update(id, SUPPLIED, embedding_value(&embed(SUPPLIED, n)));
    let without_thumbnail = |record| with_value(record, THUMBNAIL, Bytes::new());
    effect(without_thumbnail(picture("a", 1, &[FIRST])));
    assert!(image(&state, "a").needs_picture);
    assert_eq!(effect(picture("a", 1, &[FIRST, SECOND])), PutEffect::Unchanged);
    let GroupImage {
        etag, needs_picture, ..
    } = image(&state, "a");
    assert!(!needs_picture);
    assert_eq!(
        [effect(supply("a", 5)), effect(supply("a", 5))],
        [PutEffect::Replaced, PutEffect::Unchanged]
    );
    assert_ne!(image(&state, "a").etag, etag);
    assert_eq!(
        [effect(supply("a", 6)), effect(supply("absent", 6))],
        [PutEffect::Replaced, PutEffect::Unspecified]
    );
    assert_eq!(supplied(), Some(embed(SUPPLIED, 6)));
    assert_eq!(
        effect(with_value(picture("a", 1, &[FIRST]), ATTRIBUTES, Bytes::new())),
        PutEffect::Replaced
    );
    assert_eq!(fields(), [FIRST, SECOND, SUPPLIED]);
    let again = PutRecord {
        mode: PutMode::Reencode.into(),
        ..picture("a", 1, &[FIRST])
    };
    effect(again.clone());
    assert_eq!(
        fields(),
        [FIRST, SECOND, SUPPLIED],
        "it was encoded again, with the same result"
    );
    effect(with_value(again, FIRST, embedding_value(&embed(FIRST, 9))));
    assert_eq!(fields(), [FIRST, SUPPLIED]);
    effect(picture("a", 2, &[FIRST]));
    assert_eq!(fields(), [FIRST]);

    // An image's first picture replaces the embeddings of models, and keeps those that were supplied.
    effect(without_thumbnail(PutRecord {
        content_digest: Bytes::new(),
        ..picture("a", 3, &[SECOND, SUPPLIED])
    }));
    effect(picture("a", 4, &[FIRST]));
    assert_eq!(
        (fields(), supplied()),
        (vec![FIRST, SUPPLIED], Some(embed(SUPPLIED, 3)))
    );
}

/// Such embeddings are in the index under later versions than their documents.
#[test]
fn embeddings_that_are_updated_again_and_again_are_found_once_also_after_restarts() {
    const IMAGES: u64 = 2_000;
    let (dir, mut rng) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed()));
    let write = |records| put_in(schema(SUPPLIED, &[SUPPLIED]), records);
    let mut pictures: BTreeMap<_, _> = (0..IMAGES).map(|n| (format!("i{n:04}"), n)).collect();
    let mut state = open(&dir);
    apply(
        &state,
        1,
        write(pictures.iter().map(|(id, n)| picture(id, *n, &[SUPPLIED])).collect()),
    );
    for round in 2..6 {
        let change = |_| {
            // These are the images that `check` searches for.
            let id = format!("i{:04}", 50 * rng.random_range(0..IMAGES / 50));
            // The number stays odd or even, as the attribute says.
            let n = *pictures.entry(id.clone()).and_modify(|n| *n += IMAGES).or_default();
            update(&id, SUPPLIED, embedding_value(&embed(SUPPLIED, n)))
        };
        apply(&state, round, write((0..15).map(change).collect()));
        until("there is a checkpoint", || {
            state.stats().unindexed == 0 && state.stats().checkpoint > 0
        });
        check(&state, &pictures, &[SUPPLIED]);
        state.flush().unwrap();
        drop(state);
        state = open(&dir);
        check(&state, &pictures, &[SUPPLIED]);
    }
}
