//! Tells a caption or a watermark from other content.
//!
//! What is laid over a picture has an outline that only this picture has. Other words have outlines in both pictures,
//! and so has a thing that moved; a thing in another colour has one that they share.

use super::Overlap;
use super::region::Region;
use crate::affine::distance;
use crate::least_squares::quantile;

/// An edge is one picture's own if the other has less than this share of it.
const OWN_EDGE: f32 = 0.5;
/// Of an overlay's outline, at least this share is its picture's own, and at most this share the other's.
const OUTLINE: (f32, f32) = (0.55, 0.2);
/// Of a plate's outline less is its own: where the picture has the plate's level, the region ends at a hidden edge.
const PLATE_OUTLINE: f32 = 0.4;
/// The most of a picture that overlays cover.
const MOST_COVERED: f32 = 0.3;
/// The share of an overlay under which the other picture may have legible edges.
const MOST_HIDDEN: f32 = 0.02;
/// An edge is legible if it is steeper than this share of those within so many pixels...
const STANDS_OUT: f32 = 0.95;
const SURROUNDINGS: usize = 12;
/// ...by the first of these gradients, or if it is steeper than the second.
const LEGIBLE: (f32, f32) = (4.0, 35.0);
/// On a page, a region narrower than this share of it is one word, too small to tell an added from a changed one.
const WORD: f32 = 0.15;
/// A gradient below this, in levels a pixel, is a plain ground.
const PLAIN: f32 = 1.0;

/// What the changed regions are.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Changed {
    Nothing,
    /// With the index of the picture that has it.
    Overlay(usize),
    Content,
}

/// Counts of the pixels along a region's outline.
#[derive(Debug, Default)]
struct Outline {
    all: f32,
    /// Where the edge is only in this picture.
    own: [f32; 2],
    /// Where this picture has no edge at all.
    plain: [f32; 2],
}

pub(super) fn explain(overlap: &Overlap, regions: &[Region], has_plain_ground: bool) -> Changed {
    let Some(main) = regions.iter().max_by(|a, b| a.weight.total_cmp(&b.weight)) else {
        return Changed::Nothing;
    };
    let of_main = outline(overlap, main);
    let side = usize::from(of_main.own[1] > of_main.own[0]);
    let covered: usize = regions.iter().map(|region| region.pixels.len()).sum();
    let area: usize = overlap.spans.iter().map(ExactSizeIterator::len).sum();
    // More words on the empty ground of a page are a filled-in form, or the next message of a chat.
    let is_written_in = has_plain_ground
        && (of_main.plain[1 - side] > OUTLINE.0 * of_main.all || main.size()[0] < WORD * overlap.size()[0]);
    let is_overlay = covered as f32 <= MOST_COVERED * area as f32
        && !is_written_in
        && main.is_mark(overlap.size())
        && regions.iter().all(|region| lies_on(overlap, region, side));
    if is_overlay {
        Changed::Overlay(side)
    } else {
        Changed::Content
    }
}

/// Whether a region was laid on picture `side`.
fn lies_on(overlap: &Overlap, region: &Region, side: usize) -> bool {
    let Outline { all, own, .. } = outline(overlap, region);
    if region.is_plate() {
        return own[side] > PLATE_OUTLINE * all && own[side] > own[1 - side];
    }
    own[side] > OUTLINE.0 * all && own[1 - side] <= OUTLINE.1 * all && hidden(overlap, region, 1 - side) <= MOST_HIDDEN
}

/// Looks at the first and the last pixel of each row and column, and so not at what a caption's plate hides.
fn outline(overlap: &Overlap, region: &Region) -> Outline {
    let mut outline = Outline::default();
    for along in 0..2 {
        let (across, [low, high]) = (1 - along, region.bounds);
        let mut ends = vec![(usize::MAX, 0); high[across] - low[across] + 1];
        for pixel in &region.pixels {
            let (first, last) = &mut ends[pixel[across] - low[across]];
            (*first, *last) = (pixel[along].min(*first), pixel[along].max(*last));
        }
        for (line, (first, last)) in (low[across]..).zip(ends).filter(|(_, (first, last))| first <= last) {
            let pixel = |at: usize| if along == 0 { [at, line] } else { [line, at] };
            for (inside, outside) in [(pixel(first), pixel(first - 1)), (pixel(last), pixel(last + 1))] {
                // Where the overlap ends, the region has no outline.
                if overlap.contains(outside[0], outside[1]) {
                    count(overlap, inside, &mut outline);
                }
            }
        }
    }
    outline
}

fn count(overlap: &Overlap, [x, y]: [usize; 2], outline: &mut Outline) {
    let [ours, theirs] = overlap.planes.each_ref().map(|plane| plane.gradient(x, y));
    let across = [ours[0] - theirs[0], ours[1] - theirs[1]];
    let edges = [ours, theirs].map(|gradient| (gradient[0] * across[0] + gradient[1] * across[1]).abs());
    outline.all += 1.0;
    for (side, gradient) in [ours, theirs].into_iter().enumerate() {
        outline.own[side] += f32::from(is_own(edges[side], edges[1 - side]));
        outline.plain[side] += f32::from(gradient[0].abs() + gradient[1].abs() < PLAIN);
    }
}

/// The share of a region in which picture `side` has edges of its own that stand out from those around: words must be
/// legible, and what a caption hides is like its surroundings.
fn hidden(overlap: &Overlap, region: &Region, side: usize) -> f32 {
    let steepness =
        |[x, y]: [usize; 2]| [side, 1 - side].map(|side| distance(overlap.planes[side].gradient(x, y), [0.0; 2]));
    let [low, high] = region.bounds;
    let around = |i: usize| (low[i].saturating_sub(SURROUNDINGS)..=high[i] + SURROUNDINGS).step_by(2);
    let places = around(1)
        .flat_map(|y| around(0).map(move |x| [x, y]))
        .filter(|&[x, y]| overlap.contains(x, y));
    let shared = places
        .map(steepness)
        .filter(|[ours, theirs]| !is_own(*theirs, *ours + PLAIN));
    let shared = shared.map(|[ours, theirs]| ours.min(theirs));
    let legible = (quantile(shared, STANDS_OUT) + LEGIBLE.0).min(LEGIBLE.1);
    let edges = region.pixels.iter().map(|&pixel| steepness(pixel));
    edges
        .filter(|&[ours, theirs]| ours > legible && is_own(ours, theirs))
        .count() as f32
        / region.pixels.len() as f32
}

fn is_own(edge: f32, in_the_other: f32) -> bool {
    in_the_other < OWN_EDGE * edge
}
