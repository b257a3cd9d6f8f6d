//! Makes one answer of what the pixels and the frames say.

use crate::affine::Affine;
use crate::frames::frames;
use crate::likeness::{Difference, Kind, Likeness};
use crate::picture::Picture;
use crate::pixels::{self, Findings, Overlap};
use crate::plane::Plane;

/// With this correlation of the details, two pictures show one scene.
const ONE_SCENE: f32 = 0.55;
/// Pictures without structure are the same if their levels and colours differ by no more than compression makes them.
const SAME_COLOUR: f32 = 2.0;
/// Blank pictures are the same only if their shapes differ by less than this share.
const SAME_SHAPE: f32 = 0.05;
/// The mean difference in levels that halves the agreement.
const HALVING: f32 = 40.0;
/// What each named difference leaves of the agreement: a mirrored copy is more altered than a recompressed one.
const PER_DIFFERENCE: f32 = 0.97;

/// An answer, and whether a search for another alignment is of no use.
pub(crate) struct Judgement {
    pub(crate) likeness: Likeness,
    pub(crate) is_final: bool,
}

/// Judges pictures that lie frame on frame.
pub(crate) fn as_it_lies(first: &Picture, second: &Picture, map: Affine) -> Option<Judgement> {
    let findings = pixels::compare(&mut Overlap::new(first, second, map)?);
    let likeness = likeness(first, second, map, &findings);
    if findings.is_featureless {
        let is_same = likeness.kind == Kind::SamePicture
            && findings.distance <= SAME_COLOUR
            && !(findings.one_is_grey || findings.tinted || findings.has_overlay);
        return is_same.then_some(Judgement {
            likeness,
            is_final: true,
        });
    }
    let is_final = likeness.kind != Kind::AnotherShot || findings.is_aligned;
    (is_final || findings.correlation >= ONE_SCENE).then_some(Judgement { likeness, is_final })
}

/// Judges pictures that `map` lays roughly on each other. `is_one_scene`: that much is known already.
pub(crate) fn after_refining(first: &Picture, second: &Picture, map: Affine, is_one_scene: bool) -> Option<Judgement> {
    let mut overlap = Overlap::new(first, second, map)?;
    let mut findings = pixels::refine_and_compare(&mut overlap);
    findings.other_content |= findings.is_featureless;
    let likeness = likeness(first, second, overlap.map(), &findings);
    let looks_alike = findings.correlation >= ONE_SCENE && !findings.is_featureless;
    (is_one_scene || looks_alike || likeness.kind != Kind::AnotherShot).then_some(Judgement {
        likeness,
        is_final: true,
    })
}

/// Judges pictures that are both blank, or of which one is too small to be aligned.
pub(crate) fn without_structure(first: &Picture, second: &Picture) -> Option<Likeness> {
    let planes = |picture: &Picture| {
        [
            picture.grey.map(f32::from),
            picture.colour[0].map(f32::from),
            picture.colour[1].map(f32::from),
        ]
    };
    let are_blank = first.is_blank() && second.is_blank();
    let stretch = Affine::scaling(first.size())
        .inverse()
        .then(Affine::scaling(second.size()));
    if first.size() != second.size() && !(are_blank && stretch.distortion() < SAME_SHAPE) {
        return None;
    }
    let apart = |(ours, theirs): (Plane, Plane)| {
        let (ours, theirs) = (&ours, &theirs.resized(ours.width, ours.height));
        ours.values
            .iter()
            .zip(&theirs.values)
            .map(|(a, b)| (a - b).abs())
            .fold(0.0, f32::max)
    };
    let distance = planes(first)
        .into_iter()
        .zip(planes(second))
        .map(apart)
        .fold(0.0, f32::max);
    (distance <= SAME_COLOUR).then(|| Likeness {
        kind: Kind::SamePicture,
        transform: Affine::IDENTITY.0,
        differences: Vec::new(),
        is_edited: [false; 2],
        agreement: HALVING / (HALVING + distance),
    })
}

fn likeness(first: &Picture, second: &Picture, map: Affine, findings: &Findings) -> Likeness {
    let frames = frames(first, second, map);
    let kind = if findings.other_content || findings.recoloured {
        Kind::AnotherShot
    } else {
        frames.kind
    };
    let differences = [
        (Difference::Turned, map.turns()),
        (Difference::Mirrored, map.mirrors()),
        (Difference::Grey, findings.one_is_grey),
        (Difference::Brightness, findings.other_brightness),
        (Difference::Sharpness, findings.other_sharpness),
        (
            Difference::Overlay,
            findings.has_overlay || (frames.has_border && kind == Kind::SamePicture),
        ),
        (Difference::Colours, findings.recoloured || findings.tinted),
        (
            Difference::Content,
            findings.other_content || frames.kind == Kind::AnotherShot,
        ),
    ];
    let differences: Vec<_> = differences
        .into_iter()
        .filter_map(|(name, is_so)| is_so.then_some(name))
        .collect();
    let agreement =
        (1.0 + findings.correlation) / 2.0 * HALVING / (HALVING + findings.distance) * (3.0 + frames.shared) / 4.0
            * PER_DIFFERENCE.powi(differences.len() as i32);
    let transform = Affine::scaling(first.size())
        .then(map)
        .then(Affine::scaling(second.size()).inverse())
        .0;
    let is_edited =
        [0, 1].map(|side| kind != Kind::AnotherShot && (findings.is_edited[side] || frames.is_padded[side]));
    Likeness {
        kind,
        transform,
        differences,
        is_edited,
        agreement: agreement.clamp(0.0, 1.0),
    }
}
