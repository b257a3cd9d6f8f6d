use omma_resize::{Algorithm, CropBox, FilterType, Resizer};

use super::*;

const SIDE: u32 = 256;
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

/// Draws rows of strokes, each 10 pixels long, on paper.
fn page() -> Vec<u8> {
    let mut bytes = Vec::new();
    for y in 0..SIDE {
        for x in 0..SIDE {
            let is_ink = x.is_multiple_of(9) && y % 24 < 10;
            bytes.extend([if is_ink { 20 } else { 245 }; 3]);
        }
    }
    bytes
}

#[test]
fn a_page_is_text_and_a_photo_is_not() {
    assert!(is_page_of_text(square(&page())));
    assert!(!is_page_of_text(square(&photo(0))));
}

#[test]
fn tiny_images_can_be_measured() {
    let original = photo(3);

    for side in [1, 2, 8, 9, 33] {
        let tiny = resize(&original, side, LANCZOS);
        assert!(!is_page_of_text(square(&tiny)));
    }
}
