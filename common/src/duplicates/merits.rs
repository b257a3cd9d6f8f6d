//! Which of two copies is the original, by the evidence in their files. `omma-forensics` says how that is measured.

mod compression;
mod detail;
#[cfg(test)]
mod tests;

use omma_proto::v1::KeepReason;

use self::compression::Compression;
use self::detail::Detail;
use super::File;
use crate::file_attributes::{Attributes, MISSING};

/// The quality from which a JPEG has about the fine detail of its original.
const NOISELESS: u8 = 70;

/// What speaks for keeping an image. Its order is a rough one for sorting, in which the greater is better and earlier fields count
/// first. [`Merits::reason_over`] weighs two.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Merits {
    /// Its file is neither missing nor damaged.
    pub is_sound: bool,
    /// It is no page or frame of a larger file.
    pub is_whole_file: bool,
    /// Width times height; 0 if unknown.
    pub pixels: u64,
    /// It knows when or with what it was taken.
    pub has_camera_data: bool,
    /// It does not name an editor.
    pub is_untouched: bool,
    /// It has an orientation, so it knows which way is up.
    pub is_upright: bool,
    compression: Compression,
    detail: Detail,
    /// See `omma_forensics::tint`.
    tint: Option<i64>,
}

impl Merits {
    /// The merits of the image `id` with these file attributes.
    pub fn of(id: &str, file: &Attributes) -> Self {
        let file = File(file);
        let side = |name| file.integer(name).map_or(0, i64::unsigned_abs);
        Self {
            is_sound: !file.flag(MISSING) && !file.has("damage"),
            // The id of a film's frame is a media fragment.
            is_whole_file: file.integer("page").is_none() && !id.contains("#t="),
            pixels: side("width").saturating_mul(side("height")),
            has_camera_data: file.has_date() || file.text("camera").is_some(),
            is_untouched: !file.names_editor(),
            is_upright: file.integer("evidence.upright").is_some(),
            compression: Compression::of(file),
            detail: Detail::of(file),
            tint: file.integer("evidence.tint"),
        }
    }

    /// Why this is the original, and `other` a copy that differs only in size and compression. `None` if the evidence is even, or
    /// for the other.
    pub fn reason_over(&self, other: &Self) -> Option<KeepReason> {
        if self.is_sound != other.is_sound {
            return self.is_sound.then_some(KeepReason::NotDamaged);
        }
        // At a low quality, noise would count as detail.
        let is_decent = other.compression.quality().is_none_or(|quality| quality >= NOISELESS);
        if self.pixels == other.pixels && is_decent && self.detail.is_softer_than(&other.detail) {
            return None;
        }
        match self.evidence_over(other) {
            // A thumbnail may have kept the camera's data that a large copy has lost.
            Some(KeepReason::MorePixels) => Some(KeepReason::MorePixels),
            _ if self.has_camera_data && !other.has_camera_data => {
                let has_more = matches!(
                    other.evidence_over(self),
                    Some(KeepReason::MorePixels | KeepReason::LessCompressed)
                );
                (!has_more).then_some(KeepReason::HasDate)
            }
            reason => reason.filter(|_| self.has_camera_data == other.has_camera_data),
        }
    }

    /// Whether their tones or colours differ by more than compression explains, though too little for thumbnails to show it.
    pub fn has_other_tint_than(&self, other: &Self) -> bool {
        let Some((own, theirs)) = self.tint.zip(other.tint) else {
            return false;
        };
        let quality = [self, other]
            .iter()
            .map(|one| one.compression.quality().unwrap_or(60))
            .min()
            .unwrap_or(100);
        let slack = 1.0 + 75.0 / f32::from(quality.max(1));
        let means = |shift: u32| [own, theirs].map(|all| f32::from((all >> shift) as u16) / 64.0);
        let [one, another] = means(0);
        [48, 32, 16].map(means).iter().any(|[a, b]| (a - b).abs() > slack)
            || (one - another).abs() > slack + 0.06 * one.max(another)
    }

    /// Whether the two have the same pixels.
    pub fn is_as_good_as(&self, other: &Self) -> bool {
        self.pixels == other.pixels && self.compression.has_pixels_of(&other.compression)
    }

    fn evidence_over(&self, other: &Self) -> Option<KeepReason> {
        let scale = (self.pixels as f32 / other.pixels as f32).sqrt();
        if self.pixels == other.pixels {
            let reason = self
                .compression
                .reason_over(&other.compression, [self.has_camera_data, other.has_camera_data]);
            // Whoever turns the pixels upright drops the orientation, and moves the blocks with their traces.
            reason.filter(|reason| *reason != KeepReason::LessCompressed || self.is_upright >= other.is_upright)
        } else if scale > 1.0 {
            let is_real = self.detail.is_real_beside(&other.detail, scale) == Some(true);
            (is_real && self.compression.can_stand_for(&other.compression)).then_some(KeepReason::MorePixels)
        } else {
            (other.detail.is_real_beside(&self.detail, 1.0 / scale) == Some(false)).then_some(KeepReason::NotEnlarged)
        }
    }
}
