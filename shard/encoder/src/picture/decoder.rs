//! A child process that decodes pictures, and the checks of what it answers: a picture may have taken it over.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use image::RgbImage;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes;
use omma_common::limits::MAX_REGIONS;
use omma_common::log_limit::{LogLimit, LogPermit};
use omma_decode::{DecodeError, DecodeRequest, DecodedImage, FileMetadata, catch_panic, load_libheif};
use omma_resize::{Algorithm, CropBox, FilterType, Pixels, Resizer};
use omma_sandbox::{Failure, Sandbox, Task, Worker};
use serde::{Deserialize, Serialize};

use super::framing::{Framing, View, Window, is_blank, shorter_side};
use super::preprocess::{Preprocessing, full_size};
use super::{named_colors, thumbnail};
use crate::error::{late, not_decoded};
use crate::pipeline::Encoded;

/// No thumbnail has more, even without compression.
const MAX_THUMBNAIL_BYTES: usize = 1 << 20;
/// Nor has one more when it is decoded.
const MAX_PIXEL_BYTES: usize = 4 << 20;
/// Most pixels with [`Options::is_large`], and those that are asked for on the shorter side.
const LARGE: (usize, f32) = (4_000_000, 1500.0);

/// What is wanted of a picture.
#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) max_pixels: u64,
    /// One for each model.
    pub(crate) models: Vec<(Preprocessing, Framing)>,
    pub(crate) options: Options,
}

/// What is wanted of a picture, whatever the models.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Options {
    /// Only this part counts as the picture.
    pub(crate) crop: Option<Window>,
    pub(crate) thumbnail: bool,
    /// The decoded picture, which is a thumbnail, in place of another one.
    pub(crate) pixels: bool,
    /// With `pixels`: it may be any picture, which keeps more of them.
    pub(crate) is_large: bool,
}

/// The input for one run of a model.
pub(crate) struct Input {
    /// The model's position in the request.
    pub(crate) model: usize,
    pub(crate) view: View,
    /// See [`Preprocessing::pixels`].
    pub(crate) pixels: Bytes,
}

/// The bytes beside it are the pixels of each view that is shown, and then the thumbnail or the decoded picture.
#[derive(Serialize, Deserialize)]
struct Reply {
    /// The picture's width and height, from which its views follow.
    size: (u32, u32),
    /// Those of the decoded picture, which may be smaller.
    decoded_size: (u32, u32),
    /// For each view of each model, whether it shows something.
    is_shown: Vec<bool>,
    colors: Vec<String>,
    facts: FileMetadata,
}

/// One child process, for the thread that has created it.
pub(crate) struct Decoder {
    sandbox: Sandbox<Prepare>,
    time_limit: Duration,
}

impl Decoder {
    pub(crate) fn new(time_limit: Duration) -> Self {
        Self {
            sandbox: Sandbox::new(),
            time_limit,
        }
    }

    /// Tries a child process, and logs if the operating system does not confine it. Blocks.
    pub(crate) fn check() -> Result<(), ApiError> {
        match Sandbox::<Prepare>::check_isolation()
            .map_err(|error| failed(Failure::NotStarted(error), Duration::ZERO))?
        {
            Some(why) => tracing::warn!("pictures are decoded in processes of their own, but {why}"),
            None => tracing::debug!("pictures are decoded in a sandbox"),
        }
        Ok(())
    }

    /// The inputs of the models for a picture, and the answer without embeddings. `reserve`: see [`Task::reserve`]. Blocks.
    pub(crate) fn prepare(
        &mut self,
        request: &Request,
        file: &[u8],
        deadline: Deadline,
        reserve: &mut dyn FnMut(u64) -> Option<u64>,
    ) -> Result<(VecDeque<Input>, Encoded), ApiError> {
        let input_bytes: usize = request
            .models
            .iter()
            .map(|(steps, _)| MAX_REGIONS * steps.bytes())
            .sum();
        let time_limit = self.time_limit;
        let deadline = deadline.instant().into_std();
        let most_rest = match request.options {
            Options { is_large: true, .. } => 3 * LARGE.0,
            Options { pixels: true, .. } => MAX_PIXEL_BYTES,
            Options { thumbnail, .. } => usize::from(thumbnail) * MAX_THUMBNAIL_BYTES,
        };
        let max_payload_bytes = (input_bytes + most_rest) as u64;
        let task = Task {
            request,
            file,
            is_same_file: false,
            time_limit,
            deadline,
            max_payload_bytes,
            reserve,
        };
        let (reply, bytes) = self.sandbox.run(task).map_err(|failure| failed(failure, time_limit))?;
        let Reply {
            size,
            decoded_size: (width, height),
            is_shown,
            colors,
            facts,
        } = reply.map_err(not_decoded)?;
        let mut rest = &bytes[..];
        let nonsense = || failed(Failure::Crashed("its answer makes no sense".to_owned()), time_limit);
        let inputs = inputs(request, size, is_shown, &mut rest)
            .filter(|_| rest.len() <= most_rest)
            .ok_or_else(nonsense)?;
        if request.options.pixels {
            let pixels = RgbImage::from_raw(width, height, rest.to_vec()).filter(|_| width.min(height) > 0);
            return Ok((
                inputs,
                Encoded {
                    pixels: pixels.ok_or_else(nonsense)?,
                    ..Encoded::default()
                },
            ));
        }
        let colors = named_colors::known(&colors);
        let file_attributes = file_attributes::from_json(&facts);
        Ok((
            inputs,
            Encoded {
                thumbnail: rest.to_vec().into(),
                colors,
                file_attributes,
                ..Encoded::default()
            },
        ))
    }
}

/// Takes the pixels of the shown views from `bytes`. `None` if they are missing, or a model would lack a view that it needs.
fn inputs(request: &Request, size: (u32, u32), is_shown: Vec<bool>, bytes: &mut &[u8]) -> Option<VecDeque<Input>> {
    let mut inputs = VecDeque::new();
    let mut is_shown = is_shown.into_iter();
    for (model, (steps, framing)) in request.models.iter().enumerate() {
        for view in framing.views(steps, size) {
            if is_shown.next()? || !matches!(view, View::Part(_)) {
                inputs.push_back(Input {
                    model,
                    view,
                    pixels: Bytes::copy_from_slice(bytes.split_off(..steps.bytes())?),
                });
            }
        }
        inputs.back().filter(|last| last.model == model)?;
    }
    Some(inputs)
}

fn failed(failure: Failure, time_limit: Duration) -> ApiError {
    // A client can send such pictures without end.
    static FAILURES: LogLimit = LogLimit::new();
    if !matches!(failure, Failure::Cancelled)
        && let Some(LogPermit { skipped }) = FAILURES.try_acquire()
    {
        tracing::warn!(
            skipped,
            "a process that decodes pictures {failure}; the next picture gets a new one"
        );
    }
    match failure {
        Failure::NotStarted(_) => ApiError::new(Reason::Internal, format!("a process for decoding pictures {failure}")),
        Failure::Killed(_) | Failure::Stalled => ApiError::new(
            Reason::WorkerKilled,
            format!("a process for decoding pictures {failure}"),
        ),
        Failure::Crashed(_) => ApiError::new(
            Reason::UnsupportedImage,
            format!("the decoder of this picture {failure}"),
        ),
        Failure::TooSlow => {
            let seconds = time_limit.as_secs_f32();
            let message = format!(
                "decoding the image takes longer than {seconds} s of CPU time: send it smaller, or raise --max-decode-seconds"
            );
            ApiError::new(Reason::ImageTooLarge, message).with_limit("max-decode-seconds", time_limit.as_secs())
        }
        Failure::Cancelled => late(),
    }
}

/// The work of the child.
struct Prepare(Resizer);

omma_sandbox::register!(Prepare);

impl Worker for Prepare {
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
            // A panic may have left its buffers in any state.
            self.0 = Resizer::new();
            Err(not_prepared("the resizer failed".to_owned()))
        });
        (reply, bytes)
    }
}

impl Prepare {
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
            pixels: wants_pixels,
            is_large,
        } = request.options;
        let side = |(steps, framing): &(Preprocessing, Framing)| steps.min_side() as f32 / framing.least_side();
        // Also without a thumbnail, so that the same file always gives the same embedding.
        let needed = request.models.iter().map(side).fold(
            if is_large {
                LARGE.1
            } else {
                thumbnail::SHORT_SIDE as f32
            },
            f32::max,
        );
        let needed = (needed / crop.map_or(1.0, shorter_side)) as u32;
        let reserve = &mut |bytes| {
            reserve(bytes);
            Ok(())
        };
        let decode = DecodeRequest {
            max_pixels: request.max_pixels,
            min_short_side: needed,
            page: 0,
            reserve,
        };
        // Without a thumbnail, no copies of it are found.
        let picture = if thumbnail && crop.is_none() {
            decode.run_with_evidence(file)
        } else {
            decode.run(file)
        }?;
        // A file is no thumbnail of its part.
        let (picture, file) = match crop {
            Some(window) => (cropped(picture, window), &[][..]),
            None => (picture, file),
        };
        let size = full_size(&picture);
        let mut is_shown = Vec::new();
        for (steps, framing) in &request.models {
            let views = framing.views(steps, size);
            let before = bytes.len();
            for (position, view) in views.iter().enumerate() {
                let pixels = steps.pixels(&picture, *view, &mut self.0).map_err(not_prepared)?;
                // Without any embedding, the image would count as one that the model has not seen.
                let is_needed =
                    !matches!(view, View::Part(_)) || (position + 1 == views.len() && bytes.len() == before);
                let shows = is_needed || !is_blank(&pixels, steps.output().map_or(1, |(width, _)| width as usize));
                is_shown.push(shows);
                bytes.extend_from_slice(if shows { &pixels } else { &[] });
            }
        }
        let picture = if is_large {
            reduced(picture, &mut self.0)?
        } else {
            picture
        };
        let pixels = &picture.pixels;
        let profile = picture.color_conversion.as_ref();
        if wants_pixels && !is_large && pixels.len() > MAX_PIXEL_BYTES {
            return Err(DecodeError::Unsupported("it is too large for a thumbnail".to_owned()));
        } else if wants_pixels {
            bytes.extend_from_slice(pixels);
        } else if thumbnail {
            bytes.extend(thumbnail::thumbnail(file, pixels, profile, &mut self.0).map_err(not_prepared)?);
        }
        let colors = named_colors::dominant(pixels, profile)
            .into_iter()
            .map(str::to_owned)
            .collect();
        Ok(Reply {
            size,
            decoded_size: pixels.dimensions(),
            is_shown,
            colors,
            facts: picture.metadata,
        })
    }
}

/// The picture with at most the pixels of [`LARGE`].
fn reduced(picture: DecodedImage, resizer: &mut Resizer) -> Result<DecodedImage, DecodeError> {
    let (width, height) = picture.pixels.dimensions();
    let scale = (LARGE.0 as f64 / (f64::from(width) * f64::from(height))).sqrt();
    if scale >= 1.0 {
        return Ok(picture);
    }
    let [across, down] = [width, height].map(|side| ((f64::from(side) * scale) as u32).max(1));
    let source = Pixels {
        width,
        height,
        bytes: &picture.pixels,
    };
    let filter = Algorithm::Convolution(FilterType::CatmullRom);
    let whole = CropBox {
        left: 0.0,
        top: 0.0,
        width: width.into(),
        height: height.into(),
    };
    let bytes = resizer
        .resize(source, whole, (across, down), filter)
        .map_err(not_prepared)?;
    Ok(DecodedImage {
        pixels: RgbImage::from_raw(across, down, bytes).unwrap_or_default(),
        extent: None,
        ..picture
    })
}

/// A part of a picture, of at least one pixel. It takes no further memory.
fn cropped(picture: DecodedImage, [left, top, across, down]: Window) -> DecodedImage {
    let span = |start: f32, length: f32, side: u32| {
        let first = ((start * side as f32).round() as u32).min(side.saturating_sub(1));
        (
            first as usize,
            ((length * side as f32).round() as u32).min(side - first).max(1),
        )
    };
    let stride = 3 * picture.pixels.width() as usize;
    let (x, width) = span(left, across, picture.pixels.width());
    let (y, height) = span(top, down, picture.pixels.height());
    let mut bytes = picture.pixels.into_raw();
    let row_bytes = 3 * width as usize;
    for row in 0..height as usize {
        let from = (y + row) * stride + 3 * x;
        bytes.copy_within(from..from + row_bytes, row * row_bytes);
    }
    bytes.truncate(row_bytes * height as usize);
    DecodedImage {
        pixels: RgbImage::from_raw(width, height, bytes).unwrap_or_default(),
        extent: None,
        ..picture
    }
}

fn not_prepared(reason: String) -> DecodeError {
    DecodeError::Unsupported(format!("the decoded picture cannot be resized: {reason}"))
}
