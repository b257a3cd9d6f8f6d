//! Hashes the tags of an Exif block or a TIFF (CIPA DC-008, TIFF 6.0). Duplicate detection uses the digests to find
//! metadata that would be lost if a copy were deleted.

use omma_media::metadata::{LOCATION_DIGEST, add_xmp_packet};

use super::FileDigests;
use crate::decoders::tiff_directory::{Directory, Tiff};
use crate::metadata::XMP_TAG;
use crate::metadata::exif::{EXIF_DIRECTORY, GPS_DIRECTORY};

/// The maximum number of tags in a directory, since each lookup takes linear time. If a directory has more, the caller
/// hashes the block as a whole.
const MAX_TAGS: usize = 256;

/// Adds each tag of `block` to the digests. Returns `None` if a part of the block cannot be read.
pub(super) fn add_tags(digests: &mut FileDigests, block: &[u8]) -> Option<()> {
    // The block must begin with a little-endian or big-endian TIFF signature.
    if !block.starts_with(b"II*\0") && !block.starts_with(b"MM\0*") {
        return None;
    }
    // The directories after the first one describe the thumbnail or further pages.
    let root = *Tiff::new(block)?.directories().first()?;

    add_directory(digests, root, digest_name)?;
    for tag in root.tags() {
        match tag {
            EXIF_DIRECTORY => add_directory(digests, root.subdirectory(tag)?, digest_name)?,
            GPS_DIRECTORY => add_directory(digests, root.subdirectory(tag)?, |_| LOCATION_DIGEST)?,
            _ => {}
        }
    }
    Some(())
}

/// Adds each tag of `directory` to the digest that `digest_name_for_tag` names. Returns `None` if the directory has too
/// many tags, a repeated tag, or an unreadable value.
fn add_directory(
    digests: &mut FileDigests,
    directory: Directory<'_>,
    digest_name_for_tag: fn(u16) -> &'static str,
) -> Option<()> {
    let mut seen_tags = Vec::new();
    for tag in directory.tags() {
        if seen_tags.len() == MAX_TAGS || seen_tags.contains(&tag) {
            return None;
        }
        seen_tags.push(tag);

        if tag == XMP_TAG {
            add_xmp_packet(&mut digests.xmp, directory.bytes(tag)?);
        } else if !describes_encoding(tag) {
            digests
                .exif
                .add_field(digest_name_for_tag(tag), &tag.to_be_bytes(), directory.bytes(tag)?);
        }
    }
    Some(())
}

/// Whether a tag only says how and when the file was written. Such tags differ between copies, and are not hashed.
fn describes_encoding(tag: u16) -> bool {
    matches!(
        tag,
        // The size, layout and resolution of the pixels, and their orientation.
        254..=259 | 262 | 266 | 273 | 274 | 277..=279 | 282..=284 | 296 | 317..=325 | 338 | 339 | 347 | 512..=532
        // The software and the modification time.
        | 305 | 306 | 0x9010 | 0x9290
        // Format versions, the color space and profile, and the size again.
        | 0x8773 | 0x9000 | 0x9101 | 0x9102 | 0xA000..=0xA003
        // Offsets of other directories, and padding.
        | EXIF_DIRECTORY | GPS_DIRECTORY | 0xA005 | 0xEA1C
    )
}

/// Returns the name of the digest that a tag is added to. If only one of two duplicates has the tag, users see this
/// name as the metadata that would be lost.
fn digest_name(tag: u16) -> &'static str {
    match tag {
        270 => "caption",
        315 | 0x9C9D => "artist",
        0x4746 => "rating",
        0x8298 => "copyright",
        0x83BB => "IPTC",
        0x927C => "maker_note",
        0x9286 | 0x9C9C => "comment",
        0x9C9B => "title",
        0x9C9E => "keywords",
        _ => "Exif_data",
    }
}
