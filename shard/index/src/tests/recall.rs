//! What searches must find, compared with exact search, on data of several kinds.

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::data::{clustered, far, frames, of_unit_length, overlapping};
use super::*;

/// Few links, so that even a small graph needs effort.
pub(super) fn sparse(config: IndexConfig) -> IndexConfig {
    IndexConfig {
        connectivity: 4,
        expansion_add: [24; 2],
        segment_rows: 4_000,
        ..config
    }
}

/// On four kinds of data.
fn check_goal(config: &IndexConfig, goal: Goal) {
    let rng = &mut SmallRng::seed_from_u64(12);
    let kinds = [
        clustered(rng, 6_400, 128, 40),
        overlapping(rng, 6_400, 128, 40),
        far(rng, 6_400, 128),
        frames(rng, 6_400, 128, 9, 0.3),
    ];
    for (kind, vectors) in kinds.iter().enumerate() {
        let (base, queries) = vectors.split_at(6_000);
        let all = Indexed::of(base, sparse(config.clone()));
        assert!(all.index.recall().is_none() && all.tune(goal));
        let recall = all.recall(queries, &SearchOptions::new(10));
        let reported = all.index.recall().unwrap();
        assert!(
            recall >= goal.recall - 0.012 && (recall - reported).abs() < 0.015,
            "{kind}: {recall}, {reported}"
        );
    }
}

#[test]
fn an_index_reaches_its_goal_and_knows_its_recall_on_any_data() {
    check_goal(&of_codes(128), GOAL);
}

#[test]
#[ignore = "slow: builds four graphs"]
fn an_index_without_quantization_reaches_its_goal_and_knows_its_recall() {
    check_goal(&IndexConfig::new(128), GOAL);
}

#[test]
#[ignore = "nightly: repeats the two tests above with a higher recall target"]
fn nightly_an_index_reaches_a_high_goal() {
    let high = Goal { recall: 0.99, ..GOAL };
    check_goal(&IndexConfig::new(128), high);
    check_goal(&of_codes(128), high);
}

#[test]
#[ignore = "slow: builds five graphs"]
fn easy_frames_and_copies_do_not_hide_the_misses_of_new_pictures() {
    let rng = &mut SmallRng::seed_from_u64(16);
    for (scenes, single) in [(100, 2_400), (150, 2_000), (200, 1_200), (1_400, 300), (3_000, 0)] {
        let vectors = [frames(rng, 6_000 - single, 64, scenes, 0.05), far(rng, single, 64)].concat();
        // With one thread, the graph is always the same.
        let all = Indexed::of(
            &vectors,
            IndexConfig {
                connectivity: 8,
                threads: 1,
                ..IndexConfig::new(64)
            },
        );
        assert!(all.tune(GOAL));
        let first = all.recall(&far(rng, 300, 64), &SearchOptions::new(10));
        all.tune(GOAL);
        let recall = all.recall(&far(rng, 300, 64), &SearchOptions::new(10));
        let reported = all.index.recall().unwrap();
        assert!(first >= 0.95 && recall >= 0.955, "{scenes}: {first}, {recall}");
        assert!(reported < recall + 0.015, "{scenes}: {recall}, {reported}");
    }
}

/// At this size that saves only a few percent, so other graphs may choose otherwise.
#[test]
fn only_walks_in_the_wrong_cluster_get_more_effort_and_only_if_each_segment_has_each_cluster() {
    let mut vectors = overlapping(&mut SmallRng::seed_from_u64(18), 16_300, 128, 130);
    let queries = vectors.split_off(16_000);
    let by_cluster = Vec::from_iter((0..130).flat_map(|cluster| vectors[cluster..].iter().step_by(130).cloned()));
    for (vectors, is_mixed) in [(&vectors, true), (&by_cluster, false)] {
        let all = Indexed::of(
            vectors,
            IndexConfig {
                threads: 1,
                connectivity: 20,
                ..sparse(IndexConfig::new(128))
            },
        );
        assert!(all.tune(GOAL));
        let efforts = all.restored().index.efforts();
        let recall = all.recall(&queries, &SearchOptions::new(10));
        assert!(
            (efforts.astray > 0.0) == is_mixed && recall >= 0.96,
            "{efforts:?}, {recall}"
        );
    }
}

#[test]
fn recall_does_not_fall_while_an_index_grows_between_two_measurements() {
    let mut vectors = far(&mut SmallRng::seed_from_u64(19), 8_400, 32);
    let queries = vectors.split_off(8_000);
    for (measured, connectivity) in [(4_100, 4), (3_000, 4), (100, 8)] {
        let config = IndexConfig {
            threads: 1,
            connectivity,
            ..sparse(IndexConfig::new(32))
        };
        let all = Indexed {
            vectors: &vectors,
            ..Indexed::of(&vectors[..measured], config)
        };
        assert!(all.tune(GOAL));
        (measured..8_000).for_each(|i| all.insert(i));
        all.settle();
        let recall = all.recall(&queries, &SearchOptions::new(10));
        assert!(
            recall >= GOAL.recall && all.index.recall().is_some() == (measured > 4_000),
            "{measured}: {recall}"
        );
    }
}

#[test]
fn what_is_removed_during_a_measurement_is_not_missed() {
    let vectors = far(&mut SmallRng::seed_from_u64(17), 3_000, 32);
    let all = Indexed::of(&vectors, sparse(IndexConfig::new(32)));
    let mut calls = 0..;
    let remove = || calls.next().inspect(|call| all.index.remove(key(*call))).is_some();
    assert!(all.index.tune(GOAL, true, &all.stored(), remove).unwrap());
    assert!(all.index.recall() > Some(GOAL.recall), "{:?}", all.index.recall());
}

/// In embeddings of some models one number is most of the length. Others have many numbers near zero and few large
/// ones.
#[test]
fn each_codec_copes_with_uneven_embeddings() {
    let changes: [fn(usize, f32) -> f32; 3] = [
        |i, x| if i == 3 { x + 0.7 } else { x },
        |_, x| x.powi(3),
        |_, x| x.max(0.0),
    ];
    for (kind, change) in changes.iter().enumerate() {
        let changed =
            |vector: Vec<f32>| of_unit_length(vector.into_iter().enumerate().map(|(i, x)| change(i, x)).collect());
        let vectors = Vec::from_iter(
            clustered(&mut SmallRng::seed_from_u64(14), 2_100, 256, 40)
                .into_iter()
                .map(changed),
        );
        let (base, queries) = vectors.split_at(2_000);
        for config in [
            IndexConfig {
                quantization: Quantization::I8,
                ..IndexConfig::new(256)
            },
            of_codes(256),
        ] {
            let recall = Indexed::of(base, config).recall(queries, &SearchOptions::new(10));
            assert!(recall >= 0.98, "{kind}: recall {recall}");
        }
    }
}

/// The estimates of the alike ones are far more certain than those of the others, which may still be nearer.
#[test]
fn thousands_of_alike_images_just_behind_the_hits_hide_none_and_an_exact_search_is_exact() {
    let rng = &mut SmallRng::seed_from_u64(22);
    let vectors = [frames(rng, 2_700, 128, 1, 0.2), far(rng, 300, 128)].concat();
    let towards = |query: Vec<f32>| {
        let by = 0.13 - dot(&query, &vectors[0]);
        of_unit_length(
            query
                .iter()
                .zip(&vectors[0])
                .map(|(own, alike)| own + by * alike)
                .collect(),
        )
    };
    let queries = Vec::from_iter(far(rng, 200, 128).into_iter().map(towards));
    let one_byte = IndexConfig {
        quantization: Quantization::I8,
        ..IndexConfig::new(128)
    };
    for config in [of_codes(128), one_byte, IndexConfig::new(128)] {
        let all = Indexed::of(
            &vectors,
            IndexConfig {
                exact_below: 5_000,
                ..config
            },
        );
        let recall = |accuracy| {
            all.recall(
                &queries,
                &SearchOptions {
                    accuracy,
                    ..SearchOptions::new(10)
                },
            )
        };
        let usual = recall(1.0);
        let exact = recall(SearchOptions::EXACT);
        assert!(usual >= 0.98 && exact == 1.0, "{usual}, {exact}");
    }
}

/// Their centers are means of decoded codes.
#[test]
fn later_and_rebuilt_segments_find_as_much_as_the_first() {
    let rng = &mut SmallRng::seed_from_u64(24);
    let scene = frames(rng, 820, 256, 1, 0.1);
    let others = far(rng, 800, 256);
    let vectors = Vec::from_iter(
        scene[20..]
            .iter()
            .zip(&others)
            .flat_map(|(a, b)| [a.clone(), b.clone()]),
    );
    let all = Indexed::of(
        &vectors,
        IndexConfig {
            exact_below: 5_000,
            segment_rows: 800,
            ..of_codes(256)
        },
    );
    for when in ["later", "rebuilt"] {
        let recall = |accuracy| {
            all.recall(
                &scene[..20],
                &SearchOptions {
                    accuracy,
                    ..SearchOptions::new(10)
                },
            )
        };
        assert!(
            recall(1.0) >= 0.97 && recall(SearchOptions::EXACT) == 1.0,
            "{when}: {}",
            recall(1.0)
        );
        (1..1_600).step_by(2).for_each(|i| all.index.remove(key(i)));
        assert!(all.rebuild(|| true));
    }
}

#[test]
#[ignore = "slow: builds a graph of 29,000 vectors"]
fn new_frames_of_a_dense_scene_count_in_the_reported_recall() {
    let rng = &mut SmallRng::seed_from_u64(23);
    let mut scene = frames(rng, 13_040, 32, 1, 0.01);
    let mut others = clustered(rng, 16_080, 32, 30);
    let queries = Vec::from_iter((0..120).filter_map(|i| if i % 3 == 0 { scene.pop() } else { others.pop() }));
    let vectors = [others, scene].concat();
    let all = Indexed::of(
        &vectors,
        IndexConfig {
            connectivity: 8,
            ..of_codes(32)
        },
    );
    assert!(all.tune(GOAL));
    queries.iter().for_each(|query| drop(all.search(query, 10)));
    assert!(all.tune(GOAL));
    let recall = all.recall(&queries, &SearchOptions::new(10));
    let reported = all.index.recall().unwrap();
    // Frames need so many reads that it tries only few queries.
    assert!(
        recall < 0.93 && (reported - recall).abs() < 0.05,
        "{recall}, {reported}"
    );
}

#[test]
fn each_image_is_found_by_its_embedding_among_many_clusters_frames_and_duplicates() {
    let rng = &mut SmallRng::seed_from_u64(52);
    let mut same = clustered(rng, 1_500, 200, 10);
    same.extend(vec![same[3].clone(); 700]);
    let kinds = [
        clustered(rng, 6_000, 200, 400),
        frames(rng, 2_000, 200, 4, 0.08),
        frames(rng, 1_200, 200, 8, 0.01),
        same,
    ];
    for (kind, vectors) in kinds.iter().enumerate() {
        for config in [IndexConfig::new(200), of_codes(200)] {
            let all = Indexed::of(
                vectors,
                IndexConfig {
                    connectivity: 8,
                    expansion_add: [48; 2],
                    ..config
                },
            );
            all.tune(GOAL);
            let missed = (0..vectors.len()).filter(|i| !all.finds(*i)).count();
            assert_eq!(missed, 0, "{kind}, with codes: {}", all.index.has_codes());
        }
    }
}

#[test]
fn thousands_of_duplicates_cost_only_the_reads_that_the_caller_allows() {
    let vectors = vec![far(&mut SmallRng::seed_from_u64(1), 1, 16).remove(0); 5_000];
    assert_eq!(Indexed::of(&vectors, of_codes(16)).search(&vectors[0], 3).len(), 5_000);
    let all = Indexed::of(&vectors, IndexConfig::new(16));
    let (found, reads) = all.search_with(
        &vectors[0],
        &SearchOptions {
            max_ties: 20,
            ..SearchOptions::new(10)
        },
    );
    assert!(
        found[0] == key(0) && reads < 50 && all.search(&vectors[0], 4_000).len() == 5_000,
        "{reads}"
    );
}

/// The allowed vectors are random ones, or the farthest from the query. Some are not linked yet.
#[test]
fn filtered_searches_have_high_recall() {
    let mut vectors = overlapping(&mut SmallRng::seed_from_u64(5), 8_020, 24, 40);
    let queries = vectors.split_off(8_000);
    let all = Indexed::of(
        &vectors[..6_000],
        IndexConfig {
            connectivity: 8,
            expansion_add: [48; 2],
            ..IndexConfig::new(24)
        },
    );
    assert!(all.tune(GOAL));
    let all = Indexed {
        vectors: &vectors,
        ..all
    };
    (6_000..8_000).for_each(|i| all.insert(i));
    for (share, is_far) in [0.9, 0.5, 0.2, 0.01, 0.001]
        .into_iter()
        .flat_map(|share| [(share, false), (share, true)])
    {
        let recall = |query: &Vec<f32>| {
            let mut order = Vec::from_iter(0..vectors.len());
            match is_far {
                true => order.sort_by(|a, b| dot(query, &vectors[*a]).total_cmp(&dot(query, &vectors[*b]))),
                false => order.sort_by_key(|i| i.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 20),
            }
            let allowed = Allowed(order[..(share * 8_000.0) as usize].iter().map(|i| key(*i)).collect());
            let options = SearchOptions {
                allowed: Some(&allowed),
                ..SearchOptions::new(10)
            };
            all.recall(std::slice::from_ref(query), &options)
        };
        let recall = queries.iter().map(recall).sum::<f32>() / queries.len() as f32;
        assert!(recall >= 0.96, "{share}, far: {is_far}: {recall}");
    }
}

#[test]
fn the_nearest_are_found_even_if_one_segment_has_all_of_them_or_many_nearer_ones_are_removed() {
    let mut vectors = overlapping(&mut SmallRng::seed_from_u64(49), 8_000, 24, 30);
    let query = [vectors[0].clone()];
    vectors.sort_by(|a, b| dot(a, &query[0]).total_cmp(&dot(b, &query[0])));
    let all = Indexed::of(
        &vectors,
        IndexConfig {
            segment_rows: 500,
            ..IndexConfig::new(24)
        },
    );
    assert_eq!(all.index.stats().segments, 14, "segments grow with the index");
    for removed in [0, 200, 2_500] {
        (8_000 - removed..8_000).for_each(|i| all.index.remove(key(i)));
        assert!(
            [10, 300]
                .iter()
                .all(|k| all.recall(&query, &SearchOptions::new(*k)) > 0.99),
            "after {removed}"
        );
    }
}
