//! Compares searches with several retrievers against brute force, after updates, restarts and snapshot transfers.

mod ranking;

use std::collections::BTreeMap;

use omma_cluster::embeddings::Embeddings;
use omma_cluster::plan::{self, fusion};
use omma_common::boxes;
use omma_common::vector::to_bytes;
use omma_index::dot;
use omma_proto::v1::BoundingBox;
use omma_proto_internal::v1::{Fusion, GroupHit, GroupQuery, Retriever, Signal, UpsertRecord};
use omma_raft::state_machine::StateMachine;
use omma_test_support::until;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::images::ImageState;
use crate::images::tests::support::{
    FIRST, PARTS, SECOND, delete, embedded, embedding_value, schema, upsert_in, with_attributes, with_value,
};
use crate::images::tests::{DIMENSION, apply, open, seed, unit};

const IMAGE_COUNT: u64 = 400;
const UNRELATED_SCORE: f32 = 0.5;

/// Generates the whole-image and region embeddings for a seed. Every fifth image has views, and each image has 1 to 12
/// regions that are similar to each other.
fn embeddings(seed: u64) -> [Embeddings; 2] {
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut whole = Embeddings::from(unit(rng));
    let mut parts = Embeddings::default();
    let center = unit(rng);
    let mut add_part = |target: &mut Embeddings, n: u64| {
        let mut embedding: Vec<_> = unit(rng)
            .iter()
            .zip(&center)
            .map(|(noise, common)| noise + 2.0 * common)
            .collect();
        omma_common::vector::normalize(&mut embedding, DIMENSION).unwrap();
        target.parts.push((
            BoundingBox {
                width: 1.0 / (n + 2) as f32,
                ..boxes::WHOLE_IMAGE
            },
            embedding,
        ));
    };

    if seed.is_multiple_of(5) {
        for n in 0..3 {
            add_part(&mut whole, 20 + n);
        }
    }
    for n in 0..=seed % 12 {
        add_part(&mut parts, n);
    }
    [whole, parts]
}

fn record(id: &str, seed: u64) -> UpsertRecord {
    let values = [FIRST, PARTS]
        .into_iter()
        .zip(embeddings(seed).map(|embeddings| embeddings.to_value()))
        .collect();
    let record = UpsertRecord {
        id: id.to_owned(),
        values,
        ..UpsertRecord::default()
    };
    with_attributes(
        record,
        [("odd".to_owned(), omma_proto::attributes::float((seed % 2) as f64))].into(),
    )
}

fn brute_force(seeds_by_id: &BTreeMap<String, u64>, query: &[f32], only_odd: bool) -> Vec<GroupHit> {
    let best = |(id, seed): (&String, &u64)| {
        let [whole, parts] = embeddings(*seed);
        let scores = |embeddings: &Embeddings| {
            embeddings
                .iter()
                .map(|(bounding_box, vector)| (dot(query, vector), bounding_box))
                .collect::<Vec<_>>()
        };
        let discounted = scores(&parts)
            .into_iter()
            .map(|(score, bounding_box)| (UNRELATED_SCORE + 0.7 * (score - UNRELATED_SCORE), bounding_box));
        let (score, bounding_box) = scores(&whole)
            .into_iter()
            .chain(discounted)
            .max_by(|a, b| a.0.total_cmp(&b.0))
            .unwrap();
        GroupHit {
            id: id.clone(),
            score,
            r#box: bounding_box,
            ..GroupHit::default()
        }
    };
    let mut hits: Vec<_> = seeds_by_id
        .iter()
        .filter(|(_, seed)| !only_odd || *seed % 2 == 1)
        .map(best)
        .collect();
    hits.sort_by(|a, b| b.score.total_cmp(&a.score));
    hits
}

fn fused_query(retrievers: [Retriever; 2], signals: Vec<Signal>, limit: usize) -> GroupQuery {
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

/// Checks that `k` hits are `k` distinct images, each with the score and the box of its best part. The approximate
/// search may miss 1% of them.
fn assert_matches_brute_force(state: &ImageState, seeds_by_id: &BTreeMap<String, u64>, rng: &mut StdRng) {
    let mut expected_count = 0;
    let mut missed_count = 0;
    for (k, filter) in [1, 10, 150, 1000]
        .into_iter()
        .flat_map(|k| [(k, None), (k, Some("odd = 1"))])
    {
        let embedding = unit(rng);
        let signal = Signal {
            weight: 1.0,
            baseline: UNRELATED_SCORE,
            inputs: vec![fusion::whole_image_input(0), fusion::region_input(1)],
        };
        let query = fused_query(
            [FIRST, PARTS].map(|field| plan::knn_retriever(field, to_bytes(&embedding))),
            vec![signal],
            k,
        );

        let exact_hits = brute_force(seeds_by_id, &embedding, filter.is_some());
        let hits = state.find(query, filter).unwrap().into_iter().map(|hit| GroupHit {
            scores: Default::default(),
            ..hit
        });
        let hits: Vec<_> = hits.collect();
        let best = &exact_hits[..k.min(exact_hits.len())];
        assert!(
            hits.len() == best.len() && hits.windows(2).all(|pair| pair[0].id != pair[1].id),
            "{k} {filter:?}"
        );
        expected_count += best.len();
        missed_count += best.iter().filter(|hit| !hits.contains(hit)).count();
    }
    assert!(
        missed_count * 100 <= expected_count,
        "{missed_count} of {expected_count}"
    );
}

#[test]
fn an_image_is_returned_once_with_the_score_of_its_best_part() {
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(seed());
    let mut seeds_by_id: BTreeMap<_, _> = (0..IMAGE_COUNT).map(|n| (format!("i{n}"), n)).collect();
    let mut state = open(&dir);
    apply(
        &state,
        1,
        upsert_in(
            schema(PARTS, &[FIRST, PARTS]),
            seeds_by_id.iter().map(|(id, n)| record(id, *n)).collect(),
        ),
    );
    assert_matches_brute_force(&state, &seeds_by_id, rng);

    for round in 1..=3 {
        until("there is a checkpoint", || {
            state.stats().unindexed_count == 0 && (round > 1 || state.stats().checkpoint_age.is_some())
        });
        let mut random_ids = || {
            (0..60)
                .map(|_| format!("i{}", rng.random_range(0..IMAGE_COUNT)))
                .collect::<Vec<_>>()
        };
        let updates = random_ids().into_iter().zip(round * 1000..).collect::<BTreeMap<_, _>>();
        let ids = random_ids();
        apply(
            &state,
            2 * round,
            upsert_in(
                schema(PARTS, &[FIRST, PARTS]),
                updates.iter().map(|(id, n)| record(id, *n)).collect(),
            ),
        );
        seeds_by_id.extend(updates);
        seeds_by_id.retain(|id, _| !ids.contains(id));
        apply(&state, 2 * round + 1, delete(ids));
        assert_matches_brute_force(&state, &seeds_by_id, rng);

        state.flush().unwrap();
        drop(state);
        state = open(&dir);
        assert_matches_brute_force(&state, &seeds_by_id, rng);
    }

    let other = tempfile::tempdir().unwrap();
    let follower = open(&other);
    let (raft, chunks) = state.snapshot().unwrap();
    follower.install(raft, chunks).unwrap();
    assert_eq!(follower.stats().collections, state.stats().collections);
    assert_matches_brute_force(&follower, &seeds_by_id, rng);

    let (id, seed) = seeds_by_id.iter().find(|(_, seed)| *seed % 5 == 0).unwrap();
    let embedding = state.embedding_of(id).unwrap();
    assert_eq!(
        embedding,
        embeddings(*seed)[0].whole_image,
        "only the whole-image embedding is returned"
    );
}

#[test]
fn several_fields_rank_by_the_weighted_sum_of_their_scores() {
    const MISSING_SCORE: f32 = 0.3;
    let dir = tempfile::tempdir().unwrap();
    let rng = &mut StdRng::seed_from_u64(seed());
    let state = open(&dir);
    let first = unit(rng);
    let second = unit(rng);
    // Every sixth image lacks the second field.
    let images: Vec<_> = (0..60)
        .map(|n| (format!("i{n}"), unit(rng), (n % 6 > 0).then(|| unit(rng))))
        .collect();
    let record = |(id, vector, other): &(String, Vec<f32>, Option<Vec<f32>>)| {
        with_value(
            embedded(id, vector),
            SECOND,
            other.as_deref().map(embedding_value).unwrap_or_default(),
        )
    };
    apply(
        &state,
        1,
        upsert_in(schema(SECOND, &[FIRST, SECOND]), images.iter().map(record).collect()),
    );

    let score = |(id, vector, other): &(String, Vec<f32>, Option<Vec<f32>>)| {
        (
            id.clone(),
            0.25 * dot(&first, vector) + 0.75 * other.as_ref().map_or(MISSING_SCORE, |other| dot(&second, other)),
        )
    };
    let mut expected: Vec<_> = images.iter().map(score).collect();
    expected.sort_by(|a, b| b.1.total_cmp(&a.1));

    let signal = |(retriever, weight)| Signal {
        weight,
        baseline: MISSING_SCORE,
        inputs: vec![fusion::whole_image_input(retriever)],
    };
    let retrievers = [
        plan::knn_retriever(FIRST, to_bytes(&first)),
        plan::knn_retriever(SECOND, to_bytes(&second)),
    ];
    let hits = state
        .find(
            fused_query(retrievers, [(0, 0.25), (1, 0.75)].map(signal).into(), 20),
            None,
        )
        .unwrap();
    assert_eq!(
        hits.into_iter().map(|hit| (hit.id, hit.score)).collect::<Vec<_>>(),
        expected[..20]
    );
}
