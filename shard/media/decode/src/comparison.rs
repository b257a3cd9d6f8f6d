//! Compares two files at their full resolution.

use omma_forensics::{Tolerance, first_difference, is_compressed_from};
use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer};
use serde::{Deserialize, Serialize};

use crate::decode::{Picture, area};
use crate::decoders::jpeg::luma_steps;
use crate::facts::Facts;
use crate::facts::evidence::view;

/// The quality that is assumed for formats that name none.
const USUAL_QUALITY: u64 = 60;
/// Hardly any original has a lower quality.
const QUALITY_OF_ORIGINALS: u64 = 70;
/// Pages of text must agree as if they had at least this quality: at a lower one, noise could pass for another digit.
const QUALITY_OF_TEXT: u64 = 50;

/// What two files show and know.
#[derive(Debug, Serialize, Deserialize)]
pub struct Comparison {
    /// A place where they differ by more than compression explains, in pixels of the smaller one from its left and its top.
    pub difference: Option<(u32, u32)>,
    /// The first is a JPEG that may well be an original, and the second, of its size and a higher quality, is not what it was made of.
    pub is_unexplained: bool,
    /// What each of them knows.
    pub facts: [Facts; 2],
}

/// The larger picture is scaled to the size of the smaller one.
pub(crate) fn compare(mut pictures: [Picture; 2], first_file: &[u8]) -> Result<Comparison, String> {
    let is_unexplained = is_unexplained(&pictures, first_file);
    for picture in &mut pictures {
        picture
            .colours
            .iter()
            .for_each(|colours| colours.apply(&mut picture.pixels));
    }
    let mut by_size = pictures.each_ref().map(|picture| &picture.pixels);
    by_size.sort_by_key(|pixels| area(pixels.dimensions()));
    let [small, large] = by_size.map(view);
    let is_resized = (small.width, small.height) != (large.width, large.height);
    let whole = CropBox {
        left: 0.0,
        top: 0.0,
        width: large.width.into(),
        height: large.height.into(),
    };
    let resize = || {
        Resizer::new().resize(
            large,
            whole,
            (small.width, small.height),
            Algorithm::Convolution(FilterType::CatmullRom),
        )
    };
    let resized = is_resized.then(resize).transpose()?;
    let large = resized.as_ref().map_or(large, |bytes| Pixels { bytes, ..small });
    let difference = first_difference(large, small, Tolerance::new(quality(&pictures), is_resized));
    Ok(Comparison {
        difference,
        is_unexplained,
        facts: pictures.map(|picture| picture.facts),
    })
}

fn is_unexplained([copy, kept]: &[Picture; 2], file: &[u8]) -> bool {
    let [own, theirs] = [copy, kept].map(|picture| picture.facts.get("quality").and_then(|quality| quality.as_u64()));
    let is_comparable = copy.facts.get("format").is_some_and(|format| format == "JPEG")
        && (own >= Some(QUALITY_OF_ORIGINALS) && theirs > own)
        && copy.pixels.dimensions() == kept.pixels.dimensions()
        // Turning has moved its blocks.
        && !copy.facts.contains_key("evidence.upright");
    let steps = luma_steps(file).filter(|_| is_comparable);
    steps.is_some_and(|steps| !is_compressed_from(view(&copy.pixels), &steps, view(&kept.pixels)))
}

/// The lower one; `None` if both are lossless.
fn quality(pictures: &[Picture; 2]) -> Option<u8> {
    let of = |Picture { facts, .. }: &Picture| {
        let quality = facts
            .get("quality")
            .and_then(|quality| quality.as_u64())
            .unwrap_or(USUAL_QUALITY);
        let is_text = facts
            .get("traits")
            .and_then(|traits| traits.as_array())
            .is_some_and(|all| all.contains(&"text".into()));
        let is_lossless = quality == 100 && facts.get("format").is_some_and(|format| format != "JPEG");
        (!is_lossless).then_some(quality.max(if is_text { QUALITY_OF_TEXT } else { 0 }) as u8)
    };
    pictures.iter().filter_map(of).min()
}
