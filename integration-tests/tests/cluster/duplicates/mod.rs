//! Duplicates: what the `commands` say, and that the same groups come out of any cluster under `faults`, and that `freeing`
//! the disk loses nothing.

mod commands;
mod faults;
mod freeing;
mod incomplete;
mod originals;

use anyhow::Result;
use bytes::Bytes;
use image::imageops::{FilterType, flip_horizontal, resize};
use omma_integration_tests::pictures::{crop, jpeg, scene};

/// The files of a scene, by their names: the original first.
fn family(seed: u64) -> Result<[(String, Bytes); 5]> {
    let picture = scene(seed);
    let name = |what: &str| format!("{seed}{what}.jpg");
    Ok([
        (name(""), jpeg(&picture, 95)?),
        (name("-again"), jpeg(&picture, 95)?),
        (name("-mirrored"), jpeg(&flip_horizontal(&picture), 70)?),
        (name("-part"), jpeg(&crop(&picture, 0.7), 90)?),
        (
            name("-small"),
            jpeg(&resize(&picture, 300, 225, FilterType::Lanczos3), 80)?,
        ),
    ])
}
