//! Decodes HEIC, the format of phones: a still picture in the video format HEVC, or a grid of them.

use heic_rs::context::Context;
use heic_rs::{DecodeOptions, Error, PixelLayout};
use image::error::{DecodingError, ImageError, ImageFormatHint};
use image::{ColorType, ImageDecoder, ImageResult};

use crate::error::unsupported_feature;

/// Memory that the decoder needs per coded pixel, in bytes: three planes of 16 bits, two of them smaller in most
/// pictures, and data about its blocks.
pub(crate) const BYTES_PER_PIXEL: u64 = 7;
/// Most tiles of a grid; phones use about 200.
const MAX_TILES: usize = 1024;
/// Most bytes that are read of a parameter set: its size is among the first.
const MAX_PARAMETER_BYTES: usize = 256;
/// Type of a sequence parameter set, in the middle six bits of its first byte.
const SEQUENCE_PARAMETERS: u8 = 33;

/// A HEIC file whose boxes have been read.
pub(crate) struct HeicDecoder<'a> {
    file: &'a [u8],
    /// Width and height of the upright picture.
    size: (u32, u32),
    alpha: bool,
    profile: Option<&'a [u8]>,
    /// Number of coded pixels in all pictures of the grid, from their own headers.
    pub(crate) coded: u64,
}

impl<'a> HeicDecoder<'a> {
    pub(crate) fn new(file: &'a [u8]) -> heic_rs::Result<Self> {
        let (info, context) = (heic_rs::probe(file)?, Context::open(file)?);
        let mut coded = coded(&context, info.primary_item)?;
        if let Some(alpha) = context.alpha_item(info.primary_item)? {
            coded = coded.saturating_add(self::coded(&context, alpha)?);
        }
        let profile = context.props(info.primary_item)?.icc;
        Ok(Self { file, size: (info.width, info.height), alpha: info.has_alpha, profile, coded })
    }
}

impl ImageDecoder for HeicDecoder<'_> {
    fn dimensions(&self) -> (u32, u32) {
        self.size
    }

    fn color_type(&self) -> ColorType {
        if self.alpha { ColorType::Rgba8 } else { ColorType::Rgb8 }
    }

    fn icc_profile(&mut self) -> ImageResult<Option<Vec<u8>>> {
        Ok(self.profile.map(<[u8]>::to_vec))
    }

    fn read_image(self, into: &mut [u8]) -> ImageResult<()> {
        let layout = if self.alpha { PixelLayout::Rgba8 } else { PixelLayout::Rgb8 };
        // The caller has checked the size.
        let options = DecodeOptions { layout, max_pixels: None, threads: Some(1), ..DecodeOptions::default() };
        let image = heic_rs::decode(self.file, &options).map_err(refusal)?;
        if image.data.len() != into.len() {
            return Err(refusal(Error::Malformed("its pixels do not have the declared size")));
        }
        into.copy_from_slice(&image.data);
        Ok(())
    }

    fn read_image_boxed(self: Box<Self>, into: &mut [u8]) -> ImageResult<()> {
        (*self).read_image(into)
    }
}

/// Number of coded pixels of `item`. The decoder allocates memory for the size that each picture declares, whatever the
/// file says.
fn coded(context: &Context<'_>, item: u32) -> heic_rs::Result<u64> {
    let tiles = context.grid(item)?.map_or_else(|| vec![item], |(_, tiles)| tiles);
    if tiles.len() > MAX_TILES {
        return Err(Error::Unsupported("a grid of more than 1024 tiles"));
    }
    let mut sum = 0u64;
    for tile in tiles {
        let parameters = context.props(tile)?.hvcc.ok_or(Error::MissingBox("hvcC"))?.parameter_sets();
        let sequences =
            parameters.iter().filter(|set| set.first().is_some_and(|byte| byte >> 1 & 63 == SEQUENCE_PARAMETERS));
        let sizes = sequences.map(|set| coded_size(set).ok_or(Error::Malformed("a tile without a size")));
        sum = sum.saturating_add(sizes.collect::<heic_rs::Result<Vec<u64>>>()?.into_iter().max().unwrap_or(0));
    }
    Ok(sum)
}

/// Width times height, before cropping. ITU-T H.265, 7.3.2.2.1 and 7.3.3.
fn coded_size(set: &[u8]) -> Option<u64> {
    let mut bits = bits(set.get(2..)?);
    read(&mut bits, 4)?;
    let layers = read(&mut bits, 3)? as usize;
    // Profile and level, for the whole sequence and for each layer.
    read(&mut bits, 1 + 88 + 8)?;
    if layers > 0 {
        let flags: Vec<u64> = (0..8).map(|_| read(&mut bits, 2)).collect::<Option<_>>()?;
        for flag in flags.iter().take(layers) {
            read(&mut bits, (flag >> 1) as usize * 88 + (flag & 1) as usize * 8)?;
        }
    }
    exp_golomb(&mut bits)?;
    if exp_golomb(&mut bits)? == 3 {
        read(&mut bits, 1)?;
    }
    exp_golomb(&mut bits)?.checked_mul(exp_golomb(&mut bits)?).filter(|&pixels| pixels > 0)
}

/// The bits of `coded` without its escape bytes: a 3 behind two zeros, which prevents false start codes.
fn bits(coded: &[u8]) -> impl Iterator<Item = u64> {
    let mut zeros = 0;
    let bytes = coded.iter().take(MAX_PARAMETER_BYTES).filter(move |&&byte| {
        let is_escape = zeros >= 2 && byte == 3;
        zeros = if byte == 0 { zeros + 1 } else { 0 };
        !is_escape
    });
    bytes.flat_map(|&byte| (0..8u32).rev().map(move |at| u64::from(byte >> at & 1)))
}

/// Reads the next `count` bits as a number. Only the last 64 of them are kept.
fn read(bits: &mut impl Iterator<Item = u64>, count: usize) -> Option<u64> {
    (0..count).try_fold(0u64, |number, _| Some(number << 1 | bits.next()?))
}

/// Reads an exponential Golomb code: as many zeros as there are bits behind the first 1.
fn exp_golomb(bits: &mut impl Iterator<Item = u64>) -> Option<u64> {
    let zeros = bits.position(|bit| bit == 1).filter(|&zeros| zeros <= 32)?;
    Some((1 << zeros) - 1 + read(bits, zeros)?)
}

pub(crate) fn refusal(error: Error) -> ImageError {
    let format = ImageFormatHint::Name("HEIC".into());
    match error {
        Error::Unsupported(what) => unsupported_feature(format, what.to_owned()),
        other => ImageError::Decoding(DecodingError::new(format, other.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::decode::tests::decode;

    /// A boat below a blue sky, 128 x 96 pixels.
    const BOAT: &[u8] = include_bytes!("boat.heic");
    const MAX_PIXELS: u64 = 100_000;

    #[test]
    fn a_heic_file_is_decoded() {
        let decoder = HeicDecoder::new(BOAT).unwrap();
        let (width, height) = decoder.dimensions();
        assert!(decoder.coded >= u64::from(width * height) && decoder.coded < 4 * u64::from(width * height));
        let pixels = decode(BOAT, MAX_PIXELS).unwrap();
        assert_eq!(pixels.dimensions(), (width, height));
        let sky = pixels.get_pixel(2, 2);
        assert!(sky[2] > sky[0] + 40, "{sky:?}");
    }

    #[test]
    fn reads_the_coded_size() {
        // A sequence parameter set with one layer, 4:2:0, and 1,920 x 1,088 pixels.
        let set = [
            0x42, 0x01, 0x01, 0x01, 0x60, 0x00, 0x00, 0x03, 0x00, 0x90, 0x00, 0x00, 0x03, 0x00, 0x00, 0x03, 0x00, 0x78,
            0xA0, 0x03, 0xC0, 0x80, 0x11, 0x07, 0xCB,
        ];
        assert_eq!(coded_size(&set), Some(1920 * 1088));
        (0..20).for_each(|end| assert_eq!(coded_size(&set[..end]), None, "{end}"));
    }

    proptest! {
        #[test]
        fn damaged_files_cause_at_most_an_error(changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..9)) {
            let mut file = BOAT.to_vec();
            for (at, value) in changes {
                let at = at.index(file.len());
                file[at] = value;
            }
            if let Ok(pixels) = decode(&file, MAX_PIXELS) {
                prop_assert!(pixels.len() as u64 <= 3 * MAX_PIXELS);
            }
        }
    }
}
