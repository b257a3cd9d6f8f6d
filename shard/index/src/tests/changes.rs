//! What is inserted is found, and what is removed is not, through links, rebuilds, changeovers and checkpoints. `stress.rs` tests all of
//! that at once.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::data::{clustered, overlapping};
use super::*;

const DIMENSION: usize = 16;

fn vectors(count: usize) -> Vec<Vec<f32>> {
    clustered(&mut SmallRng::seed_from_u64(21), count, DIMENSION, 10)
}

#[test]
fn vectors_are_found_before_and_after_they_are_linked_until_they_are_removed() {
    let vectors = vectors(500);
    let all = Indexed::empty(&vectors, IndexConfig::new(DIMENSION));
    (0..500).for_each(|i| all.insert(i));
    for linked in [0, 200, 400, 500] {
        [linked / 2, 499 - linked / 10, 1 << 30]
            .into_iter()
            .for_each(|i| all.index.remove(key(i)));
        assert_eq!((all.index.stats().graph, all.index.unindexed()), (linked, 500 - linked));
        assert!(
            (0..500).all(|i| all.finds(i) != all.index.is_removed(key(i))),
            "{linked}"
        );
        all.index.link(200).unwrap();
    }
    assert_eq!(
        (all.index.stats().removed, all.search(&vectors[0], 10_000).len()),
        (8, 492)
    );
    assert!(all.search(&vectors[0], 0).is_empty());
}

#[test]
fn a_rebuild_drops_removed_vectors_and_misses_no_change() {
    let vectors = vectors(500);
    let all = Indexed::of(&vectors[..400], IndexConfig::new(DIMENSION));
    let all = Indexed {
        vectors: &vectors,
        ..all
    };
    (0..99).for_each(|i| all.index.remove(key(i)));
    assert_eq!(all.index.rebuild_bytes(), None);
    all.index.remove(key(99));
    assert!(!all.rebuild(|| false) && all.index.rebuild_bytes().is_some());
    let mut calls = 0;
    assert!(all.rebuild(|| {
        all.insert(400 + calls);
        all.index.remove(key(100 + calls));
        calls += 1;
        true
    }));
    let stats = all.index.stats();
    assert!(calls > 1 && all.index.rebuild_bytes().is_none() && stats.graph + stats.unindexed - stats.removed == 300);
    assert!((0..400 + calls).all(|i| all.finds(i) == (i >= 100 + calls)));
}

#[test]
fn segments_are_merged_and_dropped_while_the_oldest_keys_expire() {
    const KEPT: usize = 2_000;
    let vectors = overlapping(&mut SmallRng::seed_from_u64(50), 10_000, 24, 30);
    let mut all = Indexed::empty(
        &vectors,
        IndexConfig {
            segment_rows: 500,
            ..IndexConfig::new(24)
        },
    );
    // A few never expire, so that no segment becomes empty by itself.
    let lives = |i: usize, newest: usize| i.is_multiple_of(100) || i + KEPT > newest;
    for newest in 0..vectors.len() {
        all.insert(newest);
        if newest % 450 == 449 {
            all.index.link(400).unwrap();
            all = all.restored();
            (0..=newest)
                .filter(|i| !lives(*i, newest))
                .for_each(|i| all.index.remove(key(i)));
            while all.index.rebuild_bytes().is_some() {
                all.rebuild(|| true);
            }
            assert!(
                (0..=newest).step_by(25).all(|i| all.finds(i) == lives(i, newest)),
                "at {newest}"
            );
            let stats = all.index.stats();
            assert!(
                stats.segments <= 8 && stats.graph + stats.unindexed < KEPT + 400,
                "{stats:?}"
            );
        }
    }
}

#[test]
fn nothing_is_lost_or_linked_again_by_the_change_to_codes_and_back() {
    let vectors = overlapping(&mut SmallRng::seed_from_u64(49), 6_000, 200, 30);
    let config = IndexConfig {
        codes_above_bytes: 1_900 * 272,
        segment_rows: 1_500,
        ..IndexConfig::new(200)
    };
    let all = Indexed::empty(&vectors, config);
    let lives = |i: usize| i % 500 != 249;
    for i in 0..vectors.len() {
        all.insert(i);
        if i % 500 == 499 {
            all.index.remove(key(i - 250));
            assert_eq!((all.index.has_codes(), all.index.unindexed()), (i >= 1_900, 500));
            all.index.link(500).unwrap();
            assert!((0..=i).step_by(83).all(|i| all.finds(i) == lives(i)), "at {i}");
        }
    }
    all.settle();
    assert!(all.index.memory_bytes() < 300 * vectors.len() && (0..6_000).all(|i| all.finds(i) == lives(i)));
    // The store has lost a key that is about to be removed.
    let stored = |own| {
        if own == key(7) {
            Ok(Vec::new())
        } else {
            all.stored()(own)
        }
    };
    assert!(all.index.lengthen(&stored, || all.index.link(10).is_ok()).unwrap() && !all.index.has_codes());
    assert!(all.index.unindexed() == 0 && (0..6_000).all(|i| all.finds(i) == lives(i)));
}

#[test]
fn writes_during_a_change_of_codec_leave_one_segment() {
    let vectors = vectors(500);
    let all = Indexed {
        vectors: &vectors,
        ..Indexed::of(&vectors[..400], of_codes(DIMENSION))
    };
    let write = || {
        (400..500).for_each(|i| all.index.insert(key(i), &vectors[i]));
        [7, 450].into_iter().for_each(|i| all.index.remove(key(i)));
        true
    };
    assert!(all.index.has_codes() && all.index.lengthen(&all.stored(), write).unwrap());
    let crate::IndexStats {
        segments,
        unindexed,
        removed,
        ..
    } = all.index.stats();
    assert_eq!((segments, unindexed, removed), (1, 100, 2));
    assert!(all.index.link(100).is_ok() && (0..500).all(|i| all.finds(i) != [7, 450].contains(&i)));
}

#[test]
fn a_checkpoint_restores_graph_builder_and_measurement() {
    let mut vectors = vectors(600);
    (vectors[300], vectors[550]) = (vectors[9].clone(), vectors[9].clone());
    let all = Indexed {
        vectors: &vectors,
        ..Indexed::of(&vectors[..400], IndexConfig::new(DIMENSION))
    };
    assert!(all.tune(GOAL) && !all.tune(GOAL));
    (400..500).for_each(|i| all.insert(i));
    let (bytes, exported) = all.exported();
    let back = all.restored();
    assert_eq!(
        exported,
        Exported {
            watermark: key(499),
            count: 400
        }
    );
    assert!(back.index.stats() == all.index.stats() && back.index.recall() == all.index.recall());
    (500..600).for_each(|i| back.insert(i));
    back.settle();
    back.index.remove(key(9));
    assert!((10..600).all(|i| back.finds(i)), "copies outlive their original");
    let config = all.index.config();
    for cut in [0, 10, 25, 60, bytes.len() - 1] {
        assert!(matches!(
            LiveIndex::restore(config.clone(), &bytes[..cut]),
            Err(IndexError::Checkpoint(_))
        ));
    }
    let other = LiveIndex::restore(
        IndexConfig {
            quantization: Quantization::I8,
            ..config.clone()
        },
        &bytes[..],
    );
    assert!(matches!(other, Err(IndexError::Checkpoint(_))));
}

/// An index that loads in spite of damage can be searched and extended.
#[test]
fn damaged_checkpoints_are_refused_or_usable() {
    let vectors = vectors(200);
    let seed = rand::random();
    println!("seed {seed}");
    let rng = &mut SmallRng::seed_from_u64(seed);
    for codes_above_bytes in [0, usize::MAX] {
        let config = IndexConfig {
            connectivity: 4,
            codes_above_bytes,
            ..IndexConfig::new(DIMENSION)
        };
        let bytes = Indexed::of(&vectors, config.clone()).exported().0;
        let mut refused = 0;
        for _ in 0..600 {
            let mut bad = bytes.clone();
            let at = rng.random_range(0..bytes.len());
            bad[at..]
                .iter_mut()
                .take(rng.random_range(1..5))
                .for_each(|byte| *byte = rng.random());
            let Ok(index) = LiveIndex::restore(config.clone(), &bad[..]).inspect_err(|_| refused += 1) else {
                continue;
            };
            index
                .search(&vectors[0], &SearchOptions::new(10), |keys| {
                    Ok::<_, IndexError>(vec![None; keys.len()])
                })
                .unwrap();
            index.insert(u64::MAX, &vectors[0]);
            index.link(10).unwrap();
        }
        assert!(refused > 100, "only {refused} refused");
    }
}

#[test]
fn invalid_vectors_and_configurations_are_refused() {
    let vectors = vectors(10);
    let good = IndexConfig::new(DIMENSION);
    let Indexed { index, .. } = Indexed::of(&vectors, good.clone());
    index.insert(1 << 40, [f32::NAN; DIMENSION]);
    index.insert(1 << 40, [1.0; 3]);
    assert_eq!(index.stats().watermark, key(9));
    let search = |query: &[f32]| index.search(query, &SearchOptions::new(1), |_| Ok(Vec::new()));
    assert_eq!(
        search(&[1.0; 3]),
        Err(IndexError::Dimension {
            expected: DIMENSION,
            actual: 3
        })
    );
    assert_eq!(search(&[f32::NAN; DIMENSION]), Err(IndexError::NotFinite));
    for bad in [
        IndexConfig {
            dimension: 0,
            ..good.clone()
        },
        IndexConfig {
            connectivity: 1,
            ..good
        },
    ] {
        assert!(matches!(LiveIndex::new(bad), Err(IndexError::Config(_))));
    }
}

#[test]
fn a_key_with_several_vectors_is_found_once_even_if_a_checkpoint_ends_amid_them() {
    let vectors = vectors(600);
    for config in [IndexConfig::new(DIMENSION), of_codes(DIMENSION)] {
        let before = Indexed {
            per_key: 20,
            ..Indexed::empty(&vectors, config)
        };
        (0..7).for_each(|i| before.insert(i));
        before.index.insert(key(7), &vectors[140]);
        let all = before.restored();
        (7..30).for_each(|i| all.insert(i));
        all.settle();
        (0..10).for_each(|i| all.index.remove(key(3 * i)));
        for rows in [600, 400] {
            assert_eq!(all.index.stats().graph, rows);
            for (i, vector) in vectors.iter().enumerate() {
                assert_eq!(BTreeSet::from_iter(all.search(vector, 20)).len(), 20);
                assert_eq!(all.finds(i), !(i / 20).is_multiple_of(3), "{rows}");
            }
            assert!(all.rebuild(|| true));
        }
    }
}
