use omma_resize::{Algorithm, CropBox, FilterType, Resizer, jpeg, read_reduced};

use super::*;

const SIDE: u32 = 256;

fn square(bytes: &[u8]) -> Pixels<'_> {
    let side = (bytes.len() / 3).isqrt() as u32;
    Pixels {
        width: side,
        height: side,
        bytes,
    }
}

fn resized(bytes: &[u8], side: u32) -> Vec<u8> {
    let whole = f64::from(square(bytes).width);
    let part = CropBox {
        left: 0.0,
        top: 0.0,
        width: whole,
        height: whole,
    };
    Resizer::new()
        .resize(
            square(bytes),
            part,
            (side, side),
            Algorithm::Convolution(FilterType::Lanczos3),
        )
        .unwrap()
}

/// Noise of all sizes, as photos have it.
fn photo(mut seed: u32) -> Vec<u8> {
    let mut noise = |side: u32| {
        let mut next = |_| {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (seed >> 24) as u8
        };
        resized(&Vec::from_iter((0..3 * side * side).map(&mut next)), SIDE)
    };
    let layers = [4, 16, 32, 64, 128].map(&mut noise);
    (0..layers[0].len())
        .map(|at| (layers.iter().map(|layer| u32::from(layer[at])).sum::<u32>() / 5) as u8)
        .collect()
}

fn saved(bytes: &[u8], quality: u8) -> Vec<u8> {
    read_reduced(&jpeg(square(bytes), quality).unwrap(), 1).unwrap().1
}

/// Strokes on paper. Each number gives one of them another length.
fn page(number: usize) -> Vec<u8> {
    let is_ink =
        |x: usize, y: usize| x.is_multiple_of(9) && y % 24 < if (x, y / 24) == (90, 3) { 4 + 4 * number } else { 10 };
    (0..(SIDE * SIDE) as usize)
        .flat_map(|at| [if is_ink(at % 256, at / 256) { 20 } else { 245 }; 3])
        .collect()
}

#[test]
fn an_earlier_quality_shows_in_a_lossless_file_and_in_a_better_jpeg() {
    let (lossless, of_90) = ([1; 10], [3, 2, 2, 3, 2, 2, 3, 3, 3, 3]);
    assert_eq!((quality_of(&lossless), quality_of(&of_90)), (100, 90));
    for seed in 0..4 {
        let earlier = |bytes: &[u8], steps| Compression::of(square(bytes), steps).earlier_quality;
        let (fresh, old) = (photo(seed), saved(&photo(seed), 70));
        assert_eq!(
            [earlier(&fresh, &lossless), earlier(&saved(&fresh, 90), &of_90)],
            [None; 2]
        );
        assert!(Compression::of(square(&saved(&fresh, 90)), &of_90).ruled_out >= 75);
        for found in [earlier(&old, &lossless), earlier(&saved(&old, 90), &of_90)] {
            assert!(found.is_some_and(|quality| quality.abs_diff(70) <= 2), "{found:?}");
        }
    }
}

#[test]
fn an_enlargement_lacks_the_finest_detail() {
    let finest = |bytes: &[u8]| spectrum(square(bytes), [0, 0, SIDE, SIDE]).unwrap()[5];
    assert!(finest(&photo(1)) > finest(&resized(&resized(&photo(1), SIDE / 4), SIDE)) + 8);
    assert_eq!(spectrum(square(&photo(1)), [0, 0, 31, SIDE]), None);
}

#[test]
fn copies_agree_and_one_stroke_does_not() {
    assert!(is_page_of_text(square(&page(0))) && !is_page_of_text(square(&photo(0))));
    for quality in [95, 75, 40] {
        let differs = |one: &[u8], other: &[u8]| {
            first_difference(
                square(one),
                square(&saved(other, quality)),
                Tolerance::new(Some(quality), false),
            )
        };
        assert_eq!(
            [differs(&photo(2), &photo(2)), differs(&page(0), &page(0))],
            [None; 2],
            "{quality}"
        );
        assert!(
            differs(&page(0), &page(1)).is_some_and(|(x, y)| x.abs_diff(90) < 4 && y.abs_diff(78) < 4),
            "{quality}"
        );
    }
}

#[test]
fn a_warmer_picture_is_no_copy_and_a_detour_no_original() {
    let (original, of_90) = (photo(4), [3, 2, 2, 3, 2, 2, 3, 3, 3, 3]);
    let warmer = Vec::from_iter(
        original
            .iter()
            .enumerate()
            .map(|(at, level)| level + 4 * u8::from(at.is_multiple_of(3))),
    );
    assert!(
        first_difference(
            square(&original),
            square(&saved(&warmer, 75)),
            Tolerance::new(Some(75), false)
        )
        .is_some()
    );
    assert!((tint(&warmer)[0] - tint(&original)[0]).abs_diff(4 * 64) <= 1);
    let copy = saved(&original, 90);
    let detour = resized(&resized(&copy, SIDE / 3), SIDE);
    assert!(
        is_compressed_from(square(&copy), &of_90, square(&original))
            && !is_compressed_from(square(&copy), &of_90, square(&detour))
    );
}

#[test]
fn tiny_pictures_are_measured_too() {
    for side in [1, 2, 8, 9, 33] {
        let tiny = resized(&photo(3), side);
        assert_eq!(Compression::of(square(&tiny), &[0; 10]).earlier_quality, None);
        assert!(!is_page_of_text(square(&tiny)));
        assert_eq!(
            first_difference(square(&tiny), square(&tiny), Tolerance::new(None, false)),
            None
        );
    }
}
