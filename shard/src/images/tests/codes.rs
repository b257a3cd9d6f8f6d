//! Searches of codes read only their likely hits, and must still find nearly what an exact search finds.

use omma_common::vector::normalise;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::eight_bits::{WIDE_DIMENSION, near, put_in_eight_bits};
use super::*;

#[test]
fn pictures_and_words_find_their_nearest() {
    let (dir, rng) = (tempfile::tempdir().unwrap(), &mut StdRng::seed_from_u64(seed()));
    let random = |rng: &mut StdRng| Vec::from_iter((0..WIDE_DIMENSION).map(|_| rng.random_range(-1.0..1.0f32)));
    let centres: Vec<_> = (0..20).map(|_| random(rng)).collect();
    let items: Vec<_> = (0..4_000)
        .map(|i| (format!("i{i}"), near(rng, &centres, 1.0, |x, _| x)))
        .collect();
    // Without the graph, whose own misses other tests count.
    let config = ImagesConfig {
        codes_above_bytes: 0,
        exact_below: usize::MAX,
        ..ImagesConfig::default()
    };
    let state = ImageState::open(Store::open(dir.path(), 64 << 20).unwrap(), 1, &config).unwrap();
    (1..)
        .zip(items.chunks(1_000))
        .for_each(|(index, chunk)| put_in_eight_bits(&state, index, chunk));
    until("the index has codes", || {
        state
            .data()
            .collections
            .live(UID)
            .unwrap()
            .vector(FIRST)
            .unwrap()
            .index
            .has_codes()
    });
    // Words are far from all pictures, so that many of these score nearly the same.
    for (kind, is_picture) in [("pictures", true), ("words", false)] {
        let mut found = 0;
        for _ in 0..60 {
            let mut query = if is_picture {
                near(rng, &centres, 1.0, |x, _| x)
            } else {
                random(rng)
            };
            normalise(&mut query, WIDE_DIMENSION).unwrap();
            let mut exact: Vec<(f32, &String)> = items.iter().map(|(id, v)| (dot(&query, v), id)).collect();
            exact.sort_by(|a, b| b.0.total_cmp(&a.0));
            let hits = state.search(&query, 10).unwrap();
            found += hits
                .iter()
                .filter(|hit| exact[..10].iter().any(|(_, id)| **id == hit.id))
                .count();
        }
        assert!(found >= 570, "{kind}: {found} of 600");
    }
}

#[test]
fn an_image_among_thousands_of_nearly_equal_ones_is_found_by_its_embedding() {
    let (dir, rng) = (tempfile::tempdir().unwrap(), &mut StdRng::seed_from_u64(seed()));
    let random = |rng: &mut StdRng| Vec::from_iter((0..WIDE_DIMENSION).map(|_| rng.random_range(-1.0..1.0f32)));
    let (scene, others) = ([random(rng)], Vec::from_iter((0..200).map(|_| random(rng))));
    let config = ImagesConfig {
        codes_above_bytes: 0,
        ..ImagesConfig::default()
    };
    let state = ImageState::open(Store::open(dir.path(), 64 << 20).unwrap(), 1, &config).unwrap();
    let mut some = |first: usize, count: usize, of: &[Vec<f32>]| {
        Vec::from_iter((first..first + count).map(|i| (format!("i{i}"), near(rng, of, 0.03, |x, _| x))))
    };
    put_in_eight_bits(&state, 1, &some(0, 200, &others));
    until("the index has codes", || {
        state
            .data()
            .collections
            .live(UID)
            .unwrap()
            .vector(FIRST)
            .unwrap()
            .index
            .has_codes()
    });
    let mut frames = some(200, 4_000, &scene);
    // As a leader rounds them.
    frames
        .iter_mut()
        .flat_map(|(_, frame)| frame)
        .for_each(|x| *x = (*x * 32_767.0).round() / 32_767.0);
    (2..)
        .zip(frames.chunks(1_000))
        .for_each(|(index, chunk)| put_in_eight_bits(&state, index, chunk));
    for (id, embedding) in frames.iter().rev().step_by(200) {
        assert_eq!(state.search(embedding, 1).unwrap()[0].id, *id);
    }
}

#[test]
fn a_small_index_gets_its_embeddings_back_and_misses_no_write_meanwhile() {
    [500, 5_000].into_iter().for_each(get_embeddings_back);
}

fn get_embeddings_back(segment_rows: usize) {
    let (dir, rng) = (tempfile::tempdir().unwrap(), &mut StdRng::seed_from_u64(seed()));
    let centre = [Vec::from_iter(
        (0..WIDE_DIMENSION).map(|_| rng.random_range(-1.0..1.0f32)),
    )];
    let config = ImagesConfig {
        codes_above_bytes: 10_000 * WIDE_DIMENSION,
        segment_rows,
        exact_below: usize::MAX,
        ..ImagesConfig::default()
    };
    let state = ImageState::open(Store::open(dir.path(), 64 << 20).unwrap(), 1, &config).unwrap();
    let vector = || state.data().collections.live(UID).unwrap().vector(FIRST).unwrap();
    let mut items: Vec<_> = (0..1_500)
        .map(|i| (format!("i{i}"), near(rng, &centre, 1.0, |x, _| x)))
        .collect();
    put_in_eight_bits(&state, 1, &items);
    until("the index changes over, as if memory were short", || {
        vector().index.shorten_if_due(true)
    });
    let begun = Instant::now();
    for index in (2..).take_while(|_| vector().index.has_codes()) {
        assert!(begun.elapsed() < Duration::from_secs(120), "the index keeps its codes");
        let at = rng.random_range(0..items.len());
        items[at].1 = near(rng, &centre, 1.0, |x, _| x);
        put_in_eight_bits(&state, index, &items[at..=at]);
    }
    until("the index has no other images", || {
        let stats = vector().index.stats();
        stats.graph + stats.unindexed - stats.removed == items.len()
    });
    for (id, embedding) in &items {
        assert_eq!(state.search(embedding, 1).unwrap()[0].id, *id);
    }
}
