//! Several named vectors: embeddings that are added to stored records, searches by one or several, and drops.

use omma_common::slot::{SLOTS, SlotSet};
use omma_common::vector::to_bytes;
use omma_proto::internal::v1::{ImageRefusal, SlotAction, SlotRange, StepSlots, StoredVector, VectorSet};
use omma_proto::v1::NamedVector;

use super::*;
use crate::images::persist::keys;
use crate::images::{FillInput, VectorTerm};

/// The vectors `ids` of a collection that has had those up to `last_id`. Callers supply vector 3.
pub(super) fn put_in(last_id: u32, ids: &[u32], records: Vec<PutRecord>) -> Command {
    let vector =
        |id: &u32| (*id, StoredVector { dimension: DIMENSION as u32, is_supplied: *id == 3, ..Default::default() });
    let vectors = Some(VectorSet { last_id, vectors: ids.iter().map(vector).collect() });
    Command::Put(PutRecords { vectors, records, ..PutRecords::default() })
}

/// What the model of `vector` makes of a picture, which is a number here.
fn embed(vector: u32, picture: u64) -> Vec<f32> {
    unit(&mut StdRng::seed_from_u64(picture * 8 + u64::from(vector)))
}

fn picture(id: &str, picture: u64, vectors: &[u32]) -> PutRecord {
    let bytes = Bytes::from(picture.to_le_bytes().to_vec());
    PutRecord {
        id: id.to_owned(),
        embeddings: vectors.iter().map(|vector| (*vector, to_bytes(&embed(*vector, picture)))).collect(),
        attributes: [("odd".to_owned(), omma_proto::attributes::float((picture % 2) as f64))].into(),
        content_digest: bytes.clone(),
        thumbnail: bytes,
        ..PutRecord::default()
    }
}

/// What a job makes of up to `most` images that lack vector 2.
fn computed(state: &ImageState, most: usize) -> Vec<PutRecord> {
    let compute = |FillInput { id, key, bytes: jpeg, .. }| {
        let embeddings = [(2, to_bytes(&embed(2, u64::from_le_bytes(jpeg[..].try_into().unwrap()))))].into();
        PutRecord { id, embeddings, amends: true, computed_from: key, ..PutRecord::default() }
    };
    let all: SlotSet = (0..SLOTS).collect();
    state.lacking(UID, 2, &all, 0, most).unwrap().inputs.into_iter().map(compute).collect()
}

pub(super) fn find(
    state: &ImageState,
    vectors: &[VectorTerm],
    k: usize,
    filter: Option<&str>,
) -> Result<Vec<GroupHit>, StateError> {
    let filter = filter.map(|text| omma_common::filter::parse(text).unwrap());
    state.search_in(
        UID,
        &ImageQuery { vectors, k, accuracy: 1.0, filter: filter.as_ref(), slots: None, attributes: false },
    )
}

fn image(state: &ImageState, id: &str) -> omma_proto::v1::Image {
    let names = [2, 3].map(|id| NamedVector { id, name: id.to_string(), ..NamedVector::default() });
    state.get(UID, id, ImageFields { names: &names, ..WITH_EMBEDDING }).unwrap().unwrap()
}

/// Each image must be found by the `vectors` of its current picture, also through a filter, and nothing else must be there.
fn check(state: &ImageState, pictures: &BTreeMap<String, u64>, vectors: &[u32]) {
    for &vector in vectors {
        assert_eq!(state.collection(UID).unwrap().vectors[&vector].image_count, pictures.len() as u64);
        let all = find(state, &VectorTerm::alone(vector, &embed(0, 0)), 2 * pictures.len(), None).unwrap();
        assert_eq!(all.len(), pictures.len());
        for (id, &picture) in pictures.iter().step_by(pictures.len().div_ceil(40)) {
            let found =
                |filter| find(state, &VectorTerm::alone(vector, &embed(vector, picture)), 1, filter).unwrap().remove(0);
            let [own, other] = [picture, picture + 1].map(|n| format!("odd = {}", n % 2));
            assert!([found(None), found(Some(&own))].iter().all(|hit| hit.id == *id && hit.score > 0.9999), "{id}");
            assert_ne!(found(Some(&other)).id, *id);
        }
    }
}

#[test]
fn a_vector_is_filled_while_pictures_change_and_outlasts_restarts_snapshots_and_a_drop() {
    const IMAGES: u64 = 2_200;
    let (dir, mut rng, mut index) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(seed()), 0..);
    let mut run = |state: &ImageState, command| apply(state, index.next().unwrap() + 1, command);
    let mut pictures: BTreeMap<_, _> = (0..IMAGES).map(|n| (format!("i{n}"), n)).collect();
    let mut state = open(&dir);
    run(&state, put_in(1, &[1], pictures.iter().map(|(id, n)| picture(id, *n, &[1])).collect()));
    run(&state, put_in(2, &[1, 2], Vec::new()));
    for round in 1..=24 {
        let stale = computed(&state, 150);
        let changed = stale.iter().take(5).map(|record| record.id.clone());
        let changed: Vec<_> = changed.chain((0..10).map(|_| format!("i{}", rng.random_range(0..IMAGES)))).collect();
        for (n, id) in (1..).zip(changed) {
            let (new, vectors) = (round * 10_000 + n, if rng.random_bool(0.5) { &[1, 2][..] } else { &[1] });
            if rng.random_bool(0.3) {
                pictures.remove(&id);
                run(&state, Command::Delete(DeleteRecords { ids: vec![id], ..Default::default() }));
            } else {
                run(&state, put_in(2, &[1, 2], vec![picture(&id, new, vectors)]));
                pictures.insert(id, new);
            }
        }
        run(&state, put_in(2, &[1, 2], stale));
        if round % 8 == 0 {
            until("there is a checkpoint", || {
                state.stats().unindexed == 0 && state.stats().checkpoint_age.is_some() || round > 8
            });
            state.flush().unwrap();
            drop(state);
            state = open(&dir);
        }
    }
    run(&state, put_in(2, &[1, 2], computed(&state, 4_000)));
    check(&state, &pictures, &[1, 2]);

    let other = tempfile::tempdir().unwrap();
    let (follower, (raft, chunks)) = (open(&other), state.snapshot().unwrap());
    follower.install(raft, chunks).unwrap();
    assert_eq!(follower.stats().collections, state.stats().collections);
    check(&follower, &pictures, &[1, 2]);

    run(&state, put_in(2, &[2], Vec::new()));
    assert!(matches!(find(&state, &VectorTerm::alone(1, &embed(1, 1)), 1, None), Err(StateError::VectorDropped)));
    until("its embeddings are gone", || state.data().table.prefix(&keys::vector_contents(UID, 1)[0]).next().is_none());
    state.flush().unwrap();
    drop(state);
    let (state, third) = (open(&dir), tempfile::tempdir().unwrap());
    check(&state, &pictures, &[2]);
    let (follower, (raft, chunks)) = (open(&third), state.snapshot().unwrap());
    follower.install(raft, chunks).unwrap();
    assert_eq!(follower.stats().digest, state.stats().digest, "the digest has lost what the vector had added");
}

#[test]
fn an_added_embedding_leaves_the_record_alone_unless_its_slot_is_leaving() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    let key = |id| crate::images::persist::records::key_of(&state.data().table, UID, id).unwrap().unwrap() >> 12;
    apply(&state, 1, put_in(2, &[1, 2], vec![picture("a", 1, &[1]), picture("b", 2, &[1])]));
    let (before, etag) = (state.stats().digest, image(&state, "a").etag);
    apply(&state, 2, put_in(2, &[1, 2], computed(&state, 1)));
    assert_eq!((key("a"), image(&state, "a").etag), (1, etag));
    assert_ne!(state.stats().digest, before);
    let slots = vec![SlotRange { first: 0, last: 4095 }];
    apply(
        &state,
        3,
        Command::StepSlots(StepSlots { move_id: 1, action: SlotAction::Leave.into(), slots, ..Default::default() }),
    );
    let first_pass = state.export(1, Default::default()).unwrap().batch.unwrap();
    apply(&state, 4, put_in(2, &[1, 2], computed(&state, 1)));
    let second_pass = state.export(1, first_pass.to.unwrap()).unwrap().batch.unwrap();
    assert_eq!(first_pass.records.iter().map(|record| record.embeddings.len()).collect::<Vec<_>>(), [2, 1]);
    assert_eq!(second_pass.records[0].embeddings, picture("b", 2, &[1, 2]).embeddings);
    assert_eq!((key("b"), &second_pass.records[0].thumbnail), (4, &picture("b", 2, &[]).thumbnail));
}

#[test]
fn sets_of_vectors_may_be_late_but_puts_may_not() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    apply(&state, 1, put_in(2, &[2], vec![picture("a", 1, &[2])]));
    assert_eq!(apply(&state, 2, put_in(1, &[1], vec![picture("b", 2, &[1])])).refusal(), ImageRefusal::StaleVectors);
    apply(&state, 3, put_in(2, &[1, 2], vec![picture("c", 3, &[1, 2])]));
    let stored = state.collection(UID).unwrap();
    assert_eq!((stored.image_count, stored.vectors.into_keys().collect::<Vec<_>>()), (2, vec![2]));
}

#[test]
fn a_picture_keeps_its_embeddings_until_it_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let (state, mut index) = (open(&dir), 1..);
    let mut effect =
        |record| apply(&state, index.next().unwrap(), put_in(3, &[1, 2, 3], vec![record])).effects().next().unwrap();
    let names = || image(&state, "a").embeddings.into_keys().collect::<Vec<_>>();
    let amend = |id, n| PutRecord { amends: true, ..picture(id, n, &[3]) };
    effect(PutRecord { thumbnail: Bytes::new(), ..picture("a", 1, &[1]) });
    assert!(image(&state, "a").needs_picture);
    assert_eq!((effect(picture("a", 1, &[1, 2])), image(&state, "a").needs_picture), (PutEffect::Unchanged, false));
    let etag = image(&state, "a").etag;
    assert_eq!([effect(amend("a", 5)), effect(amend("a", 5))], [PutEffect::Replaced, PutEffect::Unchanged]);
    assert_ne!(image(&state, "a").etag, etag);
    assert_eq!([effect(amend("a", 6)), effect(amend("absent", 6))], [PutEffect::Replaced, PutEffect::Unspecified]);
    assert_eq!(image(&state, "a").embeddings["3"].values, embed(3, 6));
    effect(PutRecord { attributes: BTreeMap::new(), ..picture("a", 1, &[1]) });
    assert_eq!(names(), ["2", "3"]);
    effect(PutRecord { reencoded: true, ..picture("a", 1, &[1]) });
    assert_eq!(names(), ["3"]);
    effect(picture("a", 2, &[1]));
    assert_eq!(names(), [""; 0]);

    // An image's first picture replaces the embeddings of models, and keeps those that were supplied.
    effect(PutRecord { content_digest: Bytes::new(), thumbnail: Bytes::new(), ..picture("a", 3, &[2, 3]) });
    effect(picture("a", 4, &[1]));
    assert_eq!((names(), &image(&state, "a").embeddings["3"].values), (vec!["3".to_owned()], &embed(3, 3)));
}

#[test]
fn several_vectors_rank_by_the_weighted_sum_of_their_scores() {
    let dir = tempfile::tempdir().unwrap();
    let state = open(&dir);
    apply(&state, 1, put_in(2, &[1, 2], (0..60).map(|n| picture(&format!("i{n}"), n, &[1])).collect()));
    apply(&state, 2, put_in(2, &[1, 2], computed(&state, 50)));
    let terms = [(1, 0.25), (2, 0.75)].map(|(id, weight)| VectorTerm {
        id,
        embedding: embed(id, 99),
        weight,
        missing_score: 0.3,
        regions: None,
    });
    let score = |n| {
        let of =
            |t: &VectorTerm| if t.id == 2 && n >= 50 { t.missing_score } else { dot(&t.embedding, &embed(t.id, n)) };
        (format!("i{n}"), terms.iter().map(|term| term.weight * of(term)).sum::<f32>())
    };
    let mut expected: Vec<_> = (0..60).map(score).collect();
    expected.sort_by(|a, b| b.1.total_cmp(&a.1));
    let found: Vec<_> = find(&state, &terms, 20, None).unwrap().into_iter().map(|hit| (hit.id, hit.score)).collect();
    assert_eq!(found, expected[..20]);
}
