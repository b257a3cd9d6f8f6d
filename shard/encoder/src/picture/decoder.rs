//! A child process that decodes pictures, and the checks of what it answers: a picture may have taken it over.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes;
use omma_common::log_limit::{LogLimit, LogPermit};
use omma_decode::{Decode, DecodeError, Facts, catch_panic, load_libheif};
use omma_resize::Resizer;
use omma_sandbox::{Clock, Failure, Sandbox, Task, Work};
use serde::{Deserialize, Serialize};

use super::preprocess::Preprocessing;
use super::{named_colours, thumbnail};
use crate::error::{late, not_decoded};
use crate::pipeline::Encoded;

/// No thumbnail has more, even without compression.
const MAX_THUMBNAIL_BYTES: usize = 1 << 20;

/// What is wanted of a picture.
#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) max_pixels: u64,
    /// One for each model.
    pub(crate) preprocessings: Vec<Preprocessing>,
    pub(crate) thumbnail: bool,
}

/// The bytes beside it are the pixels for each model, and then the thumbnail.
#[derive(Serialize, Deserialize)]
struct Reply {
    colours: Vec<String>,
    facts: Facts,
}

/// One child process, for the thread that has created it.
pub(crate) struct Decoder {
    sandbox: Sandbox<Prepare>,
    time_limit: Duration,
}

impl Decoder {
    pub(crate) fn new(clock: Clock, time_limit: Duration) -> Self {
        Self { sandbox: Sandbox::new(clock), time_limit }
    }

    /// Tries a child process, and logs if the operating system does not confine it. Blocks.
    pub(crate) fn check() -> Result<(), ApiError> {
        match Sandbox::<Prepare>::weakness().map_err(|error| failed(Failure::NotStarted(error), Duration::ZERO))? {
            Some(why) => tracing::warn!("pictures are decoded in processes of their own, but {why}"),
            None => tracing::debug!("pictures are decoded in a sandbox"),
        }
        Ok(())
    }

    /// Each model's input for a picture, and the answer without embeddings. `reserve`: see [`Task::reserve`]. Blocks.
    pub(crate) fn prepare(
        &mut self,
        request: &Request,
        file: &[u8],
        deadline: Deadline,
        reserve: &mut dyn FnMut(u64) -> Option<u64>,
    ) -> Result<(Vec<Vec<f32>>, Encoded), ApiError> {
        let input_bytes: usize = request.preprocessings.iter().map(Preprocessing::bytes).sum();
        let (time_limit, deadline) = (self.time_limit, deadline.instant().into_std());
        let max_reply_bytes = (input_bytes + if request.thumbnail { MAX_THUMBNAIL_BYTES } else { 0 }) as u64;
        let task = Task { request, file, is_same_file: false, time_limit, deadline, max_reply_bytes, reserve };
        let (reply, bytes) = self.sandbox.run(task).map_err(|failure| failed(failure, time_limit))?;
        let Reply { colours, facts } = reply.map_err(not_decoded)?;
        let too_short = || failed(Failure::Crashed("its answer is too short".to_owned()), time_limit);
        let mut rest = &bytes[..];
        let input = |steps: &Preprocessing| rest.split_off(..steps.bytes()).map(|pixels| steps.normalise(pixels));
        let inputs = request.preprocessings.iter().map(input).collect::<Option<_>>().ok_or_else(too_short)?;
        let (colours, file_attributes) = (named_colours::known(&colours), file_attributes::from_json(&facts));
        Ok((inputs, Encoded { thumbnail: rest.to_vec().into(), colours, file_attributes, ..Encoded::default() }))
    }
}

fn failed(failure: Failure, time_limit: Duration) -> ApiError {
    // A client can send such pictures without end.
    static FAILURES: LogLimit = LogLimit::new();
    if !matches!(failure, Failure::Cancelled)
        && let Some(LogPermit { skipped }) = FAILURES.try_acquire()
    {
        tracing::warn!(skipped, "a process that decodes pictures {failure}; the next picture gets a new one");
    }
    match failure {
        Failure::NotStarted(_) => ApiError::new(Reason::Internal, format!("a process for decoding pictures {failure}")),
        Failure::Crashed(_) => {
            ApiError::new(Reason::UnsupportedPicture, format!("the decoder of this picture {failure}"))
        }
        Failure::TooSlow => {
            let seconds = time_limit.as_secs_f32();
            let message = format!(
                "the picture takes longer than {seconds} s to decode: send it smaller, or raise --max-decode-seconds"
            );
            ApiError::new(Reason::PictureTooLarge, message).with_limit("max-decode-seconds", time_limit.as_secs())
        }
        Failure::Cancelled => late(),
    }
}

/// The work of the child.
struct Prepare(Resizer);

omma_sandbox::register!(Prepare);

impl Work for Prepare {
    const NAME: &'static str = "omma-decoder";
    type Request = Request;
    type Reply = Result<Reply, DecodeError>;

    fn start() -> Self {
        load_libheif();
        Self(Resizer::new())
    }

    fn run(&mut self, request: Request, file: &[u8], reserve: &mut dyn FnMut(u64)) -> (Self::Reply, Vec<u8>) {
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
        // Also without a thumbnail, so that the same file always gives the same embedding.
        let needed = request.preprocessings.iter().map(Preprocessing::min_side).fold(thumbnail::SHORT_SIDE, u32::max);
        let reserve = &mut |bytes| {
            reserve(bytes);
            Ok(())
        };
        let picture = Decode { max_pixels: request.max_pixels, needed, page: 0, reserve }.run(file)?;
        for steps in &request.preprocessings {
            bytes.extend(steps.pixels(&picture, &mut self.0).map_err(not_prepared)?);
        }
        let (pixels, profile) = (&picture.pixels, picture.colours.as_ref());
        if request.thumbnail {
            bytes.extend(thumbnail::thumbnail(file, pixels, profile, &mut self.0).map_err(not_prepared)?);
        }
        let colours = named_colours::dominant(pixels, profile).into_iter().map(str::to_owned).collect();
        Ok(Reply { colours, facts: picture.facts })
    }
}

fn not_prepared(reason: String) -> DecodeError {
    DecodeError::Unsupported(format!("the decoded picture cannot be resized: {reason}"))
}
