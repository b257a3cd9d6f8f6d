//! Looks at what each of two aligned pictures shows beyond the other.

use crate::affine::{Affine, Point, distance};
use crate::likeness::Kind;
use crate::picture::Picture;

/// By so many pixels of the coarser picture, a frame may stick out for rounding and imperfect alignment.
const SLACK: f32 = 1.2;
/// Equal frames that are shifted by so many pixels are not resampled copies: the camera has moved a little.
const PANNED: f32 = 0.45;
/// A picture that shows less than this share more than the other is not called the larger one.
const TRIMMED: f32 = 0.04;
/// Levels this near to each other are one plain colour.
const PLAIN_LEVELS: usize = 6;
/// The share of one plain colour in a border, and in a bar with a caption.
const PLAIN: (f32, f32) = (0.97, 0.6);
/// The most of a picture that bars with captions take.
const LARGEST_BARS: f32 = 0.45;
/// Copies keep their shapes but for rounding; another point of view does not.
const MOST_DISTORTION: f32 = 0.015;
/// Every so many-th pixel is looked at, across and down.
const STEP: usize = 3;

/// How two frames lie on each other.
pub(crate) struct Frames {
    /// What the pictures are if their pixels agree.
    pub(crate) kind: Kind,
    pub(crate) has_border: bool,
    /// Whether the first and the second has got a border or filled corners.
    pub(crate) is_padded: [bool; 2],
    /// The share of the larger frame that the other covers.
    pub(crate) shared: f32,
}

/// What one picture has beyond the other.
struct Beyond {
    /// Its share of the picture.
    share: f32,
    /// By how many pixels of the coarser picture it sticks out.
    reach: f32,
    is_border: bool,
    /// It is a border, and not more of a plain ground.
    is_padding: bool,
}

/// `map` takes pixels of `first` to pixels of `second`.
pub(crate) fn frames(first: &Picture, second: &Picture, map: Affine) -> Frames {
    let (ours, theirs) = (beyond(first, second, map), beyond(second, first, map.inverse()));
    let sticks_out = |beyond: &Beyond| beyond.reach > SLACK && !beyond.is_border;
    let is_upright = map.is_upright();
    let kind = match (sticks_out(&ours), sticks_out(&theirs)) {
        _ if ours.reach.max(theirs.reach) <= SLACK && off_centre(first, second, map) > PANNED => Kind::AnotherShot,
        _ if ours.reach.max(theirs.reach) <= SLACK => Kind::SamePicture,
        _ if map.distortion() > MOST_DISTORTION => Kind::AnotherShot,
        _ if !is_upright && is_turned_in_place(first, second, map) => Kind::SamePicture,
        // The camera has moved on.
        (true, true) => Kind::AnotherShot,
        (true, false) if ours.share > TRIMMED => Kind::SecondIsPart,
        (false, true) if theirs.share > TRIMMED => Kind::FirstIsPart,
        _ => Kind::SamePicture,
    };
    let has_border = is_upright
        && [&ours, &theirs]
            .iter()
            .any(|beyond| beyond.is_border && beyond.reach > SLACK);
    Frames {
        kind,
        has_border,
        is_padded: [ours.is_padding, theirs.is_padding],
        shared: 1.0 - ours.share.max(theirs.share),
    }
}

/// Whether one is the other turned around its centre within the same frame, which cuts the corners off.
fn is_turned_in_place(first: &Picture, second: &Picture, map: Affine) -> bool {
    let other_size = distance(first.size().map(|side| side * map.scale()), second.size()) / map.scale().max(1.0);
    off_centre(first, second, map) < 2.0 * SLACK && other_size < 4.0 * SLACK
}

/// How far the centres are apart, in pixels of the coarser picture.
fn off_centre(first: &Picture, second: &Picture, map: Affine) -> f32 {
    let centre = |picture: &Picture| picture.size().map(|side| side / 2.0);
    distance(map.apply(centre(first)), centre(second)) / map.scale().max(1.0)
}

fn beyond(picture: &Picture, other: &Picture, map: Affine) -> Beyond {
    let ([width, height], unit) = (other.size(), map.scale().max(1.0));
    let outside = |point: Point| {
        let [x, y] = map.apply(point);
        (-x).max(x - width).max(-y).max(y - height) / unit
    };
    let reach = crate::affine::corners(picture.size())
        .into_iter()
        .map(outside)
        .fold(0.0, f32::max);
    if reach <= SLACK {
        return Beyond {
            share: 0.0,
            reach,
            is_border: false,
            is_padding: false,
        };
    }
    // The levels well outside the other picture, and those just inside it.
    let (mut outer, mut inner, mut count, mut all) = ([0.0; 256], [0.0; 256], 0.0, 0.0);
    for y in (0..picture.grey.height).step_by(STEP) {
        for x in (0..picture.grey.width).step_by(STEP) {
            let (away, level) = (
                outside([x as f32 + 0.5, y as f32 + 0.5]),
                usize::from(picture.grey.at(x, y)),
            );
            outer[level] += f32::from(away > 2.0 * SLACK);
            inner[level] += f32::from((-4.0 * SLACK..-SLACK).contains(&away));
            (count, all) = (count + f32::from(away > 0.0), all + 1.0);
        }
    }
    let near = |counts: &[f32; 256], level: usize| -> f32 {
        counts[level.saturating_sub(PLAIN_LEVELS)..=(level + PLAIN_LEVELS).min(255)]
            .iter()
            .sum()
    };
    let ground = (0..256)
        .max_by(|a, b| near(&outer, *a).total_cmp(&near(&outer, *b)))
        .unwrap_or(0);
    let plain = |counts: &[f32; 256]| near(counts, ground) / counts.iter().sum::<f32>().max(1.0);
    let share = count / all;
    // The rest of a page is mostly plain too, but its ground goes on inside.
    let ground_ends = plain(&inner) < PLAIN.1 / 2.0;
    let is_border = plain(&outer) > PLAIN.0 || (plain(&outer) > PLAIN.1 && ground_ends && share < LARGEST_BARS);
    Beyond {
        share,
        reach,
        is_border,
        is_padding: is_border && (ground_ends || !map.is_upright()),
    }
}
