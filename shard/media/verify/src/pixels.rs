//! Compares the pixels of two pictures that lie on each other.
//!
//! What a copy may differ in is undone first (`sharpness`, `tone`). What is left is either a shift from place to place
//! (`motion`), or lies in regions (`changes`), which may be a caption (`overlay`), or is in the colours (`colour`).

mod blocks;
mod changes;
mod colour;
mod motion;
mod overlap;
mod overlay;
mod region;
mod sharpness;
mod tone;

pub(crate) use overlap::Overlap;

use crate::affine::Affine;
use crate::picture::Picture;
use blocks::Block;
use colour::Colours;
use overlay::Changed;
use tone::Tone;

/// Steps of refining a map; the features leave it within a pixel or two.
const REFINEMENTS: usize = 3;
/// A map that is off by less than this, in pixels, is as good as it gets.
const SETTLED: f32 = 0.3;
/// With less correlation of the details, no refining makes a copy of it.
const HOPELESS: f32 = 0.3;
/// The least correlation of the details in a copy, without noise and with the most that is allowed for.
const COPY_CORRELATION: (f32, f32) = (0.72, 0.42);
/// The most noise that is put down to compression, in levels: that of JPEG at quality 5.
const MOST_NOISE: f32 = 6.0;
/// From so much noise in levels, or blur in pixels, people see it.
const VISIBLE: (f32, f32) = (1.8, 0.8);
/// The share of the blocks that may have moved in a copy, by chance, and more for each level by which the tone
/// changed: clipping moves edges.
const MOST_MOVED: (f32, f32) = (0.06, 0.001);
/// The share of one level that makes the ground of a catalogue picture, and that of a page or a screenshot.
const GROUND: (f32, f32) = (0.12, 0.4);
/// Grounds are the same if their levels are this near.
const SAME_GROUND: usize = 4;
/// A thing whose levels differ by more than this is of another shade.
const OTHER_SHADE: f32 = 6.0;
/// With fewer blocks of shared detail than this, pictures are nearly featureless.
const FEWEST_DETAILS: f32 = 3.0;

/// What the pixels say.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// Of the details, up to 1.
    pub(crate) correlation: f32,
    /// The mean difference in levels, before anything was undone.
    pub(crate) distance: f32,
    /// No better map is near.
    pub(crate) is_aligned: bool,
    pub(crate) is_featureless: bool,
    pub(crate) other_content: bool,
    /// A thing has another colour.
    pub(crate) recoloured: bool,
    /// All colours are shifted alike.
    pub(crate) tinted: bool,
    pub(crate) one_is_grey: bool,
    pub(crate) other_brightness: bool,
    pub(crate) other_sharpness: bool,
    pub(crate) has_overlay: bool,
    /// Whether the first and the second has the overlay, is the grey or the blurred one, or has burnt-out highlights.
    pub(crate) is_edited: [bool; 2],
}

/// Improves the map of `overlap` to a fraction of a pixel, and then compares.
pub(crate) fn refine_and_compare(overlap: &mut Overlap) -> Findings {
    let mut blocks = blocks::measure(overlap);
    for _ in 0..REFINEMENTS {
        let correction = motion::correction(&blocks, overlap.size());
        if blocks::correlation(&blocks) < HOPELESS || is_small(correction, overlap, SETTLED / 3.0) {
            break;
        }
        overlap.correct(correction);
        blocks = blocks::measure(overlap);
    }
    compare_blocks(overlap, blocks)
}

/// Compares the pictures as they lie.
pub(crate) fn compare(overlap: &mut Overlap) -> Findings {
    let blocks = blocks::measure(overlap);
    compare_blocks(overlap, blocks)
}

fn is_small(correction: Affine, overlap: &Overlap, pixels: f32) -> bool {
    correction.largest_move(overlap.size()) < pixels
}

fn compare_blocks(overlap: &mut Overlap, blocks: Vec<Block>) -> Findings {
    let (distance, correlation) = (overlap.distance(), blocks::correlation(&blocks));
    let is_featureless = blocks::details(&blocks) < FEWEST_DETAILS;
    let different = Findings {
        distance,
        correlation,
        is_featureless,
        other_content: true,
        ..Findings::default()
    };
    if blocks.is_empty() || (correlation < HOPELESS && !is_featureless) {
        return different;
    }
    let (blur, softer, blocks) = sharpness::equalise(overlap, blocks);
    let tone = tone::equalise(overlap, &blocks);
    let other_brightness = tone.change > 0.0;
    let blocks = if other_brightness {
        blocks::measure(overlap)
    } else {
        blocks
    };
    let (correlation, moved) = (blocks::correlation(&blocks), motion::moved(&blocks, blur));
    let is_aligned = is_small(motion::correction(&blocks, overlap.size()), overlap, SETTLED);
    let noise = changes::noise(overlap, &blocks).min(MOST_NOISE);
    let needed = COPY_CORRELATION.0 + (COPY_CORRELATION.1 - COPY_CORRELATION.0) * noise / MOST_NOISE;
    let has_moved = moved > MOST_MOVED.0 + MOST_MOVED.1 * tone.change;
    if !is_featureless && (correlation < needed || has_moved || tone.is_extreme) {
        return Findings {
            correlation,
            is_aligned: is_aligned && correlation > needed,
            ..different
        };
    }
    let other_sharpness = noise > VISIBLE.0 || blur > VISIBLE.1;
    let is_edited = overlap.in_order([0, 1].map(|side| blur > VISIBLE.1 && side == softer));
    let so_far = Findings {
        is_edited,
        correlation,
        is_aligned,
        other_brightness,
        other_sharpness,
        ..different
    };
    compare_places(overlap, noise, &tone, so_far)
}

/// Looks for differences that are only in some places.
fn compare_places(overlap: &Overlap, noise: f32, tone: &Tone, so_far: Findings) -> Findings {
    let colours = Colours::new(overlap);
    let regions = changes::regions(overlap, noise, &colours.leeway(tone.change));
    let [(our_ground, ours), (their_ground, theirs)] = overlap.pictures.map(Picture::ground);
    let changed = overlay::explain(overlap, &regions, ours.min(theirs) > GROUND.1);
    let colour = colours.compare(&regions, noise, tone.change);
    // A plain thing that changes while its ground does not is more likely another model than a filter's work.
    let is_other_model = ours.min(theirs) > GROUND.0
        && our_ground.abs_diff(their_ground) <= SAME_GROUND
        && (tone.shade > OTHER_SHADE || colour.tinted)
        && colours.are_of_one_hue();
    let is_edited = |side| {
        changed == Changed::Overlay(side) || (colours.one_is_grey && colours.paler == side) || tone.burnt == Some(side)
    };
    Findings {
        other_content: changed == Changed::Content,
        recoloured: colour.recoloured || is_other_model,
        tinted: colour.tinted,
        one_is_grey: colours.one_is_grey,
        has_overlay: matches!(changed, Changed::Overlay(_)),
        is_edited: [0, 1].map(|at| so_far.is_edited[at] || overlap.in_order([0, 1].map(is_edited))[at]),
        ..so_far
    }
}
