//! Sandboxed decoding for clients.
//!
//! A *rendition* is a small JPEG that a client uploads in place of an image that exceeds the server's limits, or in
//! place of one page of a multi-page file. The same sandbox also renders previews.

use std::time::{Duration, Instant};

use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer, encode_jpeg};
use omma_sandbox::{Sandbox, Task, Worker};
use serde::{Deserialize, Serialize};

use crate::decode::{DecodeRequest, DecodedImage, area, catch_panic};
use crate::decoders::{dicom, drawing, jpeg, pdf, tiff};
use crate::error::DecodeError;
use crate::format::{Format, detect_format};
use crate::metadata::FileMetadata;

/// The maximum number of pages that are read from one file.
pub const MAX_PAGES: u32 = 10_000;
/// The maximum number of pixels that are decoded. Most formats need 3 to 14 bytes of memory per pixel.
const MAX_INPUT_PIXELS: u64 = 400_000_000;
const MAX_MEMORY_BYTES: u64 = 6 << 30;
const TIME_LIMIT: Duration = Duration::from_secs(300);
/// The time limit for a page of a PDF or SVG. It is lower because a tiny file can keep the renderer busy until the time
/// limit on each of its pages.
const VECTOR_GRAPHICS_TIME_LIMIT: Duration = Duration::from_secs(20);

// The maximum size of a rendition, in pixels.
const MAX_SHORT_SIDE: u32 = 1024;
const MAX_LONG_SIDE: u32 = 16_384;
const MAX_AREA: u64 = 8_000_000;
/// A rendition whose longer side has at most this many pixels is not shrunk further to meet the limit on bytes.
const MIN_LONG_SIDE: u32 = 64;
const JPEG_QUALITY: u8 = 90;
/// A value for `DecodeRequest::min_short_side` that no image reaches, so that none is decoded at a reduced size.
const FULL_RESOLUTION: u32 = u32::MAX;
const FIRST_PAGE: u32 = 0;

/// The limits that a server imposes on uploaded images.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenditionLimits {
    /// The maximum file size.
    pub bytes: usize,
    /// The maximum of width times height.
    pub pixels: u64,
}

/// A scaled-down copy of an image.
#[derive(Debug)]
pub struct Rendition {
    /// An upright JPEG in sRGB, with at most 1,024 pixels on its shorter side.
    pub jpeg: Vec<u8>,
    /// The metadata of the original file.
    pub metadata: FileMetadata,
}

/// Decodes files in a sandboxed child process. All methods block.
#[derive(Default)]
pub struct Renderer(Sandbox<RenderWorker>);

impl Renderer {
    /// Reads only the header of `file`, and returns whether the file exceeds `limits`, and its page count.
    ///
    /// The page count is 0 if the file contains no image, and `None` if the file is unreadable. Callers can still
    /// upload an unreadable file, because the server gives the best error message.
    pub fn inspect(&mut self, file: &[u8], limits: RenditionLimits) -> (bool, Option<u32>) {
        // Most files are JPEGs. Parsing their header here is cheaper than copying them to the sandbox.
        let is_jpeg = detect_format(file) == Ok(Format::Jpeg);
        let jpeg_size = if is_jpeg { jpeg::size(file) } else { None };
        let request = Request::Inspect {
            max_pixels: limits.pixels,
        };
        let is_same_file = false;
        let (is_too_large, pages) = match jpeg_size {
            Some(size) => (area(size) > limits.pixels, Some(1)),
            None => match self.send(&request, file, is_same_file) {
                Ok((Response::Header { is_too_large, pages }, _)) => (is_too_large, pages),
                _ => (false, None),
            },
        };
        (is_too_large || file.len() > limits.bytes, pages)
    }

    /// Renders the zero-based `page` of `file` within `limits`.
    ///
    /// Set `is_same_file` if the previous call had the same file, so that it is not copied to the sandbox again.
    ///
    /// # Errors
    /// Returns the reason if the page cannot be decoded, or if the sandbox fails.
    pub fn render(
        &mut self,
        file: &[u8],
        is_same_file: bool,
        page: u32,
        limits: RenditionLimits,
    ) -> Result<Rendition, String> {
        self.request_rendition(&Request::Render { page, limits }, file, is_same_file)
    }

    /// Renders the zero-based `page` of `file` for display, as a JPEG with at most `size` pixels on its longer side.
    ///
    /// # Errors
    /// Returns the reason if the page cannot be decoded, or if the sandbox fails.
    pub fn render_preview(&mut self, file: &[u8], page: u32, size: u32) -> Result<Vec<u8>, String> {
        let is_same_file = false;
        let rendition = self.request_rendition(&Request::Preview { page, size }, file, is_same_file)?;
        Ok(rendition.jpeg)
    }

    fn request_rendition(&mut self, request: &Request, file: &[u8], is_same_file: bool) -> Result<Rendition, String> {
        match self.send(request, file, is_same_file)? {
            (Response::Rendition(metadata), jpeg) => Ok(Rendition { jpeg, metadata }),
            (other, _) => Err(other.into_error()),
        }
    }

    /// Runs a request in the sandbox, and returns the response and its binary payload.
    fn send(&mut self, request: &Request, file: &[u8], is_same_file: bool) -> Result<(Response, Vec<u8>), String> {
        // `time_limit` bounds CPU time. The deadline is in wall-clock time, so it also allows for waiting for a CPU.
        let deadline = Instant::now() + 2 * TIME_LIMIT;
        let is_pdf_or_svg = matches!(detect_format(file), Ok(Format::Pdf | Format::Svg));
        let task = Task {
            request,
            file,
            is_same_file,
            time_limit: if is_pdf_or_svg {
                VECTOR_GRAPHICS_TIME_LIMIT
            } else {
                TIME_LIMIT
            },
            deadline,
            // The payload is a JPEG. Allow four bytes per pixel, which is more than uncompressed RGB needs.
            max_payload_bytes: 4 * MAX_AREA,
            // Grant the worker's requests for memory, up to the maximum.
            reserve: &mut |bytes: u64| Some(bytes.min(MAX_MEMORY_BYTES)),
        };
        self.0.run(task).map_err(|failure| format!("its decoder {failure}"))
    }
}

#[derive(Serialize, Deserialize)]
enum Request {
    Inspect { max_pixels: u64 },
    Render { page: u32, limits: RenditionLimits },
    Preview { page: u32, size: u32 },
}

#[derive(Serialize, Deserialize)]
enum Response {
    Header { is_too_large: bool, pages: Option<u32> },
    Rendition(FileMetadata),
    Failed(String),
}

impl Response {
    /// Returns the error message for a response that does not have the expected variant.
    fn into_error(self) -> String {
        match self {
            Self::Failed(reason) => reason.replace(char::is_control, " "),
            _ => "its decoder sent an invalid response".to_owned(),
        }
    }
}

/// The part of [`Renderer`] that runs inside the sandbox.
struct RenderWorker;

omma_sandbox::register!(RenderWorker);

impl Worker for RenderWorker {
    const NAME: &'static str = "omma-renderer";
    type Request = Request;
    type Response = Response;

    fn start() -> Self {
        crate::load_libheif();
        Self
    }

    fn run(&mut self, request: Request, file: &[u8], reserve_memory: &mut dyn FnMut(u64)) -> (Response, Vec<u8>) {
        handle(request, file, reserve_memory).unwrap_or_else(|reason| (Response::Failed(reason), Vec::new()))
    }
}

fn handle(request: Request, file: &[u8], reserve_memory: &mut dyn FnMut(u64)) -> Result<(Response, Vec<u8>), String> {
    match request {
        Request::Inspect { max_pixels } => Ok((inspect_header(file, max_pixels, reserve_memory), Vec::new())),
        Request::Render { page, limits } => {
            let image = decode(file, MAX_SHORT_SIDE, page, reserve_memory)?;
            let size = rendition_size(image.pixels.width(), image.pixels.height(), limits.pixels);
            encode_rendition(image, size, limits.bytes)
        }
        Request::Preview { page, size } => {
            let image = decode(file, size, page, reserve_memory)?;
            let sides = [image.pixels.width(), image.pixels.height()].map(u64::from);
            let long_side = sides[0].max(sides[1]);
            let [width, height] = sides.map(|side| (side * u64::from(size) / long_side).clamp(1, side) as u32);
            let max_jpeg_bytes = 2 * MAX_AREA as usize;
            encode_rendition(image, (width, height), max_jpeg_bytes)
        }
    }
}

fn decode(
    file: &[u8],
    min_short_side: u32,
    page: u32,
    reserve_memory: &mut dyn FnMut(u64),
) -> Result<DecodedImage, String> {
    let request = DecodeRequest {
        max_pixels: MAX_INPUT_PIXELS,
        min_short_side,
        page,
        reserve_memory: &mut |bytes| {
            reserve_memory(bytes);
            Ok(())
        },
    };
    // Besides decoding, this takes the measurements of the original file that duplicate detection uses.
    request.run_with_forensics(file).map_err(|error| match error {
        DecodeError::TooLarge { limit: Some(_), .. } => {
            format!("it has more than {MAX_INPUT_PIXELS} pixels, or too long a side")
        }
        other => other.to_string(),
    })
}

fn inspect_header(file: &[u8], max_pixels: u64, reserve_memory: &mut dyn FnMut(u64)) -> Response {
    // Only the header should be read. Decoders reserve memory between reading the header and decoding the pixels, so
    // rejecting the reservation stops them there. The error `Cancelled` thus means that the header was valid.
    let request = DecodeRequest {
        max_pixels,
        min_short_side: FULL_RESOLUTION,
        page: FIRST_PAGE,
        reserve_memory: &mut |_| Err(DecodeError::Cancelled),
    };
    let error = request.run(file).err();
    let is_too_large = matches!(error, Some(DecodeError::TooLarge { .. }));
    let is_readable = is_too_large || error == Some(DecodeError::Cancelled);

    let pages = match detect_format(file) {
        Ok(Format::Tiff) => tiff::select_page(file, FIRST_PAGE).map(|(_, count)| count),
        Ok(Format::Dicom) => catch_panic(|| dicom::frame_count(file)).flatten(),
        Ok(Format::Pdf) => {
            reserve_memory(drawing::estimate_parser_memory(file));
            catch_panic(|| pdf::page_count(file)).flatten()
        }
        _ => Some(1),
    };
    Response::Header {
        is_too_large,
        // An unreadable file has no page count, except that 0 is kept to report a file that contains no image.
        pages: pages.filter(|pages| is_readable || *pages == 0),
    }
}

/// Encodes `image` as a JPEG of the given `size`, and halves the size until the JPEG fits into `max_bytes`.
fn encode_rendition(
    image: DecodedImage,
    mut size: (u32, u32),
    max_bytes: usize,
) -> Result<(Response, Vec<u8>), String> {
    let (width, height) = image.pixels.dimensions();
    let whole_image = CropBox {
        left: 0.0,
        top: 0.0,
        width: width.into(),
        height: height.into(),
    };

    loop {
        let source = Pixels {
            width,
            height,
            bytes: image.pixels.as_raw(),
        };
        let algorithm = Algorithm::Convolution(FilterType::CatmullRom);
        let mut resized = Resizer::new().resize(source, whole_image, size, algorithm)?;
        if let Some(conversion) = &image.color_conversion {
            conversion.apply(&mut resized);
        }

        let output = Pixels {
            width: size.0,
            height: size.1,
            bytes: &resized,
        };
        let jpeg = encode_jpeg(output, JPEG_QUALITY)?;
        if jpeg.len() <= max_bytes || size.0.max(size.1) <= MIN_LONG_SIDE {
            return Ok((Response::Rendition(image.metadata), jpeg));
        }
        size = (size.0.div_ceil(2), size.1.div_ceil(2));
    }
}

/// Returns the largest size within all limits that keeps the aspect ratio and does not upscale.
fn rendition_size(width: u32, height: u32, max_pixels: u64) -> (u32, u32) {
    let short_side = f64::from(width.min(height));
    let long_side = f64::from(width.max(height));
    let scale_for_area = (max_pixels.min(MAX_AREA) as f64 / (short_side * long_side)).sqrt();
    let scale = (f64::from(MAX_SHORT_SIDE) / short_side)
        .min(f64::from(MAX_LONG_SIDE) / long_side)
        .min(scale_for_area)
        .min(1.0);

    let scaled = |side: u32| ((f64::from(side) * scale) as u32).max(1);
    (scaled(width), scaled(height))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shorter_side_limits_the_size_except_for_panoramas() {
        let unlimited = u64::MAX;
        assert_eq!(rendition_size(12_000, 9_000, unlimited), (1365, 1024));
        assert_eq!(rendition_size(9_000, 12_000, unlimited), (1024, 1365));
        assert_eq!(rendition_size(100_000, 1_000, unlimited), (16_384, 163));
        assert_eq!(rendition_size(300, 200, unlimited), (300, 200));
        let size = rendition_size(12_000, 9_000, 70_000);
        assert!(area(size) <= 70_000 && size.0 > 300);
    }
}
