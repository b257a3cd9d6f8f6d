//! Compares two files at their full resolution.

use omma_forensics::{Tolerance, first_difference};
use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer};
use serde::{Deserialize, Serialize};

use crate::decode::{Picture, area};
use crate::facts::Facts;
use crate::facts::evidence::view;

/// The quality that is assumed for formats that name none.
const USUAL_QUALITY: u64 = 60;
/// Pages of text must agree as if they had at least this quality: at a lower one, noise could pass for another digit.
const QUALITY_OF_TEXT: u64 = 50;

/// What two files show and know.
#[derive(Debug, Serialize, Deserialize)]
pub struct Comparison {
    /// A place where they differ by more than compression explains, in pixels of the smaller one from its left and its top.
    pub difference: Option<(u32, u32)>,
    /// What each of them knows.
    pub facts: [Facts; 2],
}

/// The larger picture is scaled to the size of the smaller one.
pub(crate) fn compare(mut pictures: [Picture; 2]) -> Result<Comparison, String> {
    for picture in &mut pictures {
        picture.colours.iter().for_each(|colours| colours.apply(&mut picture.pixels));
    }
    let mut by_size = pictures.each_ref().map(|picture| &picture.pixels);
    by_size.sort_by_key(|pixels| area(pixels.dimensions()));
    let [small, large] = by_size.map(view);
    let is_resized = (small.width, small.height) != (large.width, large.height);
    let whole = CropBox { left: 0.0, top: 0.0, width: large.width.into(), height: large.height.into() };
    let resize = || {
        Resizer::new().resize(large, whole, (small.width, small.height), Algorithm::Convolution(FilterType::CatmullRom))
    };
    let resized = is_resized.then(resize).transpose()?;
    let large = resized.as_ref().map_or(large, |bytes| Pixels { bytes, ..small });
    let difference = first_difference(large, small, Tolerance::new(quality(&pictures), is_resized));
    Ok(Comparison { difference, facts: pictures.map(|picture| picture.facts) })
}

/// The lower one; `None` if both are lossless.
fn quality(pictures: &[Picture; 2]) -> Option<u8> {
    let of = |Picture { facts, .. }: &Picture| {
        let quality = facts.get("quality").and_then(|quality| quality.as_u64()).unwrap_or(USUAL_QUALITY);
        let is_text =
            facts.get("traits").and_then(|traits| traits.as_array()).is_some_and(|all| all.contains(&"text".into()));
        let is_lossless = quality == 100 && facts.get("format").is_some_and(|format| format != "JPEG");
        (!is_lossless).then_some(quality.max(if is_text { QUALITY_OF_TEXT } else { 0 }) as u8)
    };
    pictures.iter().filter_map(of).min()
}
