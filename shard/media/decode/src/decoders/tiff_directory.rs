//! A minimal reader for TIFF image file directories (TIFF 6.0, section 2), for Exif blocks, camera raw files and
//! unusual TIFFs.
//!
//! A value whose offset is outside the file is treated as missing.
//!
//! A directory consists of a 2-byte entry count, the entries, and the offset of the next directory (its successor). An
//! entry has the tag at byte 0, the field type at byte 2, and the number of values at byte 4. Bytes 8 to 11 hold the
//! values if they fit, and otherwise their file offset.

use std::collections::VecDeque;

use image::metadata::Orientation;

/// The maximum number of directories that are read from a file, and of subdirectories of one directory.
const MAX_DIRECTORIES: usize = 32;
/// The size of a directory entry: the tag, the type, the count, and the values or their offset.
const ENTRY_BYTES: usize = 12;

// Field types.
const BYTE: u16 = 1;
const ASCII: u16 = 2;
const SHORT: u16 = 3;
const LONG: u16 = 4;
const RATIONAL: u16 = 5;
const SBYTE: u16 = 6;
const UNDEFINED: u16 = 7;
const SSHORT: u16 = 8;
const SLONG: u16 = 9;
const SRATIONAL: u16 = 10;
const DOUBLE: u16 = 12;
const IFD: u16 = 13;

// Values of the tag `COMPRESSION`.
pub(super) const OLD_JPEG_COMPRESSION: u32 = 6;
pub(super) const JPEG_COMPRESSION: u32 = 7;

// Tags.
pub(crate) const BITS_PER_SAMPLE: u16 = 258;
pub(crate) const COMPRESSION: u16 = 259;
pub(crate) const PHOTOMETRIC: u16 = 262;
pub(crate) const STRIP_OFFSETS: u16 = 273;
pub(crate) const ORIENTATION: u16 = 274;
pub(crate) const SAMPLES_PER_PIXEL: u16 = 277;
pub(crate) const STRIP_BYTE_COUNTS: u16 = 279;
const SUB_DIRECTORIES: u16 = 330;
const JPEG_OFFSET: u16 = 513;
const JPEG_LENGTH: u16 = 514;
/// The tag in which Panasonic raw files store their JPEG preview.
const PANASONIC_JPEG: u16 = 0x2E;

/// A TIFF and its byte order. The version number is not checked, because raw files use nonstandard ones.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tiff<'a> {
    bytes: &'a [u8],
    pub(super) is_big_endian: bool,
}

/// An image file directory (IFD): a list of tags and their values.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Directory<'a> {
    file: Tiff<'a>,
    position: usize,
    entry_count: usize,
}

impl<'a> Tiff<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Option<Self> {
        let is_big_endian = match bytes.get(..2)? {
            b"II" => false,
            b"MM" => true,
            _ => return None,
        };
        Some(Self { bytes, is_big_endian })
    }

    fn read_u16(&self, position: usize) -> Option<u16> {
        let bytes = *self.bytes.get(position..)?.first_chunk()?;
        Some(if self.is_big_endian {
            u16::from_be_bytes(bytes)
        } else {
            u16::from_le_bytes(bytes)
        })
    }

    fn read_u32(&self, position: usize) -> Option<u32> {
        let bytes = *self.bytes.get(position..)?.first_chunk()?;
        Some(if self.is_big_endian {
            u32::from_be_bytes(bytes)
        } else {
            u32::from_le_bytes(bytes)
        })
    }

    /// Reads a file offset. An offset of 0 means that there is no target.
    fn read_offset(&self, position: usize) -> Option<usize> {
        usize::try_from(self.read_u32(position)?)
            .ok()
            .filter(|&offset| offset != 0)
    }

    /// Returns the first directory, its successors and their subdirectories, in breadth-first order without duplicates.
    pub(crate) fn directories(self) -> Vec<Directory<'a>> {
        let mut directories: Vec<Directory<'a>> = Vec::new();
        // The offset of the first directory follows the byte order and the version.
        let mut queue: VecDeque<usize> = self.read_offset(4).into_iter().collect();

        while let Some(position) = queue.pop_front()
            && directories.len() < MAX_DIRECTORIES
        {
            let Some(entry_count) = self.read_u16(position) else {
                continue;
            };
            if directories.iter().any(|directory| directory.position == position) {
                continue;
            }
            let directory = Directory {
                file: self,
                position,
                entry_count: entry_count.into(),
            };

            if let Some(successor) = self.read_offset(position + 2 + directory.entry_count * ENTRY_BYTES) {
                queue.push_back(successor);
            }
            let subdirectories = directory
                .integers(SUB_DIRECTORIES)
                .filter_map(|offset| usize::try_from(offset).ok());
            queue.extend(subdirectories.take(MAX_DIRECTORIES));
            directories.push(directory);
        }
        directories
    }
}

impl<'a> Directory<'a> {
    /// Returns the file offset of the entry for `tag`.
    fn entry_offset(&self, tag: u16) -> Option<usize> {
        (0..self.entry_count)
            .map(|index| self.position + 2 + index * ENTRY_BYTES)
            .find(|&position| self.file.read_u16(position) == Some(tag))
    }

    pub(crate) fn tags(&self) -> impl Iterator<Item = u16> {
        (0..self.entry_count).filter_map(|index| self.file.read_u16(self.position + 2 + index * ENTRY_BYTES))
    }

    /// Returns the file offset of the least significant byte of the first value of `tag`. Returns `None` unless the
    /// values are stored in the directory entry itself.
    pub(crate) fn low_byte_offset(&self, tag: u16) -> Option<usize> {
        let (values, size) = self.values(tag)?;
        if !(1..=4).contains(&values.len()) {
            return None;
        }

        let start = self.entry_offset(tag)? + 8;
        Some(if self.file.is_big_endian {
            start + size - 1
        } else {
            start
        })
    }

    /// Returns the raw values of `tag`, and the size of one value in bytes.
    fn values(&self, tag: u16) -> Option<(&'a [u8], usize)> {
        let position = self.entry_offset(tag)?;
        let size = match self.file.read_u16(position + 2)? {
            BYTE | ASCII | SBYTE | UNDEFINED => 1,
            SHORT | SSHORT => 2,
            LONG | SLONG | IFD => 4,
            RATIONAL | SRATIONAL | DOUBLE => 8,
            _ => return None,
        };
        let length = usize::try_from(self.file.read_u32(position + 4)?)
            .ok()?
            .checked_mul(size)?;
        let start = if length <= 4 {
            position + 8
        } else {
            self.file.read_offset(position + 8)?
        };
        Some((self.file.bytes.get(start..start.checked_add(length)?)?, size))
    }

    /// Iterates over the integer values of `tag`. It is empty if the tag is missing or has another type.
    pub(crate) fn integers(&self, tag: u16) -> impl Iterator<Item = u32> + use<'a> {
        let (values, size) = self.values(tag).unwrap_or((&[], 1));
        let file = Tiff {
            bytes: values,
            ..self.file
        };
        (0..values.len() / size).filter_map(move |index| match size {
            1 => values.get(index).copied().map(u32::from),
            2 => file.read_u16(index * 2).map(u32::from),
            4 => file.read_u32(index * 4),
            _ => None,
        })
    }

    /// Returns the first integer value of `tag`.
    pub(crate) fn integer(&self, tag: u16) -> Option<u32> {
        self.integers(tag).next()
    }

    /// Returns the orientation, if the directory has a valid one.
    pub(crate) fn orientation(&self) -> Option<Orientation> {
        Orientation::from_exif(self.integer(ORIENTATION)?.try_into().ok()?)
    }

    /// Returns the raw bytes of the values of `tag`.
    pub(crate) fn bytes(&self, tag: u16) -> Option<&'a [u8]> {
        self.values(tag).map(|(bytes, _)| bytes)
    }

    /// Iterates over the rational values of `tag`. It is empty if the tag is missing or has another type.
    pub(crate) fn rationals(&self, tag: u16) -> impl Iterator<Item = f64> + use<'a> {
        let field_type = self
            .entry_offset(tag)
            .and_then(|position| self.file.read_u16(position + 2));
        let values: &'a [u8] = match self.values(tag) {
            Some((values, 8)) if field_type != Some(DOUBLE) => values,
            _ => &[],
        };
        let file = Tiff {
            bytes: values,
            ..self.file
        };

        // A rational consists of two 32-bit integers: the numerator and the denominator.
        let is_signed = field_type == Some(SRATIONAL);
        let read_integer = move |position: usize| {
            let term = file.read_u32(position)?;
            Some(if is_signed {
                f64::from(term as i32)
            } else {
                f64::from(term)
            })
        };
        (0..values.len() / 8).filter_map(move |index| Some(read_integer(8 * index)? / read_integer(8 * index + 4)?))
    }

    /// Returns the directory whose offset is the value of `tag`.
    pub(crate) fn subdirectory(&self, tag: u16) -> Option<Self> {
        let position = usize::try_from(self.integer(tag)?).ok()?;
        Some(Self {
            file: self.file,
            position,
            entry_count: self.file.read_u16(position)?.into(),
        })
    }

    /// Iterates over the embedded JPEGs that this directory references and that are stored contiguously.
    pub(crate) fn jpegs(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let byte_range = |offset_tag: u16, length_tag: u16| {
            let start = usize::try_from(self.integer(offset_tag)?).ok()?;
            let length = usize::try_from(self.integer(length_tag)?).ok()?;
            self.file.bytes.get(start..start.checked_add(length)?)
        };

        let is_jpeg_compressed = matches!(self.integer(COMPRESSION), Some(OLD_JPEG_COMPRESSION | JPEG_COMPRESSION));
        let single_strip = if is_jpeg_compressed && self.integers(STRIP_OFFSETS).nth(1).is_none() {
            byte_range(STRIP_OFFSETS, STRIP_BYTE_COUNTS)
        } else {
            None
        };

        // Only the candidates that begin with the JPEG signature are returned.
        let candidates = [
            byte_range(JPEG_OFFSET, JPEG_LENGTH),
            single_strip,
            self.bytes(PANASONIC_JPEG),
        ];
        candidates
            .into_iter()
            .flatten()
            .filter(|bytes| bytes.starts_with(b"\xFF\xD8\xFF"))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Builds a TIFF with `data` at offset 8, followed by `directories`, in which each tag has one value of type LONG.
    ///
    /// A directory with the tag `SUB_DIRECTORIES` gets the next directory as its child. Others get it as their
    /// successor.
    pub(crate) fn tiff(data: &[u8], directories: &[&[(u16, u32)]]) -> Vec<u8> {
        let mut bytes = [b"II*\0", &(8 + data.len() as u32).to_le_bytes()[..], data].concat();
        for (index, tags) in directories.iter().enumerate() {
            let end = (bytes.len() + 2 + tags.len() * ENTRY_BYTES + 4) as u32;
            bytes.extend((tags.len() as u16).to_le_bytes());
            for &(tag, value) in *tags {
                // The tag is followed by the field type (4 = LONG) and the number of values (1).
                bytes.extend([&tag.to_le_bytes()[..], &[4, 0, 1, 0, 0, 0]].concat());
                bytes.extend(if tag == SUB_DIRECTORIES { end } else { value }.to_le_bytes());
            }
            let has_successor = index + 1 < directories.len() && tags.iter().all(|(tag, _)| *tag != SUB_DIRECTORIES);
            bytes.extend(if has_successor { end } else { 0 }.to_le_bytes());
        }
        bytes
    }

    #[test]
    fn follows_successors_and_subdirectories() {
        let file = tiff(
            b"\xFF\xD8\xFF\xC0",
            &[
                &[(SUB_DIRECTORIES, 0), (ORIENTATION, 6)],
                &[(JPEG_OFFSET, 8), (JPEG_LENGTH, 4)],
                &[(PHOTOMETRIC, 3)],
            ],
        );
        let found = Tiff::new(&file).unwrap().directories();
        assert_eq!(
            (
                found.len(),
                found[0].integer(ORIENTATION),
                found[2].integer(PHOTOMETRIC)
            ),
            (3, Some(6), Some(3))
        );
        assert_eq!(found[1].jpegs().collect::<Vec<_>>(), [b"\xFF\xD8\xFF\xC0"]);
        assert_eq!((found[0].integer(PHOTOMETRIC), found[0].jpegs().count()), (None, 0));
    }

    #[test]
    fn a_cycle_of_directories_is_read_once() {
        let mut file = tiff(&[], &[&[(PHOTOMETRIC, 3)]]);
        // Make the directory, which is at offset 8, its own successor.
        let end = file.len() - 4;
        file[end] = 8;
        assert_eq!(Tiff::new(&file).unwrap().directories().len(), 1);
    }

    proptest! {
        #[test]
        fn random_bytes_cause_no_panic(bytes in prop::collection::vec(any::<u8>(), 0..300), first in 0u8..64) {
            let file = [b"II*\0", &[first, 0, 0, 0][..], &bytes].concat();
            for directory in Tiff::new(&file).unwrap().directories() {
                prop_assert!(directory.jpegs().count() <= 3);
                prop_assert!(directory.integers(SUB_DIRECTORIES).count() <= file.len());
            }
        }
    }

    #[test]
    fn finds_the_low_byte_of_big_endian_integers() {
        for (field_type, value) in [(BYTE, vec![3_u8]), (SHORT, vec![0, 3]), (LONG, vec![0, 0, 0, 3])] {
            // The file has a header and one directory entry, and ends right after the entry's value.
            let mut file = b"MM\0*\0\0\0\x08\0\x01".to_vec();
            file.extend(PHOTOMETRIC.to_be_bytes());
            file.extend(field_type.to_be_bytes());
            file.extend(1_u32.to_be_bytes());
            file.extend(value);

            let directory = Tiff::new(&file).unwrap().directories()[0];
            assert_eq!(directory.low_byte_offset(PHOTOMETRIC), Some(file.len() - 1));
        }
    }
}
