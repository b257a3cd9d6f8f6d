//! Decodes images in a sandboxed child process. The parent validates every response, because a malicious file may have
//! compromised the child.
//!
//! A view is one crop of an image, resized to the input size of a model. Each view takes one inference run. A
//! region is a view of a part of the image that gets its own embedding.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use image::RgbImage;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes;
use omma_common::limits::MAX_REGIONS;
use omma_decode::{DecodeError, DecodeRequest, DecodedImage, FileMetadata, catch_panic, load_libheif};
use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer};
use omma_sandbox::{Failure, Sandbox, Task, Worker};
use omma_server::log_limit::{LogLimit, LogPermit};
use serde::{Deserialize, Serialize};

use super::crop_mode::{CropMode, Rectangle, View, is_blank, shorter_side};
use super::preprocess::{Preprocessing, full_size};
use super::{named_colors, thumbnail};
use crate::error::{deadline_exceeded, from_decode_error};
use crate::pipeline::EncodedImage;

/// An upper bound on the size of a thumbnail file, even if it does not compress.
const MAX_THUMBNAIL_BYTES: usize = 1 << 20;
/// An upper bound on the size of a decoded thumbnail.
const MAX_DECODED_THUMBNAIL_BYTES: usize = 4 << 20;
/// The maximum number of pixels returned with [`Options::is_high_resolution`].
const HIGH_RESOLUTION_MAX_PIXELS: usize = 4_000_000;
/// The minimum shorter side requested from the decoder with [`Options::is_high_resolution`].
const HIGH_RESOLUTION_SHORT_SIDE: f32 = 1500.0;

/// A request to the child process.
#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) max_pixels: u64,
    /// The preprocessing and crop mode of each model.
    pub(crate) models: Vec<(Preprocessing, CropMode)>,
    pub(crate) options: Options,
}

/// Decoding options that do not depend on the models.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Options {
    /// Crops the image to this window before any other step.
    pub(crate) crop: Option<Rectangle>,
    /// Whether to create and return a JPEG thumbnail.
    pub(crate) thumbnail: bool,
    /// Whether to return the decoded RGB pixels instead of a JPEG thumbnail. This is meant for decoding stored
    /// thumbnails: unless `is_high_resolution` is set, it fails if the pixels exceed [`MAX_DECODED_THUMBNAIL_BYTES`].
    pub(crate) return_pixels: bool,
    /// Whether `return_pixels` accepts an image of any size, and downscales it to at most
    /// [`HIGH_RESOLUTION_MAX_PIXELS`].
    pub(crate) is_high_resolution: bool,
}

/// The input for one run of a model.
pub(crate) struct ModelInput {
    /// The model's position in the request.
    pub(crate) model: usize,
    pub(crate) view: View,
    /// RGB pixels at the model's input size.
    pub(crate) pixels: Bytes,
}

/// The response of the child process. Its binary payload holds the pixels of each included view, followed by the
/// thumbnail or the decoded image.
#[derive(Serialize, Deserialize)]
struct Reply {
    /// The full width and height of the image, which determine its views.
    size: (u32, u32),
    /// The width and height at which the image was decoded, which may be smaller.
    decoded_size: (u32, u32),
    /// For each view of each model, whether it is in the payload. Blank views are omitted.
    is_included: Vec<bool>,
    colors: Vec<String>,
    metadata: FileMetadata,
}

/// A handle to one child process. Only the thread that created it may use it.
pub(crate) struct Decoder {
    sandbox: Sandbox<DecodeWorker>,
    time_limit: Duration,
}

impl Decoder {
    pub(crate) fn new(time_limit: Duration) -> Self {
        Self {
            sandbox: Sandbox::new(),
            time_limit,
        }
    }

    /// Starts a test process, and logs a warning if the operating system cannot isolate it. Blocks.
    pub(crate) fn check_sandbox() -> Result<(), ApiError> {
        match Sandbox::<DecodeWorker>::check_isolation()
            .map_err(|error| sandbox_error(Failure::NotStarted(error), Duration::ZERO))?
        {
            Some(reason) => tracing::warn!("images are decoded in separate processes, but {reason}"),
            None => tracing::debug!("images are decoded in a sandbox"),
        }
        Ok(())
    }

    /// Decodes and preprocesses `file`. Returns the model inputs, and a result that has no embeddings yet. Blocks.
    ///
    /// `reserve` is called with the number of bytes of memory that the child needs. It returns the number of bytes
    /// granted, or `None` to cancel the task.
    pub(crate) fn prepare(
        &mut self,
        request: &Request,
        file: &[u8],
        deadline: Deadline,
        reserve: &mut dyn FnMut(u64) -> Option<u64>,
    ) -> Result<(VecDeque<ModelInput>, EncodedImage), ApiError> {
        let max_view_bytes: usize = request
            .models
            .iter()
            .map(|(preprocessing, _)| MAX_REGIONS * preprocessing.output_len())
            .sum();
        let time_limit = self.time_limit;
        let deadline = deadline.instant().into_std();
        // The size limit for the thumbnail or the decoded image, which follows the views in the payload.
        let max_image_bytes = match request.options {
            Options {
                is_high_resolution: true,
                ..
            } => 3 * HIGH_RESOLUTION_MAX_PIXELS,
            Options {
                return_pixels: true, ..
            } => MAX_DECODED_THUMBNAIL_BYTES,
            Options { thumbnail: true, .. } => MAX_THUMBNAIL_BYTES,
            _ => 0,
        };
        let max_payload_bytes = (max_view_bytes + max_image_bytes) as u64;

        let task = Task {
            request,
            file,
            is_same_file: false,
            time_limit,
            deadline,
            max_payload_bytes,
            reserve,
        };
        let (reply, bytes) = self
            .sandbox
            .run(task)
            .map_err(|failure| sandbox_error(failure, time_limit))?;
        let Reply {
            size,
            decoded_size: (width, height),
            is_included,
            colors,
            metadata,
        } = reply.map_err(from_decode_error)?;

        let mut remaining_payload = &bytes[..];
        let invalid_response = || sandbox_error(Failure::Crashed("its response is invalid".to_owned()), time_limit);
        let inputs = read_inputs(request, size, is_included, &mut remaining_payload).ok_or_else(invalid_response)?;
        if remaining_payload.len() > max_image_bytes {
            return Err(invalid_response());
        }

        if request.options.return_pixels {
            if width == 0 || height == 0 {
                return Err(invalid_response());
            }
            let pixels = RgbImage::from_raw(width, height, remaining_payload.to_vec());
            return Ok((
                inputs,
                EncodedImage {
                    pixels: pixels.ok_or_else(invalid_response)?,
                    ..EncodedImage::default()
                },
            ));
        }

        let colors = named_colors::filter_basic_terms(&colors);
        let file_attributes = file_attributes::from_json(&metadata);
        Ok((
            inputs,
            EncodedImage {
                thumbnail: remaining_payload.to_vec().into(),
                colors,
                file_attributes,
                ..EncodedImage::default()
            },
        ))
    }
}

/// Reads the pixels of the included views from `bytes`. Returns `None` if `bytes` is too short, or if a model would get
/// no view.
fn read_inputs(
    request: &Request,
    size: (u32, u32),
    is_included: Vec<bool>,
    bytes: &mut &[u8],
) -> Option<VecDeque<ModelInput>> {
    let mut inputs = VecDeque::new();
    let mut is_included = is_included.into_iter();
    for (model, (preprocessing, crop_mode)) in request.models.iter().enumerate() {
        for view in crop_mode.views(preprocessing, size) {
            // The child may omit only regions. Views of the whole image are required, whatever its reply says.
            if is_included.next()? || !matches!(view, View::Region(_)) {
                inputs.push_back(ModelInput {
                    model,
                    view,
                    pixels: Bytes::copy_from_slice(bytes.split_off(..preprocessing.output_len())?),
                });
            }
        }
        if inputs.back().is_none_or(|last| last.model != model) {
            return None;
        }
    }
    Some(inputs)
}

fn sandbox_error(failure: Failure, time_limit: Duration) -> ApiError {
    // Rate-limit the log, because a client can cause any number of these failures.
    static FAILURES: LogLimit = LogLimit::new();
    if !matches!(failure, Failure::Cancelled)
        && let Some(LogPermit { skipped }) = FAILURES.try_acquire()
    {
        tracing::warn!(
            skipped,
            "a process that decodes images {failure}; the next image gets a new one"
        );
    }

    match failure {
        Failure::NotStarted(_) => ApiError::new(Reason::Internal, format!("a process for decoding images {failure}")),
        Failure::Killed(_) | Failure::Stalled => {
            ApiError::new(Reason::WorkerKilled, format!("a process for decoding images {failure}"))
        }
        Failure::Crashed(_) => ApiError::new(Reason::UnsupportedImage, format!("the decoder of this image {failure}")),
        Failure::TooSlow => {
            let seconds = time_limit.as_secs_f32();
            let message = format!(
                "decoding the image takes longer than {seconds} s of CPU time: send a smaller image, or raise --max-decode-seconds"
            );
            ApiError::new(Reason::ImageTooLarge, message).with_limit("max-decode-seconds", time_limit.as_secs())
        }
        Failure::Cancelled => deadline_exceeded(),
    }
}

/// The worker that runs in the child process.
struct DecodeWorker(Resizer);

omma_sandbox::register!(DecodeWorker);

impl Worker for DecodeWorker {
    const NAME: &'static str = "omma-decoder";
    type Request = Request;
    type Response = Result<Reply, DecodeError>;

    fn start() -> Self {
        load_libheif();
        Self(Resizer::new())
    }

    fn run(&mut self, request: Request, file: &[u8], reserve: &mut dyn FnMut(u64)) -> (Self::Response, Vec<u8>) {
        let mut bytes = Vec::new();
        let reply = catch_panic(|| self.prepare(&request, file, reserve, &mut bytes)).unwrap_or_else(|| {
            // A panic may have left the resizer's buffers in any state.
            self.0 = Resizer::new();
            Err(resize_error("the resizer failed".to_owned()))
        });
        (reply, bytes)
    }
}

impl DecodeWorker {
    fn prepare(
        &mut self,
        request: &Request,
        file: &[u8],
        reserve: &mut dyn FnMut(u64),
        bytes: &mut Vec<u8>,
    ) -> Result<Reply, DecodeError> {
        let Options {
            crop,
            thumbnail,
            return_pixels,
            is_high_resolution,
        } = request.options;
        // The shorter side, in pixels, that the image needs so that even a model's smallest view is not upscaled.
        // `min_view_side` and `shorter_side` return fractions of the image's side.
        let required_side = |(preprocessing, crop_mode): &(Preprocessing, CropMode)| {
            preprocessing.min_side() as f32 / crop_mode.min_view_side()
        };
        // Decode at least at thumbnail size, even if no thumbnail is requested. The decoded size affects the embedding
        // slightly, and a file must always get the same embedding.
        let base_side = if is_high_resolution {
            HIGH_RESOLUTION_SHORT_SIDE
        } else {
            thumbnail::SHORT_SIDE as f32
        };
        let min_side = request.models.iter().map(required_side).fold(base_side, f32::max);
        // The cropped part must still have that many pixels, so the whole image needs proportionally more.
        let min_side = (min_side / crop.map_or(1.0, shorter_side)) as u32;
        let reserve = &mut |bytes| {
            reserve(bytes);
            Ok(())
        };
        let decode = DecodeRequest {
            max_pixels: request.max_pixels,
            min_short_side: min_side,
            page: 0,
            reserve_memory: reserve,
        };
        // A detector gets a request of its own, so its JPEG decoder never affects an embedding or a thumbnail.
        let matches_pillow = matches!(&request.models[..], [(preprocessing, _)] if preprocessing.matches_pillow);
        // `run_with_forensics` takes extra measurements for duplicate detection. Duplicate detection also needs a
        // thumbnail of the whole image, so the measurements are skipped if there will be no such thumbnail.
        let image = if thumbnail && crop.is_none() {
            decode.run_with_forensics(file)
        } else if matches_pillow && !thumbnail {
            decode.run_with_libjpeg(file)
        } else {
            decode.run(file)
        }?;
        // A small JPEG file is normally reused as its own thumbnail. A cropped image no longer matches its file, so
        // replace the file with an empty slice to prevent that.
        let (image, file) = match crop {
            Some(window) => (crop_image(image, window), &[][..]),
            None => (image, file),
        };

        let size = full_size(&image);
        let mut is_included = Vec::new();
        for (preprocessing, crop_mode) in &request.models {
            let views = crop_mode.views(preprocessing, size);
            let model_offset = bytes.len();
            for (position, view) in views.iter().enumerate() {
                let pixels = preprocessing
                    .render_view(&image, *view, &mut self.0)
                    .map_err(resize_error)?;
                // Blank regions are skipped, but each model must get at least one view: an image without any embedding
                // would count as not yet processed. So the last view is required if all earlier views were skipped.
                let is_only_view_left = position + 1 == views.len() && bytes.len() == model_offset;
                let is_needed = !matches!(view, View::Region(_)) || is_only_view_left;
                let include = is_needed
                    || !is_blank(
                        &pixels,
                        preprocessing.output_size().map_or(1, |(width, _)| width as usize),
                    );
                is_included.push(include);
                if include {
                    bytes.extend_from_slice(&pixels);
                }
            }
        }

        let image = if is_high_resolution {
            downscale(image, &mut self.0)?
        } else {
            image
        };
        let pixels = &image.pixels;
        let profile = image.color_conversion.as_ref();
        if return_pixels && !is_high_resolution && pixels.len() > MAX_DECODED_THUMBNAIL_BYTES {
            return Err(DecodeError::Unsupported("it is too large for a thumbnail".to_owned()));
        } else if return_pixels {
            bytes.extend_from_slice(pixels);
        } else if thumbnail {
            bytes.extend(thumbnail::thumbnail(file, pixels, profile, &mut self.0).map_err(resize_error)?);
        }

        let colors = named_colors::dominant_colors(pixels, profile)
            .into_iter()
            .map(str::to_owned)
            .collect();
        Ok(Reply {
            size,
            decoded_size: pixels.dimensions(),
            is_included,
            colors,
            metadata: image.metadata,
        })
    }
}

/// Downscales an image to at most [`HIGH_RESOLUTION_MAX_PIXELS`].
fn downscale(image: DecodedImage, resizer: &mut Resizer) -> Result<DecodedImage, DecodeError> {
    let (width, height) = image.pixels.dimensions();
    let scale = (HIGH_RESOLUTION_MAX_PIXELS as f64 / (f64::from(width) * f64::from(height))).sqrt();
    if scale >= 1.0 {
        return Ok(image);
    }
    let [new_width, new_height] = [width, height].map(|side| ((f64::from(side) * scale) as u32).max(1));
    let source = Pixels {
        width,
        height,
        bytes: &image.pixels,
    };
    let filter = Algorithm::Convolution(FilterType::CatmullRom);
    let whole_image = CropBox {
        left: 0.0,
        top: 0.0,
        width: width.into(),
        height: height.into(),
    };
    let bytes = resizer
        .resize(source, whole_image, (new_width, new_height), filter)
        .map_err(resize_error)?;
    Ok(DecodedImage {
        pixels: RgbImage::from_raw(new_width, new_height, bytes).unwrap_or_default(),
        extent: None,
        ..image
    })
}

/// Crops an image in place. The result has at least one pixel.
fn crop_image(image: DecodedImage, [left, top, relative_width, relative_height]: Rectangle) -> DecodedImage {
    // Converts a start and a length from fractions of `side` to pixels.
    let to_pixel_span = |start: f32, length: f32, side: u32| {
        let first_pixel = ((start * side as f32).round() as u32).min(side.saturating_sub(1));
        (
            first_pixel as usize,
            ((length * side as f32).round() as u32).min(side - first_pixel).max(1),
        )
    };
    let stride = 3 * image.pixels.width() as usize;
    let (x, width) = to_pixel_span(left, relative_width, image.pixels.width());
    let (y, height) = to_pixel_span(top, relative_height, image.pixels.height());
    let mut bytes = image.pixels.into_raw();
    let row_bytes = 3 * width as usize;
    for row in 0..height as usize {
        let from = (y + row) * stride + 3 * x;
        bytes.copy_within(from..from + row_bytes, row * row_bytes);
    }
    bytes.truncate(row_bytes * height as usize);
    DecodedImage {
        pixels: RgbImage::from_raw(width, height, bytes).unwrap_or_default(),
        extent: None,
        ..image
    }
}

fn resize_error(reason: String) -> DecodeError {
    DecodeError::Unsupported(format!("the decoded image cannot be resized: {reason}"))
}
