//! Compares the colours of two pictures: a filter changes all of them alike, another model only those of the thing.

use std::ops::RangeInclusive;

use super::Overlap;
use super::region::Region;
use crate::affine::{Affine, Point, distance};
use crate::least_squares::{median, weighted_median};
use crate::picture::COLOUR_STEP;
use crate::plane::Plane;

/// Colours are compared in cells of so many pixels of the overlap.
pub(super) const STEP: usize = 6;
/// No colour of a grey picture is stronger than this; some of a coloured one is stronger than that.
const GREY: (f32, f32) = (2.5, 6.0);
/// What a filter or a change of brightness does to the strength of colours.
const SATURATIONS: RangeInclusive<f32> = 0.5..=2.0;
/// The most that a white balance moves Cb or Cr.
const MOST_TINT: f32 = 12.0;
/// From this shift, or this share of more or less saturation, people see it.
const VISIBLE: (f32, f32) = (4.0, 0.2);
/// How far a copy's colour may be off: so much, more for each level of noise, and this share of its strength.
const TOLERANCE: (f32, f32, f32) = (6.0, 3.0, 0.12);
/// A thing has at least so many cells, and more for each level of noise.
const SMALLEST_THING: (f32, f32) = (3.0, 2.0);
/// A channel outside these may be clipped in a part of its cell, which shifts the hue.
const UNCLIPPED: RangeInclusive<f32> = 8.0..=225.0;
/// Colours of this strength have a hue, and clipping turns it by an angle with no less than this cosine.
const OTHER_HUE: (f32, f32) = (12.0, 0.65);
/// Colours are of one hue if their sum has this share of their strengths.
const ONE_HUE: f32 = 0.97;
/// This share of a colour's strength leaks into the level, with another recipe for grey or a strong change of tone.
const LEAK: f32 = 0.4;
/// A strong change of tone, in levels.
const STRONG_CHANGE: f32 = 25.0;
/// The share of a change of tone that one curve for all colours gets wrong, and the same where a channel is clipped.
const PER_CHANGE: (f32, f32) = (0.15, 0.7);

/// Cb and Cr of both pictures on one grid.
pub(super) struct Colours<'a> {
    overlap: &'a Overlap<'a>,
    planes: [Plane<Point>; 2],
    /// The cells inside the overlap.
    cells: Vec<[usize; 2]>,
    pub(super) one_is_grey: bool,
    /// The index of the picture with the weaker colours.
    pub(super) paler: usize,
}

#[derive(Default)]
pub(super) struct Verdict {
    pub(super) recoloured: bool,
    pub(super) tinted: bool,
}

fn strength(colour: Point) -> f32 {
    distance(colour, [0.0; 2])
}

fn centre(cell: [usize; 2]) -> [usize; 2] {
    cell.map(|at| at * STEP + STEP / 2)
}

impl<'a> Colours<'a> {
    pub(super) fn new(overlap: &'a Overlap<'a>) -> Self {
        let (columns, rows) = (
            overlap.planes[0].width.div_ceil(STEP),
            overlap.planes[0].height.div_ceil(STEP),
        );
        let planes = [0, 1].map(|side| {
            let (picture, map) = (overlap.pictures[side], overlap.maps[side]);
            let sigma = map.scale() * STEP as f32 / COLOUR_STEP as f32 / 2.0;
            let channels = picture
                .colour
                .each_ref()
                .map(|channel| channel.map(f32::from).blurred(sigma));
            let map = map
                .then(Affine::scaling(picture.size()).inverse())
                .then(Affine::scaling(channels[0].size()));
            Plane::from_fn(columns, rows, |x, y| {
                let place = map.apply(centre([x, y]).map(|at| at as f32));
                channels.each_ref().map(|channel| channel.sample(place))
            })
        });
        // Colour bleeds further than levels do.
        let is_inside = |&cell: &[usize; 2]| {
            let ([x, y], reach) = (centre(cell), STEP / 2);
            [y - reach, y + reach]
                .into_iter()
                .all(|y| overlap.contains(x - reach, y) && overlap.contains(x + reach, y))
        };
        let cells: Vec<_> = (0..rows)
            .flat_map(|y| (0..columns).map(move |x| [x, y]))
            .filter(is_inside)
            .collect();
        let [ours, theirs] = planes
            .each_ref()
            .map(|plane| cells.iter().map(|&[x, y]| strength(plane.at(x, y))).fold(0.0, f32::max));
        Self {
            overlap,
            planes,
            cells,
            paler: usize::from(theirs < ours),
            one_is_grey: ours.min(theirs) < GREY.0 && ours.max(theirs) > GREY.1,
        }
    }

    /// Whether each picture has one hue at most.
    pub(super) fn are_of_one_hue(&self) -> bool {
        self.planes.iter().all(|plane| {
            let colours = || {
                self.cells
                    .iter()
                    .map(|&[x, y]| plane.at(x, y))
                    .filter(|&colour| strength(colour) > GREY.1)
            };
            let sum = colours().fold([0.0; 2], |sum, colour| [sum[0] + colour[0], sum[1] + colour[1]]);
            strength(sum) >= ONE_HUE * colours().map(strength).sum::<f32>()
        })
    }

    /// For each cell, by how many levels a copy may be off because filters work on red, green and blue, not on levels.
    /// `change` is that of the brightness.
    pub(super) fn leeway(&self, change: f32) -> Plane {
        let [ours, theirs] = &self.planes;
        let per_colour = LEAK
            * if self.one_is_grey {
                1.0
            } else {
                (change / STRONG_CHANGE).min(1.0)
            };
        Plane::from_fn(ours.width, ours.height, |x, y| {
            let per_change = if change > 0.0 && self.is_clipped([x, y]) {
                PER_CHANGE.1
            } else {
                PER_CHANGE.0
            };
            per_colour * strength(ours.at(x, y)).max(strength(theirs.at(x, y))) + per_change * change
        })
    }

    /// Compares the colours outside `regions`. `noise` and `change` are those of the levels.
    pub(super) fn compare(&self, regions: &[Region], noise: f32, change: f32) -> Verdict {
        let (other_brightness, least) = (change > 0.0, TOLERANCE.0 + TOLERANCE.1 * noise + PER_CHANGE.0 * change);
        if self.one_is_grey {
            return Verdict::default();
        }
        let is_free = |&cell: &[usize; 2]| {
            let at = centre(cell);
            let covers = |Region {
                              bounds: [low, high], ..
                          }: &Region| {
                (0..2).all(|i| at[i] + 2 * STEP > low[i] && at[i] < high[i] + 2 * STEP)
            };
            !regions.iter().any(covers)
        };
        let (clipped, cells): (Vec<_>, Vec<_>) = self
            .cells
            .iter()
            .copied()
            .filter(is_free)
            .partition(|&cell| other_brightness && self.is_clipped(cell));
        let [ours, theirs] = &self.planes;
        let pairs = || cells.iter().map(|&[x, y]| (ours.at(x, y), theirs.at(x, y)));
        let ratios = pairs().map(|(a, b)| ((strength(b) + 1.0) / (strength(a) + 1.0), strength(a).min(strength(b))));
        // A few coloured cells, such as a heading, say nothing about a filter.
        let gain = weighted_median(ratios.chain([(1.0, 1.0 + cells.len() as f32)]))
            .clamp(*SATURATIONS.start(), *SATURATIONS.end());
        let tint = [0, 1].map(|i| median(pairs().map(|(a, b)| b[i] - gain * a[i])).clamp(-MOST_TINT, MOST_TINT));
        let off = |gain: f32, tint: Point| {
            let ours = ours.map(|colour| [0, 1].map(|i| gain * colour[i] + tint[i]));
            cells
                .iter()
                .filter(|&&cell| is_off(&ours, theirs, cell, least) || is_off(theirs, &ours, cell, least))
                .count()
        };
        let of_other_hue = clipped
            .iter()
            .filter(|&&[x, y]| is_other_hue(ours.at(x, y), theirs.at(x, y)))
            .count();
        let off = off(gain, tint).min(off(1.0, [0.0; 2])) + of_other_hue;
        let more_saturated = !other_brightness && gain.ln().abs() > VISIBLE.1;
        Verdict {
            recoloured: off as f32 >= SMALLEST_THING.0 + SMALLEST_THING.1 * noise,
            tinted: more_saturated || strength(tint) > VISIBLE.0 + noise,
        }
    }

    fn is_clipped(&self, cell: [usize; 2]) -> bool {
        let [x, y] = centre(cell);
        (0..2).any(|side| {
            let [cb, cr] = self.planes[side].at(cell[0], cell[1]);
            // What red, green and blue have more than the level, as in JPEG.
            let level = self.overlap.planes[side].sample([x as f32, y as f32]);
            [1.402 * cr, -0.344 * cb - 0.714 * cr, 1.772 * cb]
                .iter()
                .any(|more| !UNCLIPPED.contains(&(level + more)))
        })
    }
}

fn is_other_hue(a: Point, b: Point) -> bool {
    strength(a).min(strength(b)) > OTHER_HUE.0 && a[0] * b[0] + a[1] * b[1] < OTHER_HUE.1 * strength(a) * strength(b)
}

/// Whether our colour in a cell is outside the range of theirs around it: compression smears colours.
fn is_off(ours: &Plane<Point>, theirs: &Plane<Point>, [x, y]: [usize; 2], least: f32) -> bool {
    let colour = ours.at(x, y);
    let tolerance = least + TOLERANCE.2 * strength(colour);
    if distance(colour, theirs.at(x, y)) <= tolerance {
        return false;
    }
    let near = |at: usize, count: usize| at.saturating_sub(1)..(at + 2).min(count);
    let nearest = [0, 1].map(|i| {
        let around = near(y, theirs.height).flat_map(|y| near(x, theirs.width).map(move |x| theirs.at(x, y)[i]));
        let (low, high) = around.fold((f32::MAX, f32::MIN), |(low, high), value| {
            (low.min(value), high.max(value))
        });
        colour[i].max(low).min(high)
    });
    distance(colour, nearest) > tolerance
}
