//! Searches by several retrievers agree with brute force, whatever the state has gone through.

use std::collections::BTreeMap;

use omma_common::boxes;
use omma_common::embeddings::Embeddings;
use omma_common::plan::{self, fusion};
use omma_common::vector::to_bytes;
use omma_common::words::{self, score};
use omma_index::dot;
use omma_proto::internal::v1::{Bonus, Fusion, GroupHit, GroupQuery, Retriever, Signal, UpsertRecord, Word, Words};
use omma_proto::v1::BoundingBox;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::group::state_machine::StateMachine;
use crate::images::ImageState;
use crate::images::tests::support::{
    FIRST, PARTS, SECOND, delete, embedded, embedding_value, put_in, schema, with_attributes, with_value,
};
use crate::images::tests::{DIMENSION, apply, open, seed, unit, until};

const IMAGES: u64 = 400;
const UNRELATED: f32 = 0.5;

/// The embeddings of a picture, which is a number here. Every fifth has views, and each has 1 to 12 regions that are alike.
fn embeddings(picture: u64) -> [Embeddings; 2] {
    let rng = &mut StdRng::seed_from_u64(picture);
    let mut whole = Embeddings::from(unit(rng));
    let mut parts = Embeddings::default();
    let theme = unit(rng);
    let mut part = |into: &mut Embeddings, n: u64| {
        let mut near: Vec<_> = unit(rng)
            .iter()
            .zip(&theme)
            .map(|(own, common)| own + 2.0 * common)
            .collect();
        omma_common::vector::normalise(&mut near, DIMENSION).unwrap();
        into.parts.push((
            BoundingBox {
                width: 1.0 / (n + 2) as f32,
                ..boxes::WHOLE
            },
            near,
        ));
    };
    (0..if picture.is_multiple_of(5) { 3 } else { 0 }).for_each(|n| part(&mut whole, 20 + n));
    (0..=picture % 12).for_each(|n| part(&mut parts, n));
    [whole, parts]
}

fn record(id: &str, picture: u64) -> UpsertRecord {
    let values = [FIRST, PARTS]
        .into_iter()
        .zip(embeddings(picture).map(|all| all.to_value()))
        .collect();
    let record = UpsertRecord {
        id: id.to_owned(),
        values,
        ..UpsertRecord::default()
    };
    with_attributes(
        record,
        [("odd".to_owned(), omma_proto::attributes::float((picture % 2) as f64))].into(),
    )
}

fn brute_force(pictures: &BTreeMap<String, u64>, query: &[f32], only_odd: bool) -> Vec<GroupHit> {
    let best = |(id, picture): (&String, &u64)| {
        let [whole, parts] = embeddings(*picture);
        let scores = |all: &Embeddings| Vec::from_iter(all.iter().map(|(place, one)| (dot(query, one), place)));
        let discounted = scores(&parts)
            .into_iter()
            .map(|(score, place)| (UNRELATED + 0.7 * (score - UNRELATED), place));
        let (score, place) = scores(&whole)
            .into_iter()
            .chain(discounted)
            .max_by(|a, b| a.0.total_cmp(&b.0))
            .unwrap();
        GroupHit {
            id: id.clone(),
            score,
            r#box: place,
            ..GroupHit::default()
        }
    };
    let mut hits: Vec<_> = pictures
        .iter()
        .filter(|(_, picture)| !only_odd || *picture % 2 == 1)
        .map(best)
        .collect();
    hits.sort_by(|a, b| b.score.total_cmp(&a.score));
    hits
}

fn fused(retrievers: [Retriever; 2], signals: Vec<Signal>, limit: usize) -> GroupQuery {
    let fusion = Some(Fusion {
        signals,
        ..Fusion::default()
    });
    GroupQuery {
        retrievers: retrievers.into(),
        fusion,
        limit: limit as u32,
        ..GroupQuery::default()
    }
}

/// The graph may miss a few; but k hits are k images, and each has the score and the box of its best part.
fn check(state: &ImageState, pictures: &BTreeMap<String, u64>, rng: &mut StdRng) {
    let mut wanted = 0;
    let mut missed = 0;
    for (k, filter) in [1, 10, 150, 1000]
        .into_iter()
        .flat_map(|k| [(k, None), (k, Some("odd = 1"))])
    {
        let embedding = unit(rng);
        let signal = Signal {
            weight: 1.0,
            baseline: UNRELATED,
            inputs: vec![fusion::whole(0), fusion::of_regions(1)],
        };
        let query = fused(
            [FIRST, PARTS].map(|field| plan::knn(field, to_bytes(&embedding))),
            vec![signal],
            k,
        );
        let all = brute_force(pictures, &embedding, filter.is_some());
        let found = state.find(query, filter).unwrap().into_iter().map(|hit| GroupHit {
            scores: Default::default(),
            ..hit
        });
        let found = Vec::from_iter(found);
        let best = &all[..k.min(all.len())];
        assert!(
            found.len() == best.len() && found.windows(2).all(|pair| pair[0].id != pair[1].id),
            "{k} {filter:?}"
        );
        (wanted, missed) = (
            wanted + best.len(),
            missed + best.iter().filter(|hit| !found.contains(hit)).count(),
        );
    }
    assert!(missed * 100 <= wanted, "{missed} of {wanted}");
}

#[test]
fn the_best_part_counts_and_an_image_is_a_hit_once() {
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(seed());
    let mut pictures: BTreeMap<_, _> = (0..IMAGES).map(|n| (format!("i{n}"), n)).collect();
    let mut state = open(&dir);
    apply(
        &state,
        1,
        put_in(
            schema(PARTS, &[FIRST, PARTS]),
            pictures.iter().map(|(id, n)| record(id, *n)).collect(),
        ),
    );
    check(&state, &pictures, rng);
    for round in 1..=3 {
        until("there is a checkpoint", || {
            state.stats().unindexed == 0 && (round > 1 || state.stats().checkpoint_age.is_some())
        });
        let mut some = || {
            (0..60)
                .map(|_| format!("i{}", rng.random_range(0..IMAGES)))
                .collect::<Vec<_>>()
        };
        let replaced = some().into_iter().zip(round * 1000..).collect::<BTreeMap<_, _>>();
        let ids = some();
        apply(
            &state,
            2 * round,
            put_in(
                schema(PARTS, &[FIRST, PARTS]),
                replaced.iter().map(|(id, n)| record(id, *n)).collect(),
            ),
        );
        pictures.extend(replaced);
        pictures.retain(|id, _| !ids.contains(id));
        apply(&state, 2 * round + 1, delete(ids));
        check(&state, &pictures, rng);
        state.flush().unwrap();
        drop(state);
        state = open(&dir);
        check(&state, &pictures, rng);
    }
    let other = tempfile::tempdir().unwrap();
    let follower = open(&other);
    let (raft, chunks) = state.snapshot().unwrap();
    follower.install(raft, chunks).unwrap();
    assert_eq!(follower.stats().collections, state.stats().collections);
    check(&follower, &pictures, rng);
    let (id, picture) = pictures.iter().find(|(_, picture)| *picture % 5 == 0).unwrap();
    let returned = state.embedding_of(id).unwrap();
    assert_eq!(
        returned,
        embeddings(*picture)[0].whole,
        "only that of the whole image is returned"
    );
}

#[test]
fn several_fields_rank_by_the_weighted_sum_of_their_scores() {
    const MISSING: f32 = 0.3;
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(seed());
    let state = open(&dir);
    let [first, second] = [unit(rng), unit(rng)];
    // Every sixth image lacks the second field.
    let images = Vec::from_iter((0..60).map(|n| (format!("i{n}"), unit(rng), (n % 6 > 0).then(|| unit(rng)))));
    let record = |(id, own, other): &(String, Vec<f32>, Option<Vec<f32>>)| {
        with_value(
            embedded(id, own),
            SECOND,
            other.as_deref().map(embedding_value).unwrap_or_default(),
        )
    };
    apply(
        &state,
        1,
        put_in(schema(SECOND, &[FIRST, SECOND]), images.iter().map(record).collect()),
    );
    let score = |(id, own, other): &(String, Vec<f32>, Option<Vec<f32>>)| {
        (
            id.clone(),
            0.25 * dot(&first, own) + 0.75 * other.as_ref().map_or(MISSING, |other| dot(&second, other)),
        )
    };
    let mut expected = Vec::from_iter(images.iter().map(score));
    expected.sort_by(|a, b| b.1.total_cmp(&a.1));
    let signal = |(at, weight)| Signal {
        weight,
        baseline: MISSING,
        inputs: vec![fusion::whole(at)],
    };
    let retrievers = [plan::knn(FIRST, to_bytes(&first)), plan::knn(SECOND, to_bytes(&second))];
    let hits = state
        .find(fused(retrievers, [(0, 0.25), (1, 0.75)].map(signal).into(), 20), None)
        .unwrap();
    assert_eq!(
        Vec::from_iter(hits.into_iter().map(|hit| (hit.id, hit.score))),
        expected[..20]
    );
}

#[test]
fn words_add_to_the_score_whatever_their_weight_and_however_many_images_have_them() {
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(seed());
    let names = ["red kettle", "kettle", "red kettles", "kettel", "lamp", "lamp", "lamp"];
    let images = Vec::from_iter((0..60).map(|n| (format!("{} {n}", names[rng.random_range(0..7)]), unit(rng))));
    let state = open(&dir);
    apply(
        &state,
        1,
        put_in(
            schema(FIRST, &[FIRST]),
            images.iter().map(|(id, own)| embedded(id, own)).collect(),
        ),
    );
    let asked = words::asked("red kettle").into_iter().map(|text| Word {
        text,
        ..Word::default()
    });
    let asked = Words {
        words: asked.collect(),
        attributes: vec![words::ID.to_owned()],
    };
    for (k, weight) in [1, 3, 10, 99]
        .into_iter()
        .flat_map(|k| [0.01, 0.1, 0.5, 3.0].map(|weight| (k, weight)))
    {
        let embedding = unit(rng);
        let signal = Signal {
            weight: 1.0,
            baseline: 0.0,
            inputs: vec![fusion::whole(0)],
        };
        let mut query = fused(
            [plan::knn(FIRST, to_bytes(&embedding)), plan::words(asked.clone())],
            vec![signal],
            k,
        );
        let all = query.fusion.get_or_insert_default();
        all.bonus = Some(Bonus { retriever: 1, weight });
        let score = |(id, own): &(String, Vec<f32>)| {
            let seen = dot(&embedding, own);
            let matched = score::of_image(&asked, id, &BTreeMap::new());
            (
                id.clone(),
                matched.map_or(seen, |(matched, _)| fusion::with_bonus(all, seen, matched)),
            )
        };
        let mut expected = Vec::from_iter(images.iter().map(score));
        expected.sort_by(|a, b| b.1.total_cmp(&a.1).then(a.0.cmp(&b.0)));
        expected.truncate(k);
        let hits = state
            .find(query, None)
            .unwrap()
            .into_iter()
            .map(|hit| (hit.id, hit.score));
        assert_eq!(Vec::from_iter(hits), expected, "{k} {weight}");
    }
}
