//! Duplicates: what the `commands` say, and that the same groups come out of any cluster under `faults`.

mod commands;
mod faults;

use anyhow::Result;
use bytes::Bytes;
use image::imageops::{FilterType, flip_horizontal, resize};
use image::{Rgb, RgbImage};
use omma_integration_tests::pictures::{crop, draw, jpeg};
use omma_integration_tests::vectors::generator;
use rand::RngExt;

/// A drawing with enough corners to find its parts. Models tell such drawings apart by their large shapes.
fn scene(seed: u64) -> RgbImage {
    let (mut rng, mut picture) = (generator(seed, 0xD0B1), draw(seed, 400, 300));
    for _ in 0..150 {
        let (left, top, factor) = (rng.random_range(0..380), rng.random_range(0..280), rng.random_range(0.5..0.8));
        let (right, bottom) = (left + rng.random_range(6..20), top + rng.random_range(6..20));
        for (x, y) in (top..bottom).flat_map(|y| (left..right).map(move |x| (x, y))) {
            picture[(x, y)] = Rgb(picture[(x, y)].0.map(|level| (f32::from(level) * factor) as u8));
        }
    }
    picture
}

/// The files of a scene, by their names: the original first.
fn family(seed: u64) -> Result<[(String, Bytes); 5]> {
    let (picture, name) = (scene(seed), |what: &str| format!("{seed}{what}.jpg"));
    Ok([
        (name(""), jpeg(&picture, 95)?),
        (name("-again"), jpeg(&picture, 95)?),
        (name("-mirrored"), jpeg(&flip_horizontal(&picture), 70)?),
        (name("-part"), jpeg(&crop(&picture, 0.7), 90)?),
        (name("-small"), jpeg(&resize(&picture, 300, 225, FilterType::Lanczos3), 80)?),
    ])
}
