//! The encoding pipeline: one pool of threads decodes pictures, and each model has threads that run it on batches across
//! requests. A picture goes through its models one after the other, once for each of its views. Each view goes to a
//! helper on another node if that would finish it first: see `choice`.
//!
//! Each picture holds a place until it is answered, and room for its bytes until it is decoded. It is refused if its tenant has
//! its share of either, and a query also if it cannot meet its deadline. Only a few decoded pictures wait for each model; the
//! others stay in the first queue, where pictures for other models pass them.
//!
//! One tenant occupies at most all decoding threads but one, and one fewer while others are served, so a tenant that
//! sends a single picture finds a free thread. If decoding and inference share the CPU cores, this limit counts both:
//! otherwise one tenant could occupy twice as many threads as there are cores.

pub(crate) mod budget;
pub(crate) mod choice;
pub(crate) mod fair_queue;
pub(crate) mod helpers;
pub(crate) mod job_share;
pub(crate) mod latest_start;
pub(crate) mod loan;
pub(crate) mod model_queue;
pub(crate) mod pace;
mod picture;
pub(crate) mod places;
mod virtual_time;
mod wait_estimate;
mod work;

use std::sync::Arc;
use std::time::{Duration, Instant};

use budget::Budget;
use bytes::Bytes;
use fair_queue::{FairQueue, Flow, Lane};
use model_queue::{Counters, ModelQueue};
use omma_common::deadline::Deadline;
use omma_common::embeddings::Embeddings;
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes::Attributes;
use omma_common::telemetry::TracePoint;
use tokio::sync::oneshot;

use self::latest_start::LatestStart;
use self::loan::Inference;
pub(crate) use self::picture::Order;
use self::picture::{Decoded, Ticket, Undecoded};
use self::places::Places;
use self::work::{Shared, spawn};
use super::EncoderConfig;
use super::error::{Problem, late};
use super::metrics::{PICTURES, PICTURES_OK};
use super::picture::decoder::{Input, Options};
use super::picture::framing::View;

/// Runs the model on batches. Tests replace the real session by their own.
pub(super) trait Infer: Send {
    /// `pictures` holds the inputs of `batch` pictures one after the other; returns one vector for each.
    fn run(&mut self, pictures: &[f32], batch: usize) -> Result<Vec<Vec<f32>>, Problem>;

    /// No picture has come for some time.
    fn rest(&mut self) {}

    /// Whether the CPU stands in for a GPU.
    fn is_fallback(&self) -> bool {
        false
    }
}

/// Whose pictures a pipeline encodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Requests,
    /// See [`job_share`].
    Jobs,
}

/// An encoded picture.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Encoded {
    /// For each model, in their order: its embeddings.
    pub embeddings: Vec<Embeddings>,
    /// A small JPEG of the picture; empty unless requested.
    pub thumbnail: Bytes,
    /// The picture itself; empty unless requested.
    pub pixels: image::RgbImage,
    /// Names of the colors in the middle of the picture, the most common first.
    pub colors: Vec<&'static str>,
    /// What its file knows.
    pub file_attributes: Attributes,
    /// Time for decoding and preprocessing.
    pub decode: Duration,
    /// Time in the queues before decoding and before inference.
    pub queue: Duration,
    /// Time for the inference of the picture's whole batch, summed over the models.
    pub inference: Duration,
}

/// Counters since the start of the encoder, or since a model was loaded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EncoderCounters {
    /// Pictures that went through a model.
    pub images: u64,
    /// Runs of a model.
    pub batches: u64,
}

impl std::ops::Add for EncoderCounters {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            images: self.images + other.images,
            batches: self.batches + other.batches,
        }
    }
}

/// The threads that decode. Dropping it stops them; waiting pictures get an error.
pub(super) struct Pipeline {
    shared: Arc<Shared>,
    pictures: Arc<Places>,
    waiting_bytes: Arc<Places>,
}

impl Pipeline {
    /// Starts `decode_threads` + 1 threads that decode. `config` has the number in use, not 0.
    pub(super) fn start(config: EncoderConfig, purpose: Purpose, budget: Arc<Budget>) -> Result<Self, ApiError> {
        let pictures = Places::new(
            config.queue.max(1),
            "pictures in its encoder",
            Some("max-encoder-queue"),
        );
        let flag = (purpose == Purpose::Requests).then_some("memory-limit-mib");
        let waiting_bytes = Places::new(config.waiting_bytes, "bytes of waiting pictures", flag);
        let decode_threads = config.decode_threads;
        // Jobs leave no thread free for one another.
        let (name, per_tenant) = match purpose {
            Purpose::Requests => ("omma-decode", decode_threads),
            Purpose::Jobs => ("omma-job-decode", usize::MAX),
        };
        let shared = Arc::new(Shared {
            purpose,
            to_decode: FairQueue::new(per_tenant),
            budget,
            config,
            counters: Counters::default(),
        });
        let pipeline = Self {
            shared: Arc::clone(&shared),
            pictures,
            waiting_bytes,
        };
        for number in 0..=decode_threads {
            let shared = Arc::clone(&shared);
            spawn(format!("{name}-{number}"), move || shared.decode_loop())?;
        }
        Ok(pipeline)
    }

    /// Number of pictures in the pipeline, and its limit.
    pub(super) fn occupancy(&self) -> (usize, usize) {
        self.pictures.occupancy()
    }

    pub(super) fn counters(&self) -> EncoderCounters {
        self.shared.counters.read()
    }

    /// Estimated time to encode the pictures that wait in `flow`.
    pub(super) fn backlog(&self, flow: Flow) -> Duration {
        self.shared
            .to_decode
            .sum(|first, length| match first.ticket.lane.flow == flow {
                true => first
                    .ticket
                    .models
                    .iter()
                    .map(|model| model.wait_estimate.wait(flow, length))
                    .sum(),
                false => Duration::ZERO,
            })
    }

    pub(super) async fn encode(
        &self,
        picture: Bytes,
        models: Vec<Arc<ModelQueue>>,
        flow: Flow,
        deadline: Deadline,
        order: Order,
    ) -> Result<Encoded, ApiError> {
        let encoded = self.encode_uncounted(picture, models, flow, deadline, order).await;
        match encoded.as_ref().map_err(|error| error.reason) {
            Ok(_) => PICTURES_OK.inc(),
            // The caller counts refused pictures.
            Err(Reason::Overloaded) => {}
            Err(Reason::InvalidImage | Reason::UnsupportedImage | Reason::ImageTooLarge) => {
                PICTURES.with(&["picture"]).inc();
            }
            Err(Reason::DeadlineExceeded) => PICTURES.with(&["late"]).inc(),
            Err(_) => PICTURES.with(&["failed"]).inc(),
        }
        encoded
    }

    async fn encode_uncounted(
        &self,
        picture: Bytes,
        models: Vec<Arc<ModelQueue>>,
        flow: Flow,
        deadline: Deadline,
        order: Order,
    ) -> Result<Encoded, ApiError> {
        let lane = Lane {
            flow,
            models: models.iter().fold(0, |lane, model| model.lane.wrapping_add(lane)),
        };
        let limit = self.shared.config.max_image_bytes;
        match picture.len() {
            0 => return Err(ApiError::new(Reason::InvalidImage, "the picture is empty")),
            bytes if bytes > limit => {
                let message = format!(
                    "the picture has {bytes} bytes; the server takes {limit}: send it smaller, or raise its \
                     --max-image-bytes"
                );
                return Err(ApiError::new(Reason::ImageTooLarge, message).with_limit("max-image-bytes", limit));
            }
            _ if deadline.passed() => return Err(late()),
            _ => {}
        }
        let queue = &self.shared.to_decode;
        queue.forget(|waiting| waiting.ticket.answer.is_closed());
        let wait = || {
            models
                .iter()
                .map(|model| model.wait_estimate.wait(flow, queue.ahead(lane, deadline)))
                .sum()
        };
        let work = || models.iter().map(|model| model.wait_estimate.work(flow)).sum();
        let latest_start = flow
            .urgent
            .then(|| LatestStart::admit(deadline, wait(), work()))
            .transpose()?;
        let _place = self.pictures.take(flow, 1)?;
        let _bytes = self.waiting_bytes.take(flow, picture.len())?;
        let (answer, answered) = oneshot::channel();
        let _announced = models.iter().map(|model| model.announce(flow)).collect();
        let queued_at = Instant::now();
        let ticket = Ticket {
            lane,
            models,
            answer,
            deadline,
            order,
            trace: TracePoint::here(),
            _place,
        };
        queue.push(
            lane,
            deadline,
            Undecoded {
                picture,
                ticket,
                queued_at,
                latest_start,
                _bytes,
                _announced,
            },
        );
        wait_for(answered, deadline).await
    }

    /// Runs `model` on this node, on one view that is decoded already.
    pub(super) async fn infer(&self, inference: Inference, model: &Arc<ModelQueue>) -> Result<Vec<f32>, ApiError> {
        let Inference {
            pixels,
            flow,
            is_last_view,
            deadline,
            ..
        } = inference;
        if pixels.len() != model.setup.preprocessing.bytes() {
            return Err(ApiError::field("pixels", "do not have the size that the model takes"));
        }
        let lane = Lane {
            flow,
            models: model.lane,
        };
        let _place = self.pictures.take(flow, 1)?;
        let (answer, answered) = oneshot::channel();
        let order = Order {
            framings: Vec::new(),
            options: Options::default(),
        };
        let models = vec![Arc::clone(model)];
        model.dispatch(Decoded {
            inputs: [Input {
                model: 0,
                view: View::Published,
                pixels,
            }]
            .into(),
            spent: Duration::ZERO,
            encoded: Encoded {
                embeddings: vec![Embeddings::default()],
                ..Encoded::default()
            },
            ticket: Ticket {
                lane,
                models,
                answer,
                deadline,
                order,
                trace: TracePoint::here(),
                _place,
            },
            queued_at: Instant::now(),
            _turn: None,
            stays_here: true,
            is_counted: is_last_view,
        });
        Ok(wait_for(answered, deadline)
            .await?
            .embeddings
            .pop()
            .unwrap_or_default()
            .whole)
    }
}

async fn wait_for(
    answer: oneshot::Receiver<Result<Encoded, ApiError>>,
    deadline: Deadline,
) -> Result<Encoded, ApiError> {
    let answered = tokio::time::timeout_at(deadline.instant(), answer)
        .await
        .map_err(|_| late())?;
    answered.unwrap_or_else(|_| Err(ApiError::new(Reason::ShuttingDown, "the encoder has stopped")))
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        self.shared.to_decode.close();
    }
}

#[cfg(test)]
mod tests;
