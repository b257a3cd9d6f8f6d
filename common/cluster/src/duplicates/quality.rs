//! Ranks the copies of an image, and proves that two files have the same pixels.
//!
//! Only equal pixels make a file redundant. Sizes, quality settings and formats do not reveal which of two copies is
//! the original: a copy can be enlarged, sharpened, and saved again at any quality. They only choose the copy to
//! suggest.

#[cfg(test)]
mod tests;

use omma_common::file_attributes::{Attributes, HAS_ORIENTATION_TAG, MISSING_FLAG};
use omma_common::ids::video_of;
use omma_proto::v1::KeepReason;

use super::FileAttributesView;

/// The JPEG quality that is assumed for lossy formats that do not record one.
const ASSUMED_QUALITY: u8 = 60;

/// The properties of a file that decide which of several copies to keep.
///
/// The derived `Ord` compares the fields from top to bottom, and the greater file is the better one to keep. Ranking
/// lower does not make a file safe to delete: that requires [`FileQuality::has_same_pixels`].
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
    /// The image has the size that its camera recorded in the Exif data.
    has_camera_size: bool,
    /// The width of the upright image, or 0 if unknown.
    width: u64,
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
            has_camera_size: file.integer("evidence.native") == Some(1),
            width: side("width"),
            mean_color: file.integer("evidence.tint"),
        }
    }

    /// Whether both files have the same format, dimensions and pixels, so that they can differ only in their metadata.
    pub fn has_same_pixels(&self, other: &Self) -> bool {
        self.pixel_hash.is_some()
            && self.pixel_count > 0
            && self.pixel_hash == other.pixel_hash
            && (self.width, self.pixel_count) == (other.width, other.pixel_count)
            && self.jpeg_quality == other.jpeg_quality
            // Also compare the mean colors, because equal pixel values look different under different color profiles.
            && self.mean_color == other.mean_color
    }

    /// Returns why this file is suggested instead of `other`, which shows the same image, or `None` if there is no
    /// reason. No reason makes `other` redundant.
    pub fn advantage_over(&self, other: &Self) -> Option<KeepReason> {
        if self.is_intact != other.is_intact {
            return self.is_intact.then_some(KeepReason::NotDamaged);
        }
        if self.pixel_count == 0 || other.pixel_count == 0 {
            return None;
        }

        if self.is_enlarged_from(other) {
            None
        } else if other.is_enlarged_from(self) {
            Some(KeepReason::NotUpscaled)
        } else {
            (self.pixel_count > other.pixel_count).then_some(KeepReason::MorePixels)
        }
    }

    /// Whether this file is larger than `other`, although only `other` has the size that its camera recorded.
    fn is_enlarged_from(&self, other: &Self) -> bool {
        self.pixel_count > other.pixel_count && other.has_camera_size && !self.has_camera_size
    }
}
