//! What a comparison answers.

use crate::affine::Affine;

/// How two pictures are related.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Recompressed, resized, turned, mirrored, grey, brighter, blurred, with a caption or a plain border.
    SamePicture,
    /// The first is a crop of the second, or was pasted into it.
    FirstIsPart,
    /// The second is a crop of the first, or was pasted into it.
    SecondIsPart,
    /// The same scene or layout, but neither is a copy of the other; also the answer in doubt.
    AnotherShot,
}

/// One way in which two related pictures differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Difference {
    /// One is turned, by any angle.
    Turned,
    /// One is mirrored.
    Mirrored,
    /// One of the two is grey.
    Grey,
    /// Brightness or contrast.
    Brightness,
    /// Blur or compression.
    Sharpness,
    /// One has a caption, a watermark or a border.
    Overlay,
    /// A tint or the saturation; in another shot, also the colour of a thing.
    Colours,
    /// They show different things, or from different places. Only in another shot.
    Content,
}

/// How two pictures are related, and how they lie on each other.
#[derive(Debug, Clone, PartialEq)]
pub struct Likeness {
    /// The class.
    pub kind: Kind,
    /// `[a, b, c, d, e, f]` as in CSS `matrix()`: (x, y) of the first picture is (a x + c y + e, b x + d y + f) in the
    /// second, both in fractions 0..1 of their own width and height.
    pub transform: [f32; 6],
    /// Each at most once, in the order of their declaration.
    pub differences: Vec<Difference>,
    /// Whether the first and the second shows that it was made of the other: it has a caption or a border, or has lost its
    /// colours, highlights or sharpness. Of a mirrored copy, nobody can tell.
    pub is_edited: [bool; 2],
    /// 0..1, higher is closer after aligning: among the copies of one picture, the least altered has the highest.
    pub agreement: f32,
}

impl Likeness {
    /// The same, said of the pictures in the other order.
    pub(crate) fn swapped(self) -> Self {
        let kind = match self.kind {
            Kind::FirstIsPart => Kind::SecondIsPart,
            Kind::SecondIsPart => Kind::FirstIsPart,
            kind => kind,
        };
        Self {
            kind,
            is_edited: [self.is_edited[1], self.is_edited[0]],
            transform: Affine(self.transform).inverse().0,
            ..self
        }
    }
}
