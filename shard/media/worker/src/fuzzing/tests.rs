//! Runs every corpus file through its fuzz target, and creates the seed files of the corpora.

use std::io::Cursor;

use image::{ImageFormat, RgbImage};
use omma_test_support::fuzzing::{replay_corpus, run_seeds};

use super::{image_file, reduced_jpeg};

#[test]
fn every_corpus_file_runs_within_the_time_limit() {
    replay_corpus("image", image_file).unwrap();
    replay_corpus("reduced_jpeg", reduced_jpeg).unwrap();
}

#[test]
fn every_seed_runs_without_panicking() {
    run_seeds("image", sample_images(), image_file).unwrap();
}

/// Returns one image file in each format. The corpus has more varied JPEGs and animations.
fn sample_images() -> Vec<Vec<u8>> {
    use ImageFormat::{Bmp, Gif, Jpeg, Png, Tiff, WebP};
    let pixels = RgbImage::from_fn(9, 7, |x, y| image::Rgb([x as u8 * 20, y as u8 * 30, 90]));
    let encode = |format| {
        let mut out = Cursor::new(Vec::new());
        pixels.write_to(&mut out, format).unwrap();
        out.into_inner()
    };
    [Bmp, Gif, Jpeg, Png, Tiff, WebP].map(encode).into()
}
