//! Sandboxed decoding for clients.
//!
//! A *rendition* is a small JPEG that a client uploads in place of an image that exceeds the server's limits, or in
//! place of one page of a multi-page file. The same sandbox also renders previews.

use std::time::{Duration, Instant};

use image::RgbImage;
use omma_sandbox::{Protocol, Sandbox, Task};
use serde::{Deserialize, Serialize};

use crate::format::{Format, detect_format};
use crate::jpeg_header;
use crate::metadata::FileMetadata;

const MAX_MEMORY_BYTES: u64 = 6 << 30;
const TIME_LIMIT: Duration = Duration::from_secs(300);
/// The time limit for a page of a PDF or SVG. It is lower because a tiny file can keep the renderer busy until the time
/// limit on each of its pages.
const VECTOR_GRAPHICS_TIME_LIMIT: Duration = Duration::from_secs(20);

const INVALID_RESPONSE: &str = "its decoder sent an invalid response";

/// The maximum number of pixels of a rendition.
pub const MAX_AREA: u64 = 8_000_000;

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
pub struct Renderer(Sandbox<Render>);

impl Renderer {
    /// Reads only the header of `file`, and returns whether the file exceeds `limits`, and its page count.
    ///
    /// The page count is 0 if the file contains no image, and `None` if the file is unreadable. Callers can still
    /// upload an unreadable file, because the server gives the best error message.
    pub fn inspect(&mut self, file: &[u8], limits: RenditionLimits) -> (bool, Option<u32>) {
        // Most files are JPEGs. Parsing their header here is cheaper than copying them to the sandbox.
        let is_jpeg = detect_format(file) == Ok(Format::Jpeg);
        let jpeg_size = if is_jpeg { jpeg_header::size(file) } else { None };
        let request = Request::Inspect {
            max_pixels: limits.pixels,
        };
        let is_same_file = false;
        let (is_too_large, pages) = match jpeg_size {
            Some((width, height)) => (u64::from(width) * u64::from(height) > limits.pixels, Some(1)),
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

    /// Returns the upright sRGB pixels of the first page of `file`, scaled down to at most [`MAX_AREA`] pixels.
    ///
    /// # Errors
    /// Returns the reason if the file cannot be decoded, or if the sandbox fails.
    pub fn render_pixels(&mut self, file: &[u8]) -> Result<RgbImage, String> {
        let is_same_file = false;
        match self.send(&Request::Pixels, file, is_same_file)? {
            (Response::Pixels(width, height), bytes) if width > 0 && height > 0 => {
                RgbImage::from_raw(width, height, bytes).ok_or_else(|| INVALID_RESPONSE.to_owned())
            }
            (other, _) => Err(other.into_error()),
        }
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
            // The payload is usually a JPEG. Allow four bytes per pixel, which is more than uncompressed RGB needs.
            max_payload_bytes: 4 * MAX_AREA,
            // Grant the worker's requests for memory, up to the maximum.
            reserve: &mut |bytes: u64| Some(bytes.min(MAX_MEMORY_BYTES)),
        };
        self.0.run(task).map_err(|failure| format!("its decoder {failure}"))
    }
}

/// The protocol between a [`Renderer`] and its child process.
pub struct Render;

impl Protocol for Render {
    const NAME: &'static str = "omma-renderer";
    type Request = Request;
    type Response = Response;
}

/// A request to the child process. Pages are zero-based.
#[derive(Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are the arguments of the methods")]
pub enum Request {
    /// See [`Renderer::inspect`].
    Inspect { max_pixels: u64 },
    /// See [`Renderer::render`].
    Render { page: u32, limits: RenditionLimits },
    /// See [`Renderer::render_preview`].
    Preview { page: u32, size: u32 },
    /// See [`Renderer::render_pixels`].
    Pixels,
}

/// The response of the child process.
#[derive(Serialize, Deserialize)]
pub enum Response {
    /// The response to [`Request::Inspect`].
    Header {
        /// Whether the image has too many pixels.
        is_too_large: bool,
        /// The page count, or `None` if the file is unreadable.
        pages: Option<u32>,
    },
    /// The metadata of the original file. The binary payload is the JPEG.
    Rendition(FileMetadata),
    /// The width and the height of the RGB pixels in the binary payload.
    Pixels(u32, u32),
    /// The reason why the page cannot be rendered.
    Failed(String),
}

impl Response {
    /// Returns the error message for a response that does not have the expected variant.
    fn into_error(self) -> String {
        match self {
            Self::Failed(reason) => reason.replace(char::is_control, " "),
            _ => INVALID_RESPONSE.to_owned(),
        }
    }
}
