//! Finds the pages of a TIFF or BigTIFF: its chain of directories, without previews and masks. TIFF 6.0, section 2.

use std::borrow::Cow;
use std::collections::HashSet;

use crate::rendition::MAX_PAGES;

const SUBFILE_TYPE: u64 = 254;
/// Its bits for a smaller version of another picture, and for a mask.
const NO_PAGE: u64 = 0b101;

/// A TIFF that begins with page `number`, from 0, and the number of pages. `None` if there is no such page.
pub(crate) fn page(tiff: &[u8], number: u32) -> Option<(Cow<'_, [u8]>, u32)> {
    let layout = Layout {
        tiff,
        is_big_endian: tiff.starts_with(b"MM"),
        width: if tiff.get(2..4)?.contains(&43) { 8 } else { 4 },
    };
    let (pages, width) = (layout.pages(), layout.width);
    let count = pages.len().max(1) as u32;
    if number == 0
        && pages
            .first()
            .is_none_or(|first| layout.number(width, width) == Some(*first))
    {
        // The decoder reports what is wrong with it.
        return Some((Cow::Borrowed(tiff), count));
    }
    let mut offset = pages.get(number as usize)?.to_le_bytes()[..width].to_vec();
    if layout.is_big_endian {
        offset.reverse();
    }
    Some((
        Cow::Owned([&tiff[..width], &offset, &tiff[2 * width..]].concat()),
        count,
    ))
}

struct Layout<'a> {
    tiff: &'a [u8],
    is_big_endian: bool,
    /// Bytes of an offset. That of the first directory is at this offset, too.
    width: usize,
}

impl Layout<'_> {
    fn number(&self, at: usize, bytes: usize) -> Option<u64> {
        let (bytes, add) = (self.tiff.get(at..)?.get(..bytes)?.iter(), |sum: u64, byte: &u8| {
            sum << 8 | u64::from(*byte)
        });
        Some(if self.is_big_endian {
            bytes.fold(0, add)
        } else {
            bytes.rev().fold(0, add)
        })
    }

    /// The offsets of their directories; at most one more than [`MAX_PAGES`].
    fn pages(&self) -> Vec<u64> {
        let (mut pages, mut seen, mut next) = (Vec::new(), HashSet::new(), self.number(self.width, self.width));
        while let Some(at) = next.filter(|at| *at != 0 && pages.len() <= MAX_PAGES as usize && seen.insert(*at)) {
            // That of a file that is cut off counts, so that its decoder reports it.
            let (is_page, successor) = self.directory(at).unwrap_or((true, None));
            pages.extend(is_page.then_some(at));
            next = successor;
        }
        pages
    }

    /// Whether it is a page, and the offset of the next one.
    fn directory(&self, at: u64) -> Option<(bool, Option<u64>)> {
        let (at, count_bytes, entry_bytes) = (
            usize::try_from(at).ok()?,
            if self.width == 8 { 8 } else { 2 },
            4 + 2 * self.width,
        );
        let count = usize::try_from(self.number(at, count_bytes)?).ok()?;
        let first = at + count_bytes;
        let end = count
            .checked_mul(entry_bytes)?
            .checked_add(first)
            .filter(|end| *end <= self.tiff.len())?;
        // Tags ascend, and this is the least one.
        let kind = if self.number(first, 2) == Some(SUBFILE_TYPE) {
            self.number(first + 4 + self.width, 4)?
        } else {
            0
        };
        Some((count > 0 && kind & NO_PAGE == 0, self.number(end, self.width)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::decoders::tiff_directory::Tiff;
    use crate::decoders::tiff_directory::tests::tiff;

    #[test]
    fn previews_and_masks_are_no_pages() {
        let kinds = [1, 0, 4, 2].map(|kind| [(254, kind), (256, 10 + kind)]);
        let mut file = tiff(&[], &kinds.each_ref().map(|tags| &tags[..]));
        // The last directory leads back to the first.
        let end = file.len() - 4;
        file[end] = 8;
        let width =
            |n| page(&file, n).map(|(page, count)| (Tiff::of(&page).unwrap().directories()[0].number(256), count));
        assert_eq!([0, 1, 2].map(width), [Some((Some(10), 2)), Some((Some(12), 2)), None]);
    }

    #[test]
    fn a_lost_directory_is_a_page() {
        let file = tiff(&[], &[&[(256, 1)], &[(256, 2)], &[(256, 3)]]);
        assert_eq!(page(&file[..30], 0).unwrap().1, 2);
    }

    proptest! {
        #[test]
        fn random_bytes_cause_no_panic(bytes in prop::collection::vec(prop_oneof![0u8..40, any::<u8>()], 0..200), n in 0..3u32) {
            for start in [&b"II*\0"[..], b"MM\0+"] {
                page(&[start, &bytes].concat(), n);
            }
        }
    }
}
