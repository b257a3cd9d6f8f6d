//! Decides whether one file makes the pixels of another one redundant.
//!
//! A file is only redundant if it has the same pixels as the other file, or is clearly a downscaled copy of it. If two
//! files have the same dimensions but different encodings, neither is redundant. Quality settings, file sizes and
//! formats do not reveal which one is the original: a copy can be re-saved at any quality, and the original may itself
//! have been compressed twice.

mod detail;
#[cfg(test)]
mod tests;

use omma_proto::v1::KeepReason;

use self::detail::Detail;
use super::FileAttributesView;
use crate::file_attributes::{Attributes, HAS_ORIENTATION_TAG, MISSING_FLAG};
use crate::ids::video_of;

/// The JPEG quality that is assumed for lossy formats that do not record one.
const ASSUMED_QUALITY: u8 = 60;
/// Bounds how far JPEG compression shifts the mean of a color channel, on a scale from 0 to 255. The bound is
/// `COMPRESSION_COLOR_SHIFT / quality`, plus 1 for rounding.
const COMPRESSION_COLOR_SHIFT: f32 = 75.0;
/// The additional tolerance for the mean saturation, as a fraction of its value.
const RELATIVE_SATURATION_TOLERANCE: f32 = 0.06;

/// The properties of a file that decide which of several copies to keep.
///
/// The derived `Ord` compares the fields from top to bottom, and the greater file is the better one to keep. Ranking
/// lower does not make a file safe to delete: only [`FileQuality::makes_redundant`] decides that.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileQuality {
    /// The file is neither missing nor damaged.
    pub is_intact: bool,
    /// The image is not a page of a document or a frame of a video.
    pub is_whole_file: bool,
    /// Width times height, or 0 if unknown.
    pub pixel_count: u64,
    /// The file records a capture time or a camera.
    pub has_camera_data: bool,
    /// The file's `software` attribute is not a known image editor.
    pub is_unedited: bool,
    /// The file has an Exif orientation tag. That suggests an original, because programs that rotate the pixels remove
    /// the tag.
    pub has_orientation: bool,
    /// The JPEG quality from 1 to 100. It is 100 for lossless formats. Other lossy formats are assumed to have a medium
    /// quality, so that they rank above a heavily compressed JPEG.
    pub jpeg_quality: u8,
    /// A hash of the format and the pixels.
    pixel_hash: Option<i64>,
    /// Measurements of the image's fine detail, which reveal whether it was upscaled or downscaled.
    detail: Detail,
    /// The mean red, green, blue and saturation, packed into 16 bits each. See `omma_forensics::mean_color`.
    mean_color: Option<i64>,
}

impl FileQuality {
    /// Reads the quality of the image `id` from its file attributes.
    pub fn new(id: &str, attributes: &Attributes) -> Self {
        let file = FileAttributesView(attributes);
        let side = |name| file.integer(name).map_or(0, i64::unsigned_abs);
        let is_video_frame = video_of(id).is_some();
        let recorded_quality = file.integer("quality").and_then(|quality| u8::try_from(quality).ok());

        // The "evidence.*" attributes are internal measurements that serve to tell an original from its copies.
        Self {
            is_intact: !file.flag(MISSING_FLAG) && !file.has_detected_property("damage"),
            is_whole_file: file.integer("page").is_none() && !is_video_frame,
            pixel_count: side("width").saturating_mul(side("height")),
            has_camera_data: file.has_recorded_date() || file.string("camera").is_some(),
            is_unedited: !file.was_saved_by_editor(),
            has_orientation: file.integer(HAS_ORIENTATION_TAG).is_some(),
            jpeg_quality: recorded_quality.unwrap_or(ASSUMED_QUALITY),
            pixel_hash: file.integer("evidence.pixels"),
            detail: Detail::from_file(file),
            mean_color: file.integer("evidence.tint"),
        }
    }

    /// Whether this file makes the pixels of `copy` redundant. The caller must have verified that both show the same
    /// image.
    pub fn makes_redundant(&self, copy: &Self) -> bool {
        self.has_same_pixels(copy) || self.advantage_over(copy) == Some(KeepReason::MorePixels)
    }

    /// Whether both files have the same format and pixels, so that they can differ only in their metadata.
    pub fn has_same_pixels(&self, other: &Self) -> bool {
        self.pixel_hash.is_some()
            && self.pixel_hash == other.pixel_hash
            && self.pixel_count == other.pixel_count
            && self.jpeg_quality == other.jpeg_quality
            // Also compare the mean colors, because equal pixel values look different under different color profiles.
            && self.mean_color == other.mean_color
    }

    /// Returns why this file is preferred to `other`, which shows the same image, or `None` if there is no clear
    /// reason.
    ///
    /// Only [`KeepReason::MorePixels`] makes `other` redundant. The other reasons only choose which file to suggest
    /// when the user reviews the duplicates.
    pub fn advantage_over(&self, other: &Self) -> Option<KeepReason> {
        if self.is_intact != other.is_intact {
            return self.is_intact.then_some(KeepReason::NotDamaged);
        }
        if [self, other]
            .iter()
            .any(|file| file.pixel_count == 0 || file.pixel_hash.is_none())
        {
            return None;
        }

        let scale = (self.pixel_count as f32 / other.pixel_count as f32).sqrt();
        if self.pixel_count > other.pixel_count && self.detail.is_source_of(&other.detail, scale) {
            Some(KeepReason::MorePixels)
        } else if self.pixel_count < other.pixel_count && other.detail.is_upscaled_from(&self.detail, 1.0 / scale) {
            Some(KeepReason::NotUpscaled)
        } else {
            None
        }
    }

    /// Whether the mean colors of both files differ by more than compression explains.
    ///
    /// This detects changes of brightness, white balance and saturation that are too slight for the comparison of
    /// thumbnails.
    pub fn has_different_colors(&self, other: &Self) -> bool {
        let (Some(left), Some(right)) = (self.mean_color, other.mean_color) else {
            return false;
        };
        let [left_rgb @ .., left_saturation] = unpack_means(left);
        let [right_rgb @ .., right_saturation] = unpack_means(right);

        let lower_quality = self.jpeg_quality.min(other.jpeg_quality).max(1);
        let tolerance = 1.0 + COMPRESSION_COLOR_SHIFT / f32::from(lower_quality);
        let saturation_tolerance = tolerance + RELATIVE_SATURATION_TOLERANCE * left_saturation.max(right_saturation);

        let channel_differs = (0..3).any(|channel| (left_rgb[channel] - right_rgb[channel]).abs() > tolerance);
        channel_differs || (left_saturation - right_saturation).abs() > saturation_tolerance
    }
}

/// Unpacks the means of red, green, blue and saturation into values from 0 to 255. Each is stored as a 16-bit
/// fixed-point number with 6 fractional bits, with red in the highest 16 bits.
fn unpack_means(packed: i64) -> [f32; 4] {
    [48, 32, 16, 0].map(|shift| f32::from((packed >> shift) as u16) / 64.0)
}
