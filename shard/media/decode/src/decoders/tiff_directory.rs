//! Reads the directories of TIFFs, as far as Exif data, camera raw files and unusual TIFFs need them. TIFF 6.0, section 2.
//!
//! Offsets outside the file count as missing values.

/// Most directories that are read from a file, and most subdirectories of one of them.
const MAX_DIRECTORIES: usize = 32;
/// Bytes of an entry: tag, type, count, and the values or their offset.
const ENTRY_BYTES: usize = 12;
/// The type of values that are two signed numbers.
const SIGNED_FRACTION: u16 = 10;
const DOUBLE: u16 = 12;

pub(crate) const BITS: u16 = 258;
pub(crate) const COMPRESSION: u16 = 259;
pub(crate) const PHOTOMETRIC: u16 = 262;
pub(crate) const STRIPS: u16 = 273;
pub(crate) const ORIENTATION: u16 = 274;
pub(crate) const SAMPLES: u16 = 277;
pub(crate) const STRIP_BYTES: u16 = 279;
const SUB_DIRECTORIES: u16 = 330;
const JPEG: u16 = 513;
const JPEG_BYTES: u16 = 514;
/// The tag in which Panasonic stores the photo.
const PANASONIC_JPEG: u16 = 0x2E;

/// A TIFF and its byte order. The version number is not checked, since raw files have others.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tiff<'a> {
    bytes: &'a [u8],
    pub(super) big_endian: bool,
}

/// A directory: its offset and number of entries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Directory<'a> {
    file: Tiff<'a>,
    at: usize,
    entries: usize,
}

impl<'a> Tiff<'a> {
    pub(crate) fn of(bytes: &'a [u8]) -> Option<Self> {
        let big_endian = match bytes.get(..2)? {
            b"II" => false,
            b"MM" => true,
            _ => return None,
        };
        Some(Self { bytes, big_endian })
    }

    fn short(&self, at: usize) -> Option<u16> {
        let bytes = *self.bytes.get(at..)?.first_chunk()?;
        Some(if self.big_endian {
            u16::from_be_bytes(bytes)
        } else {
            u16::from_le_bytes(bytes)
        })
    }

    fn long(&self, at: usize) -> Option<u32> {
        let bytes = *self.bytes.get(at..)?.first_chunk()?;
        Some(if self.big_endian {
            u32::from_be_bytes(bytes)
        } else {
            u32::from_le_bytes(bytes)
        })
    }

    fn offset(&self, at: usize) -> Option<usize> {
        usize::try_from(self.long(at)?).ok().filter(|&offset| offset != 0)
    }

    /// All directories: the first one, its successors and their subdirectories, each once.
    pub(crate) fn directories(self) -> Vec<Directory<'a>> {
        let mut found: Vec<Directory<'a>> = Vec::new();
        let mut offsets = std::collections::VecDeque::from_iter(self.offset(4));
        while let Some(at) = offsets.pop_front()
            && found.len() < MAX_DIRECTORIES
        {
            let Some(entries) = self.short(at) else { continue };
            if found.iter().any(|known| known.at == at) {
                continue;
            }
            let directory = Directory {
                file: self,
                at,
                entries: entries.into(),
            };
            offsets.extend(self.offset(at + 2 + directory.entries * ENTRY_BYTES));
            offsets.extend(
                directory
                    .numbers(SUB_DIRECTORIES)
                    .filter_map(|offset| usize::try_from(offset).ok())
                    .take(MAX_DIRECTORIES),
            );
            found.push(directory);
        }
        found
    }
}

impl<'a> Directory<'a> {
    /// Offset of the entry of `tag`.
    fn entry(&self, tag: u16) -> Option<usize> {
        (0..self.entries)
            .map(|n| self.at + 2 + n * ENTRY_BYTES)
            .find(|&at| self.file.short(at) == Some(tag))
    }

    pub(crate) fn tags(&self) -> impl Iterator<Item = u16> {
        (0..self.entries).filter_map(|n| self.file.short(self.at + 2 + n * ENTRY_BYTES))
    }

    /// Offset of the value of `tag`, if it fits into the entry.
    pub(crate) fn value_offset(&self, tag: u16) -> Option<usize> {
        self.entry(tag).map(|at| at + 8)
    }

    /// The values of `tag`, and the size of each in bytes.
    fn values(&self, tag: u16) -> Option<(&'a [u8], usize)> {
        let at = self.entry(tag)?;
        let size = match self.file.short(at + 2)? {
            1 | 2 | 6 | 7 => 1,
            3 | 8 => 2,
            4 | 9 | 13 => 4,
            5 | SIGNED_FRACTION | DOUBLE => 8,
            _ => return None,
        };
        let length = usize::try_from(self.file.long(at + 4)?).ok()?.checked_mul(size)?;
        let start = if length <= 4 { at + 8 } else { self.file.offset(at + 8)? };
        Some((self.file.bytes.get(start..start.checked_add(length)?)?, size))
    }

    /// The values of `tag`; none if it is missing or has no integers.
    pub(crate) fn numbers(&self, tag: u16) -> impl Iterator<Item = u32> + use<'a> {
        let (values, size) = self.values(tag).unwrap_or((&[], 1));
        let file = Tiff {
            bytes: values,
            ..self.file
        };
        (0..values.len() / size).filter_map(move |n| match size {
            1 => values.get(n).copied().map(u32::from),
            2 => file.short(n * 2).map(u32::from),
            4 => file.long(n * 4),
            _ => None,
        })
    }

    /// The first value of `tag`.
    pub(crate) fn number(&self, tag: u16) -> Option<u32> {
        self.numbers(tag).next()
    }

    /// The values of `tag` as they are stored.
    pub(crate) fn bytes(&self, tag: u16) -> Option<&'a [u8]> {
        self.values(tag).map(|(bytes, _)| bytes)
    }

    /// The fractions of `tag`; none if it is missing or has another type.
    pub(crate) fn fractions(&self, tag: u16) -> impl Iterator<Item = f64> + use<'a> {
        let kind = self.entry(tag).and_then(|at| self.file.short(at + 2));
        let values = self
            .values(tag)
            .filter(|(_, size)| *size == 8 && kind != Some(DOUBLE))
            .map_or(&[][..], |(values, _)| values);
        let (file, is_signed) = (
            Tiff {
                bytes: values,
                ..self.file
            },
            kind == Some(SIGNED_FRACTION),
        );
        let number = move |at| {
            file.long(at)
                .map(|n| if is_signed { f64::from(n as i32) } else { f64::from(n) })
        };
        (0..values.len() / 8).filter_map(move |n| Some(number(8 * n)? / number(8 * n + 4)?))
    }

    /// The directory whose offset is the value of `tag`.
    pub(crate) fn below(&self, tag: u16) -> Option<Self> {
        let at = usize::try_from(self.number(tag)?).ok()?;
        Some(Self {
            file: self.file,
            at,
            entries: self.file.short(at)?.into(),
        })
    }

    /// The JPEGs that the directory lists and that are stored in one piece.
    pub(crate) fn jpegs(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let piece = |start: u16, length: u16| {
            let (start, length) = (self.number(start)?, self.number(length)?);
            let start = usize::try_from(start).ok()?;
            self.file
                .bytes
                .get(start..start.checked_add(usize::try_from(length).ok()?)?)
        };
        let strip = || match self.number(COMPRESSION) {
            Some(6 | 7) if self.numbers(STRIPS).nth(1).is_none() => piece(STRIPS, STRIP_BYTES),
            _ => None,
        };
        let panasonic = self.bytes(PANASONIC_JPEG);
        let all = [piece(JPEG, JPEG_BYTES), strip(), panasonic].into_iter().flatten();
        all.filter(|bytes| bytes.starts_with(b"\xFF\xD8\xFF"))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A TIFF with `data` at byte 8 and these directories, whose tags have one number each. A directory with the tag
    /// `SUB_DIRECTORIES` has the next one below it, else behind it.
    pub(crate) fn tiff(data: &[u8], directories: &[&[(u16, u32)]]) -> Vec<u8> {
        let mut bytes = [b"II*\0", &(8 + data.len() as u32).to_le_bytes()[..], data].concat();
        for (n, tags) in directories.iter().enumerate() {
            let end = (bytes.len() + 2 + tags.len() * ENTRY_BYTES + 4) as u32;
            bytes.extend((tags.len() as u16).to_le_bytes());
            for &(tag, value) in *tags {
                bytes.extend([&tag.to_le_bytes()[..], &[4, 0, 1, 0, 0, 0]].concat());
                bytes.extend(if tag == SUB_DIRECTORIES { end } else { value }.to_le_bytes());
            }
            let chained = n + 1 < directories.len() && tags.iter().all(|(tag, _)| *tag != SUB_DIRECTORIES);
            bytes.extend(if chained { end } else { 0 }.to_le_bytes());
        }
        bytes
    }

    #[test]
    fn follows_successors_and_subdirectories() {
        let file = tiff(
            b"\xFF\xD8\xFF\xC0",
            &[
                &[(SUB_DIRECTORIES, 0), (ORIENTATION, 6)],
                &[(JPEG, 8), (JPEG_BYTES, 4)],
                &[(PHOTOMETRIC, 3)],
            ],
        );
        let found = Tiff::of(&file).unwrap().directories();
        assert_eq!(
            (found.len(), found[0].number(ORIENTATION), found[2].number(PHOTOMETRIC)),
            (3, Some(6), Some(3))
        );
        assert_eq!(found[1].jpegs().collect::<Vec<_>>(), [b"\xFF\xD8\xFF\xC0"]);
        assert_eq!((found[0].number(PHOTOMETRIC), found[0].jpegs().count()), (None, 0));
    }

    #[test]
    fn a_cycle_ends() {
        let mut file = tiff(&[], &[&[(PHOTOMETRIC, 3)]]);
        let end = file.len() - 4;
        file[end] = 8;
        assert_eq!(Tiff::of(&file).unwrap().directories().len(), 1);
    }

    proptest! {
        #[test]
        fn random_bytes_cause_no_panic(bytes in prop::collection::vec(any::<u8>(), 0..300), first in 0u8..64) {
            let file = [b"II*\0", &[first, 0, 0, 0][..], &bytes].concat();
            for directory in Tiff::of(&file).unwrap().directories() {
                prop_assert!(directory.jpegs().count() <= 3);
                prop_assert!(directory.numbers(SUB_DIRECTORIES).count() <= file.len());
            }
        }
    }
}
