//! Which of two copies of one size was made of the other. More bytes are no sign of more detail.

use omma_proto::v1::KeepReason;

use super::File;

/// Qualities this near are the same, as far as traces tell.
const NEAR: u8 = 3;
/// From this quality on, a picture has what a smaller copy at any quality has.
const DECENT: u8 = 50;
/// The quality that most cameras have at least.
const OF_CAMERAS: u8 = 85;
/// Of 64 parities, saving again changes at most so many. Those of another shot differ in half.
const CHANGED_PARITIES: u32 = 14;
/// The least share of the steps in colour that saving again takes away.
const BLURRED: f64 = 0.002;

/// A camera's file comes first. Then the order is that of the qualities, and then of the sizes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Compression {
    /// It has a camera's data, and steps that are not those of libjpeg.
    is_of_camera: bool,
    /// The quality, or a lower one that the picture had before. `None` for formats that name none.
    first_quality: Option<u8>,
    is_first: bool,
    bytes: i64,
    quality: Option<u8>,
    /// It has not been a JPEG of this quality or a lower one.
    ruled_out: u8,
    is_jpeg: bool,
    is_heic: bool,
    /// `None` for images that were stored without evidence.
    pixels: Option<i64>,
    parities: Option<i64>,
    chroma: i64,
}

impl Compression {
    pub(super) fn of(file: File<'_>) -> Self {
        let [quality, earlier] =
            ["quality", "evidence.earlier_quality"].map(|name| u8::try_from(file.integer(name)?).ok());
        Self {
            is_of_camera: file.text("camera").is_some()
                && file.integer("evidence.own_steps").is_some()
                && !file.names_editor(),
            first_quality: earlier.or(quality),
            is_first: earlier.is_none(),
            bytes: file.integer("bytes").unwrap_or(0),
            quality,
            ruled_out: file
                .integer("evidence.ruled_out")
                .and_then(|quality| quality.try_into().ok())
                .unwrap_or(0),
            is_jpeg: file.text("format") == Some("JPEG"),
            is_heic: file.text("format") == Some("HEIC"),
            pixels: file.integer("evidence.pixels"),
            parities: file.integer("evidence.parities"),
            chroma: file.integer("evidence.chroma").unwrap_or(0),
        }
    }

    pub(super) fn has_pixels_of(&self, other: &Self) -> bool {
        self.pixels.is_some() && (self.pixels, self.quality) == (other.pixels, other.quality)
    }

    /// `None` for formats that name none.
    pub(super) fn quality(&self) -> Option<u8> {
        self.quality
    }

    /// Whether it is good enough to stay for a `smaller` copy.
    pub(super) fn can_stand_for(&self, smaller: &Self) -> bool {
        self.first_quality
            .is_none_or(|own| own >= smaller.first_quality.unwrap_or(DECENT).min(DECENT))
    }

    /// `are_of_camera`: whether this file and the other have a camera's data.
    pub(super) fn reason_over(&self, other: &Self, are_of_camera: [bool; 2]) -> Option<KeepReason> {
        let (Some(own), Some(theirs)) = (self.quality, other.quality) else {
            // Phones write HEIC and export JPEG. No camera writes the other formats, and people choose them to save space.
            let is_export = self.is_heic && are_of_camera[0] && other.quality.is_some();
            let is_converted =
                self.quality.is_some() && !(other.is_heic && are_of_camera[1]) && self.bytes >= other.bytes;
            return (is_export || (is_converted && other.pixels.is_some())).then_some(KeepReason::NotSavedAgain);
        };
        let (own_first, their_first) = (self.first_quality?, other.first_quality?);
        if theirs > own {
            let has_trace = !other.is_first && their_first.abs_diff(own).min(their_first.abs_diff(own_first)) <= NEAR;
            has_trace.then_some(KeepReason::NotSavedAgain)
        } else if theirs < own {
            // Turning, scaling or another format wipes the traces. No camera writes a lossless file, and few a low quality.
            let is_converted =
                are_of_camera[1] && !self.is_of_camera && (!self.is_jpeg || other.is_of_camera || theirs >= OF_CAMERAS);
            // A trace that was not found proves nothing in a plain or burnt-out picture.
            let is_better = if self.is_first {
                theirs <= self.ruled_out
            } else {
                own_first > theirs.saturating_add(NEAR)
            };
            (is_better && !is_converted).then_some(KeepReason::LessCompressed)
        } else {
            (self.is_jpeg && self.has_become(other)).then_some(KeepReason::NotSavedAgain)
        }
    }

    /// Whether `other` has its coded luma, and softer colours.
    fn has_become(&self, other: &Self) -> bool {
        let changed = self
            .parities
            .zip(other.parities)
            .map(|(own, theirs)| (own ^ theirs).count_ones());
        changed.is_some_and(|changed| changed <= CHANGED_PARITIES)
            && (other.chroma as f64) < (1.0 - BLURRED) * self.chroma as f64
    }
}
