use omma_resize::{Algorithm, CropBox, FilterType, Resizer, decode_jpeg_scaled, encode_jpeg};

use super::*;

const SIDE: u32 = 256;
const BILINEAR: Algorithm = Algorithm::Convolution(FilterType::Bilinear);
const LANCZOS: Algorithm = Algorithm::Convolution(FilterType::Lanczos3);

/// Views RGB bytes as a square image.
fn square(bytes: &[u8]) -> Pixels<'_> {
    let side = (bytes.len() / 3).isqrt() as u32;
    Pixels {
        width: side,
        height: side,
        bytes,
    }
}

fn resize(bytes: &[u8], side: u32, algorithm: Algorithm) -> Vec<u8> {
    let source = square(bytes);
    let whole = CropBox {
        left: 0.0,
        top: 0.0,
        width: source.width.into(),
        height: source.height.into(),
    };
    Resizer::new().resize(source, whole, (side, side), algorithm).unwrap()
}

/// Generates noise at all scales, like the detail of a photo.
fn photo(seed: u32) -> Vec<u8> {
    let mut state = seed;
    let mut random_byte = || {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (state >> 24) as u8
    };
    let layers = [4, 16, 32, 64, 128, SIDE].map(|side| {
        let noise: Vec<u8> = (0..3 * side * side).map(|_| random_byte()).collect();
        resize(&noise, SIDE, LANCZOS)
    });

    let mean = |index: usize| layers.iter().map(|layer| usize::from(layer[index])).sum::<usize>() / layers.len();
    (0..layers[0].len()).map(|index| mean(index) as u8).collect()
}

/// Encodes the image as a JPEG, and decodes it again.
fn compress(bytes: &[u8], quality: u8) -> Vec<u8> {
    decode_jpeg_scaled(&encode_jpeg(square(bytes), quality).unwrap(), 1)
        .unwrap()
        .rgb
}

/// Draws rows of strokes, each 10 pixels long, on paper. The stroke at (90, 72) has the given length instead.
fn page(stroke_length: u32) -> Vec<u8> {
    let mut bytes = Vec::new();
    for y in 0..SIDE {
        for x in 0..SIDE {
            let length = if (x, y / 24) == (90, 3) { stroke_length } else { 10 };
            let is_ink = x.is_multiple_of(9) && y % 24 < length;
            bytes.extend([if is_ink { 20 } else { 245 }; 3]);
        }
    }
    bytes
}

/// Compares `original` with a JPEG of `copy`.
fn difference(original: &[u8], copy: &[u8], quality: u8) -> Option<(u32, u32)> {
    first_difference(
        square(original),
        square(&compress(copy, quality)),
        Tolerance::for_quality(Some(quality)),
    )
}

#[test]
fn an_upscaled_image_lacks_fine_detail() {
    let fine_detail = |bytes: &[u8]| spectrum(square(bytes), [0, 0, SIDE, SIDE]).unwrap()[5];
    let original = photo(1);
    let upscaled = resize(&resize(&original, SIDE / 4, LANCZOS), SIDE, LANCZOS);

    assert!(fine_detail(&original) > fine_detail(&upscaled) + 8);
    assert_eq!(spectrum(square(&original), [0, 0, 31, SIDE]), None);
}

#[test]
fn upscaled_copies_are_recognized_whatever_their_filter_and_quality() {
    for original_quality in [15, 95] {
        let original = compress(&photo(1), original_quality);

        for algorithm in [Algorithm::Nearest, BILINEAR, LANCZOS] {
            for side in [320, 384, 512] {
                let lossless = resize(&original, side, algorithm);
                for (upscaled, quality) in [(compress(&lossless, 75), Some(75)), (lossless, None)] {
                    let result = may_be_upscaled(square(&upscaled), square(&original), quality, Some(original_quality));
                    assert_eq!(result, Ok(true), "{original_quality}, {algorithm:?}, {side}");
                }
            }
        }
    }
}

#[test]
fn sharpening_does_not_disguise_an_upscaled_copy() {
    for original_quality in [40, 90] {
        let original = compress(&photo(1), original_quality);

        for side in [333, 512] {
            let upscaled = resize(&original, side, LANCZOS);
            let blurred = resize(&resize(&upscaled, side / 2, BILINEAR), side, BILINEAR);

            for amount in [0.5, 2.0] {
                let sharpen = |(&level, &mean): (&u8, &u8)| {
                    let detail = f32::from(level) - f32::from(mean);
                    (f32::from(level) + amount * detail).round() as u8
                };
                let lossless: Vec<u8> = upscaled.iter().zip(&blurred).map(sharpen).collect();

                for (copy, quality) in [(compress(&lossless, 80), Some(80)), (lossless, None)] {
                    let result = may_be_upscaled(square(&copy), square(&original), quality, Some(original_quality));
                    assert_eq!(result, Ok(true), "{original_quality}, {side}, {amount}, {quality:?}");
                }
            }
        }
    }
}

#[test]
fn repeated_pixels_are_recognized_however_ties_were_rounded() {
    let original = compress(&photo(1), 30);
    let side = 3 * SIDE as usize / 2;

    for round_down in [0, 1] {
        let source_index = |index: usize| (2 * index + 1 - round_down) / 3;
        let mut upscaled = Vec::new();
        for y in 0..side {
            for x in 0..side {
                upscaled.extend(rgb(square(&original), source_index(x), source_index(y)));
            }
        }
        let upscaled = compress(&upscaled, 90);
        assert_eq!(
            may_be_upscaled(square(&upscaled), square(&original), Some(90), Some(30)),
            Ok(true),
            "{round_down}"
        );
    }
}

#[test]
fn an_original_is_not_mistaken_for_an_upscaled_copy() {
    let original = compress(&photo(1), 90);

    for side in [64, 128, 192] {
        let downscaled = compress(&resize(&original, side, LANCZOS), 90);
        assert_eq!(
            may_be_upscaled(square(&original), square(&downscaled), Some(90), Some(90)),
            Ok(false),
            "{side}"
        );
    }
}

#[test]
fn compression_is_tolerated_but_one_changed_stroke_is_not() {
    for quality in [95, 75, 40] {
        assert_eq!(difference(&photo(2), &photo(2), quality), None, "{quality}");
        assert_eq!(difference(&page(4), &page(4), quality), None, "{quality}");

        let (x, y) = difference(&page(4), &page(8), quality).unwrap();
        assert!(x.abs_diff(90) < 4 && y.abs_diff(78) < 4, "{quality}: {x}, {y}");
    }
}

#[test]
fn a_change_of_white_balance_is_detected() {
    let original = photo(4);
    let mut warmer = original.clone();
    for red in warmer.iter_mut().step_by(3) {
        *red += 4;
    }

    assert!(difference(&original, &warmer, 75).is_some());
    assert!((mean_color(&warmer)[0] - mean_color(&original)[0]).abs_diff(4 * 64) <= 1);
}

#[test]
fn a_page_is_text_and_a_photo_is_not() {
    assert!(is_page_of_text(square(&page(4))));
    assert!(!is_page_of_text(square(&photo(0))));
}

#[test]
fn tiny_images_can_be_measured() {
    let original = photo(3);

    for side in [1, 2, 8, 9, 33] {
        let tiny = resize(&original, side, LANCZOS);
        assert!(!is_page_of_text(square(&tiny)));
        assert_eq!(
            first_difference(square(&tiny), square(&tiny), Tolerance::for_quality(None)),
            None
        );
        assert!(
            may_be_upscaled(square(&original), square(&tiny), None, Some(90)).is_ok(),
            "{side}"
        );
    }
}
