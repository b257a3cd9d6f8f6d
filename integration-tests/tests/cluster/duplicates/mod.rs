//! Duplicates: what the `commands` say, and that the same groups come out of any cluster under `faults`.

mod commands;
mod faults;

use anyhow::Result;
use bytes::Bytes;
use image::imageops::{FilterType, flip_horizontal, resize};
use image::{Rgb, RgbImage};
use omma_integration_tests::pictures::{crop, jpeg};
use omma_integration_tests::vectors::generator;
use rand::RngExt;

/// A picture with enough corners to find its parts: rectangles on a coloured ground.
fn scene(seed: u64) -> RgbImage {
    let mut rng = generator(seed, 0xD0B1);
    let mut picture = RgbImage::from_pixel(400, 300, Rgb(rng.random()));
    for largest in (0..120).map(|n| 140 - n) {
        let (left, top, colour) = (rng.random_range(0..400), rng.random_range(0..300), Rgb(rng.random()));
        let (right, bottom) = (left + rng.random_range(8..largest), top + rng.random_range(8..largest));
        (top..bottom.min(300)).for_each(|y| (left..right.min(400)).for_each(|x| picture.put_pixel(x, y, colour)));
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
        (name("-small"), jpeg(&resize(&picture, 200, 150, FilterType::Triangle), 80)?),
    ])
}
