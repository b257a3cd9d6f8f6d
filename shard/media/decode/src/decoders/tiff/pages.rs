//! Finds the pages of a TIFF or BigTIFF: its chain of directories, excluding previews and masks (TIFF 6.0, section 2).

use std::borrow::Cow;
use std::collections::HashSet;

use omma_media::MAX_PAGES;

const BIGTIFF_VERSION: u8 = 43;
const NEW_SUBFILE_TYPE: u64 = 254;
/// The bits of [`NEW_SUBFILE_TYPE`] that mark a reduced-resolution preview or a transparency mask.
const PREVIEW_OR_MASK: u64 = 0b101;

/// Returns a TIFF whose first directory is the page with the zero-based `index`, and the number of pages.
///
/// Returns `None` if there is no such page.
pub(crate) fn select_page(tiff: &[u8], index: u32) -> Option<(Cow<'_, [u8]>, u32)> {
    let is_bigtiff = tiff.get(2..4)?.contains(&BIGTIFF_VERSION);
    let offset_bytes = if is_bigtiff { 8 } else { 4 };
    let reader = Reader {
        tiff,
        is_big_endian: tiff.starts_with(b"MM"),
        offset_bytes,
    };
    let pages = reader.page_offsets();
    let page_count = pages.len().max(1) as u32;

    // A file without pages is also returned unchanged, so that the decoder reports what is wrong with it.
    let starts_with_first_page = pages
        .first()
        .is_none_or(|first| reader.first_directory() == Some(*first));
    if index == 0 && starts_with_first_page {
        return Some((Cow::Borrowed(tiff), page_count));
    }

    // In a copy of the file, replace the header's offset of the first directory with that of the page's directory. That
    // header field is at bytes 4..8 in a TIFF, and 8..16 in a BigTIFF.
    let mut offset = pages.get(index as usize)?.to_le_bytes()[..offset_bytes].to_vec();
    if reader.is_big_endian {
        offset.reverse();
    }
    let patched = [&tiff[..offset_bytes], &offset, &tiff[2 * offset_bytes..]].concat();
    Some((Cow::Owned(patched), page_count))
}

struct Reader<'a> {
    tiff: &'a [u8],
    is_big_endian: bool,
    /// The size of a file offset: 4 in a TIFF, and 8 in a BigTIFF.
    offset_bytes: usize,
}

impl Reader<'_> {
    /// Reads an unsigned integer of `length` bytes.
    fn read_integer(&self, position: usize, length: usize) -> Option<u64> {
        let bytes = self.tiff.get(position..)?.get(..length)?.iter();
        let append = |value: u64, byte: &u8| value << 8 | u64::from(*byte);
        Some(if self.is_big_endian {
            bytes.fold(0, append)
        } else {
            bytes.rev().fold(0, append)
        })
    }

    /// Reads the offset of the first directory from the header: 4 bytes at position 4 in a TIFF, or 8 bytes at position
    /// 8 in a BigTIFF.
    fn first_directory(&self) -> Option<u64> {
        self.read_integer(self.offset_bytes, self.offset_bytes)
    }

    /// Returns the offset of each page's directory. Stops at [`MAX_PAGES`] + 1, so that callers can detect too many
    /// pages.
    fn page_offsets(&self) -> Vec<u64> {
        let mut pages = Vec::new();
        let mut visited = HashSet::new();
        let mut next = self.first_directory();

        while let Some(offset) = next
            && offset != 0
            && pages.len() <= MAX_PAGES as usize
            && visited.insert(offset)
        {
            // A truncated directory counts as a page, so that the decoder reports the damage.
            let (is_page, successor) = self.read_directory(offset).unwrap_or((true, None));
            if is_page {
                pages.push(offset);
            }
            next = successor;
        }
        pages
    }

    /// Returns whether the directory at `offset` is a page, and the offset of its successor.
    fn read_directory(&self, offset: u64) -> Option<(bool, Option<u64>)> {
        let offset = usize::try_from(offset).ok()?;
        // A directory consists of the number of entries, the entries, and the offset of the next directory. An entry
        // has a tag and a type (4 bytes together), then a count and a value, each as wide as a file offset.
        let count_bytes = if self.offset_bytes == 8 { 8 } else { 2 };
        let entry_bytes = 4 + 2 * self.offset_bytes;

        let entry_count = usize::try_from(self.read_integer(offset, count_bytes)?).ok()?;
        let first_entry = offset + count_bytes;
        let end = entry_count
            .checked_mul(entry_bytes)?
            .checked_add(first_entry)
            .filter(|end| *end <= self.tiff.len())?;

        // Entries are sorted by tag, and `NEW_SUBFILE_TYPE` is the lowest tag, so it can only be the first entry.
        let subfile_type = if self.read_integer(first_entry, 2) == Some(NEW_SUBFILE_TYPE) {
            self.read_integer(first_entry + 4 + self.offset_bytes, 4)?
        } else {
            0
        };
        let is_page = entry_count > 0 && subfile_type & PREVIEW_OR_MASK == 0;
        Some((is_page, self.read_integer(end, self.offset_bytes)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::decoders::tiff_directory::Tiff;
    use crate::decoders::tiff_directory::tests::tiff;

    #[test]
    fn previews_and_masks_are_not_pages() {
        // The subfile types (tag 254) are: preview, full image, mask, and page. The width (tag 256) tells them apart.
        let kinds = [1, 0, 4, 2].map(|kind| [(254, kind), (256, 10 + kind)]);
        let mut file = tiff(&[], &kinds.each_ref().map(|tags| &tags[..]));
        // The last directory leads back to the first, which is at offset 8.
        let end = file.len() - 4;
        file[end] = 8;
        let width = |n| {
            select_page(&file, n).map(|(page, count)| (Tiff::new(&page).unwrap().directories()[0].integer(256), count))
        };
        assert_eq!([0, 1, 2].map(width), [Some((Some(10), 2)), Some((Some(12), 2)), None]);
    }

    #[test]
    fn a_truncated_directory_counts_as_a_page() {
        let file = tiff(&[], &[&[(256, 1)], &[(256, 2)], &[(256, 3)]]);
        assert_eq!(select_page(&file[..30], 0).unwrap().1, 2);
    }

    proptest! {
        #[test]
        fn random_bytes_cause_no_panic(bytes in prop::collection::vec(prop_oneof![0u8..40, any::<u8>()], 0..200), n in 0..3u32) {
            for start in [&b"II*\0"[..], b"MM\0+"] {
                select_page(&[start, &bytes].concat(), n);
            }
        }
    }
}
