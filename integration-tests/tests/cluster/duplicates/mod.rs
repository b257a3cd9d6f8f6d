//! Tests duplicate detection and cleanup.

mod clean;
mod commands;
mod faults;
mod incomplete;
mod originals;
mod resharding;

use anyhow::Result;
use bytes::Bytes;
use image::imageops::{FilterType, flip_horizontal, resize};
use omma_integration_tests::images::{crop, jpeg, scene};

/// Returns the names and contents of five variants of a scene, starting with the original.
fn variants(seed: u64) -> Result<[(String, Bytes); 5]> {
    let original = scene(seed);
    let name = |suffix: &str| format!("{seed}{suffix}.jpg");
    Ok([
        (name(""), jpeg(&original, 95)?),
        (name("-again"), jpeg(&original, 95)?),
        (name("-mirrored"), jpeg(&flip_horizontal(&original), 70)?),
        (name("-part"), jpeg(&crop(&original, 0.7), 90)?),
        (
            name("-small"),
            jpeg(&resize(&original, 300, 225, FilterType::Lanczos3), 80)?,
        ),
    ])
}
