//! Decodes for clients, in a sandbox: makes small JPEGs of pictures that a server would refuse and of the pages of a file, and
//! compares files.

use std::time::{Duration, Instant};

use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer, encode_jpeg};
use omma_sandbox::{Sandbox, Task, Worker};
use serde::{Deserialize, Serialize};

use crate::comparison::{Comparison, compare};
use crate::decode::{Decode, Picture, area, catch_panic};
use crate::decoders::{dicom, drawing, jpeg::size as jpeg_size, pdf, tiff};
use crate::error::DecodeError;
use crate::facts::Facts;
use crate::format::{Format, detect_format};

/// Most pages of a file that are read.
pub const MAX_PAGES: u32 = 10_000;
/// Most pixels that are decoded: each takes 3 to 14 bytes.
const MOST_PIXELS: u64 = 400_000_000;
/// Most memory for them, in bytes.
const MOST_MEMORY: u64 = 6 << 30;
const MOST_TIME: Duration = Duration::from_secs(300);
/// For a page that is drawn. A few bytes can ask for any amount of work, on each page.
const MOST_DRAWING_TIME: Duration = Duration::from_secs(20);
/// Size of a rendition: its shorter side, its longer side, and its area.
const SHORT: u32 = 1024;
const LONG: u32 = 16_384;
const AREA: u64 = 8_000_000;
const QUALITY: u8 = 90;

/// What a server takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenditionLimits {
    /// Most bytes of a picture.
    pub bytes: usize,
    /// Most pixels of a picture.
    pub pixels: u64,
}

/// An upright JPEG in sRGB.
#[derive(Debug)]
pub struct Rendition {
    /// At most 1,024 pixels on its shorter side.
    pub jpeg: Vec<u8>,
    /// What the original knows.
    pub facts: Facts,
}

/// A sandbox for renditions. Its methods block, and their errors say why the file cannot be read.
#[derive(Default)]
pub struct Renderer(Sandbox<Render>);

impl Renderer {
    /// Reads only the header. Returns whether a server would refuse `file` for its size, and its number of pages: 0 if it has
    /// no picture, `None` if it cannot be read. Of such a file, the server says best what is wrong.
    pub fn inspect(&mut self, file: &[u8], limits: RenditionLimits) -> (bool, Option<u32>) {
        // Most files are JPEGs, and copying them costs more than this.
        let (is_large, pages) = match jpeg_size(file).filter(|_| detect_format(file) == Ok(Format::Jpeg)) {
            Some(size) => (area(size) > limits.pixels, Some(1)),
            None => match self.ask(&Request::Inspect(limits.pixels), file, false) {
                Ok((Reply::Header { is_large, pages }, _)) => (is_large, pages),
                _ => (false, None),
            },
        };
        (is_large || file.len() > limits.bytes, pages)
    }

    /// Renders a `page`, from 0. `is_same_file`: the previous call was about this file, too.
    pub fn render(
        &mut self,
        file: &[u8],
        is_same_file: bool,
        page: u32,
        limits: RenditionLimits,
    ) -> Result<Rendition, String> {
        self.rendition(&Request::Render(page, limits), file, is_same_file)
    }

    /// Renders a `page`, from 0, for a screen: as a JPEG with at most `size` pixels on its longer side.
    pub fn view(&mut self, file: &[u8], page: u32, size: u32) -> Result<Vec<u8>, String> {
        self.rendition(&Request::View { page, size }, file, false)
            .map(|rendition| rendition.jpeg)
    }

    fn rendition(&mut self, request: &Request, file: &[u8], is_same_file: bool) -> Result<Rendition, String> {
        match self.ask(request, file, is_same_file)? {
            (Reply::Rendered(facts), jpeg) => Ok(Rendition { jpeg, facts }),
            (Reply::Failed(why), _) => Err(why.replace(char::is_control, " ")),
            _ => Err("its decoder gave a wrong answer".to_owned()),
        }
    }

    /// Compares the first pages of two files at their full resolution.
    pub fn compare(&mut self, one: &[u8], other: &[u8]) -> Result<Comparison, String> {
        match self.ask(&Request::Compare(one.len()), &[one, other].concat(), false)? {
            (Reply::Compared(comparison), _) => Ok(comparison),
            (Reply::Failed(why), _) => Err(why.replace(char::is_control, " ")),
            _ => Err("its decoder gave a wrong answer".to_owned()),
        }
    }

    fn ask(&mut self, request: &Request, file: &[u8], is_same_file: bool) -> Result<(Reply, Vec<u8>), String> {
        let (deadline, reserve) = (Instant::now() + 2 * MOST_TIME, &mut |bytes: u64| {
            Some(bytes.min(MOST_MEMORY))
        });
        let time_limit = if matches!(detect_format(file), Ok(Format::Pdf | Format::Svg)) {
            MOST_DRAWING_TIME
        } else {
            MOST_TIME
        };
        let task = Task {
            request,
            file,
            is_same_file,
            time_limit,
            deadline,
            max_payload_bytes: 4 * AREA,
            reserve,
        };
        self.0.run(task).map_err(|failure| format!("its decoder {failure}"))
    }
}

#[derive(Serialize, Deserialize)]
enum Request {
    /// With the most pixels.
    Inspect(u64),
    /// With the page.
    Render(u32, RenditionLimits),
    View {
        page: u32,
        size: u32,
    },
    /// With the bytes of the first file, which the second one follows.
    Compare(usize),
}

#[derive(Serialize, Deserialize)]
enum Reply {
    Header { is_large: bool, pages: Option<u32> },
    Rendered(Facts),
    Compared(Comparison),
    Failed(String),
}

struct Render;

omma_sandbox::register!(Render);

impl Worker for Render {
    const NAME: &'static str = "omma-renderer";
    type Request = Request;
    type Response = Reply;

    fn start() -> Self {
        crate::load_libheif();
        Self
    }

    fn run(&mut self, request: Request, file: &[u8], reserve: &mut dyn FnMut(u64)) -> (Reply, Vec<u8>) {
        let reply = match request {
            Request::Inspect(max_pixels) => Ok((header(file, max_pixels, reserve), Vec::new())),
            Request::Render(page, limits) => decode(file, SHORT, page, reserve).and_then(|picture| {
                let size = target(picture.pixels.width(), picture.pixels.height(), limits.pixels);
                rendered(picture, size, limits.bytes)
            }),
            Request::View { page, size } => decode(file, size, page, reserve).and_then(|picture| {
                let sides = [picture.pixels.width(), picture.pixels.height()].map(u64::from);
                let [width, height] =
                    sides.map(|side| (side * u64::from(size) / sides[0].max(sides[1])).clamp(1, side) as u32);
                rendered(picture, (width, height), 2 * AREA as usize)
            }),
            Request::Compare(first) => both(file.split_at(first.min(file.len())), reserve)
                .and_then(compare)
                .map(|comparison| (Reply::Compared(comparison), Vec::new())),
        };
        reply.unwrap_or_else(|why| (Reply::Failed(why), Vec::new()))
    }
}

fn decode(file: &[u8], needed: u32, page: u32, reserve: &mut dyn FnMut(u64)) -> Result<Picture, String> {
    let reserve = &mut |bytes| {
        reserve(bytes);
        Ok(())
    };
    Decode {
        max_pixels: MOST_PIXELS,
        needed,
        page,
        reserve,
    }
    .examine(file)
    .map_err(|error| match error {
        DecodeError::TooLarge { limit: Some(_), .. } => {
            format!("it has more than {MOST_PIXELS} pixels, or too long a side")
        }
        other => other.to_string(),
    })
}

fn both((one, other): (&[u8], &[u8]), reserve: &mut dyn FnMut(u64)) -> Result<[Picture; 2], String> {
    let one = decode(one, u32::MAX, 0, reserve)?;
    // The first picture stays, and one of the two may be resized.
    let held = 3 * one.pixels.len() as u64;
    Ok([one, decode(other, u32::MAX, 0, &mut |bytes| reserve(bytes + held))?])
}

fn header(file: &[u8], max_pixels: u64, reserve: &mut dyn FnMut(u64)) -> Reply {
    // Memory is reserved between the header and the pixels.
    let decode = Decode {
        max_pixels,
        needed: u32::MAX,
        page: 0,
        reserve: &mut |_| Err(DecodeError::Cancelled),
    };
    let ended = decode.run(file).err();
    let is_large = matches!(ended, Some(DecodeError::TooLarge { .. }));
    let is_readable = is_large || ended == Some(DecodeError::Cancelled);
    let pages = match detect_format(file) {
        Ok(Format::Tiff) => tiff::page(file, 0).map(|(_, count)| count),
        Ok(Format::Dicom) => catch_panic(|| dicom::frames(file)).flatten(),
        Ok(Format::Pdf) => {
            reserve(drawing::parsing_bytes(file));
            catch_panic(|| pdf::page_count(file)).flatten()
        }
        _ => Some(1),
    };
    Reply::Header {
        is_large,
        pages: pages.filter(|pages| is_readable || *pages == 0),
    }
}

/// With a JPEG of this `size`, or a smaller one that has at most so many `bytes`.
fn rendered(picture: Picture, mut size: (u32, u32), bytes: usize) -> Result<(Reply, Vec<u8>), String> {
    let (width, height) = picture.pixels.dimensions();
    let whole = CropBox {
        left: 0.0,
        top: 0.0,
        width: width.into(),
        height: height.into(),
    };
    loop {
        let pixels = Pixels {
            width,
            height,
            bytes: picture.pixels.as_raw(),
        };
        let mut small = Resizer::new().resize(pixels, whole, size, Algorithm::Convolution(FilterType::CatmullRom))?;
        picture.colours.iter().for_each(|colours| colours.apply(&mut small));
        let written = encode_jpeg(
            Pixels {
                width: size.0,
                height: size.1,
                bytes: &small,
            },
            QUALITY,
        )?;
        if written.len() <= bytes || size.0.max(size.1) <= 64 {
            return Ok((Reply::Rendered(picture.facts), written));
        }
        size = (size.0.div_ceil(2), size.1.div_ceil(2));
    }
}

fn target(width: u32, height: u32, pixels: u64) -> (u32, u32) {
    let (short, long) = (f64::from(width.min(height)), f64::from(width.max(height)));
    let scale_to_fit = (pixels.min(AREA) as f64 / (short * long)).sqrt();
    let scale = (f64::from(SHORT) / short)
        .min(f64::from(LONG) / long)
        .min(scale_to_fit)
        .min(1.0);
    let side = |side: u32| ((f64::from(side) * scale) as u32).max(1);
    (side(width), side(height))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shorter_side_decides_but_for_panoramas() {
        let all = u64::MAX;
        assert_eq!(target(12_000, 9_000, all), (1365, 1024));
        assert_eq!(target(9_000, 12_000, all), (1024, 1365));
        assert_eq!(target(100_000, 1_000, all), (16_384, 163));
        assert_eq!(target(300, 200, all), (300, 200));
        let size = target(12_000, 9_000, 70_000);
        assert!(area(size) <= 70_000 && size.0 > 300);
    }
}
