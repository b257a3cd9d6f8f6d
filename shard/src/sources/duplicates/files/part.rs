//! What duplicate detection knows about a frame or page, and about the file that these *parts* form.

use omma_cluster::duplicates::FileAttributesView;
use omma_cluster::file_parts::{self, PAGE_COUNT};
use omma_common::file_attributes::Attributes;
use omma_common::frames::{DURATION, END_SECOND};
use omma_common::ids::{PartPosition, file_of, split_part_id, video_of};
use omma_proto::attributes::strings;
use omma_proto::v1::AttributeValue;

use crate::sources::duplicates::dedup_image::ContentHash;
use crate::sources::duplicates::grouping::MatchedImage;

/// The place of an image in a video or document. Lengths are in the unit of [`PartPosition::offset`].
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::sources::duplicates) struct PartInfo {
    /// The hash of the whole file, or of the part if it records none.
    pub(in crate::sources::duplicates) file_hash: ContentHash,
    pub(super) position: PartPosition,
    pub(super) is_frame: bool,
    /// How long a frame is shown, or 1 for a page.
    pub(super) length: u64,
    /// The duration or the number of pages, or 0 if it is unknown.
    pub(super) file_length: u64,
    /// Whether the image is nearly all black, like the end of a fade. It then has too little detail to be compared.
    pub(super) is_dark: bool,
}

impl PartInfo {
    /// Returns `None` unless the image is a part of a file.
    pub(in crate::sources::duplicates) fn new(
        id: &str,
        content_hash: ContentHash,
        file_attributes: &Attributes,
        colors: Option<&AttributeValue>,
    ) -> Option<Self> {
        if !file_parts::is_part(id, file_attributes) {
            return None;
        }

        let file = FileAttributesView(file_attributes);
        let tenths = |name| {
            let seconds = file.float(name).or_else(|| Some(file.integer(name)? as f64));
            // The cast to `u32` saturates, so that sums of lengths cannot overflow.
            u64::from((seconds.unwrap_or_default() * 10.0).round() as u32)
        };
        let (_, position) = split_part_id(id);
        let is_frame = video_of(id).is_some();
        let (length, file_length) = if is_frame {
            let length = tenths(END_SECOND).saturating_sub(position.offset);
            (length.max(1), tenths(DURATION))
        } else {
            (1, file.integer(PAGE_COUNT).map_or(0, i64::unsigned_abs))
        };

        let file_digest = file_parts::file_digest(file_attributes);
        Some(Self {
            file_hash: file_digest
                .and_then(|digest| digest.first_chunk().copied())
                .unwrap_or(content_hash),
            position,
            is_frame,
            length,
            file_length,
            is_dark: colors == Some(&strings(["black"])),
        })
    }

    /// Returns the offset at which the next part begins.
    pub(super) fn end(&self) -> u64 {
        self.position.offset.saturating_add(self.length)
    }
}

/// A frame or page.
pub(super) struct Part {
    pub(super) image: MatchedImage,
    pub(super) info: PartInfo,
}

/// A video or document.
pub(super) struct File {
    pub(super) id: String,
    /// Equal for identical files. See also [`super::incomplete`].
    pub(super) hash: ContentHash,
    /// The stored parts in the order of their positions. Never empty.
    pub(super) parts: Vec<Part>,
}

impl File {
    /// Returns the files that `images` are parts of, ordered by ID.
    pub(super) fn from_parts(images: Vec<MatchedImage>) -> Vec<Self> {
        let to_part = |image: MatchedImage| {
            Some(Part {
                info: image.part?,
                image,
            })
        };
        let mut parts: Vec<_> = images.into_iter().filter_map(to_part).collect();
        parts.sort_by(|a, b| split_part_id(&a.image.id).cmp(&split_part_id(&b.image.id)));

        let mut files: Vec<Self> = Vec::new();
        for part in parts {
            let id = file_of(&part.image.id);
            match files.last_mut() {
                Some(file) if file.id == id => file.parts.push(part),
                _ => files.push(Self {
                    id: id.to_owned(),
                    hash: part.info.file_hash,
                    parts: vec![part],
                }),
            }
        }

        // Parts disagree if they record no file, or if the file was read again and only some of them were replaced.
        for file in &mut files {
            if file.parts.iter().any(|part| part.info.file_hash != file.hash) {
                let hashes: Vec<_> = file.parts.iter().map(|part| part.info.file_hash).collect();
                let hash = blake3::hash(hashes.as_flattened());
                file.hash = hash.as_bytes().first_chunk().copied().unwrap_or_default();
            }
        }
        files
    }

    pub(super) fn is_video(&self) -> bool {
        self.parts[0].info.is_frame
    }

    /// Returns the duration or the number of pages, including those that are not stored.
    pub(super) fn length(&self) -> u64 {
        let ends = self.parts.iter().map(|part| part.info.end().max(part.info.file_length));
        ends.max().unwrap_or_default()
    }
}
