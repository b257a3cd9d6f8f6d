//! Turns pictures and texts into embeddings.
//!
//! `omma_decode` (bytes to pixels) → `picture` (pixels to a model's input), both in a sandbox → `inference` (ONNX Runtime), run by the threads
//! of `pipeline`. `text` embeds texts. `model` reads a model's files, `transformer` builds graphs from those of publishers,
//! and `loaded` holds a model's sessions. `offload` lets nodes run models for each other. `comparer` verifies matches by thumbnails, in a sandbox too.
//!
//! The model and its preprocessing determine the embeddings; [`EncoderInfo::space_id`] identifies their vector space.

#![deny(unsafe_code)]

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use inference::runtime::{self, Runtime};
use model::Model;
use model::footprint::Footprint;
use omma_common::deadline::Deadline;
use omma_common::embeddings::Embeddings;
use omma_common::error::ApiError;
use omma_common::limits::{DEFAULT_MAX_IMAGE_BYTES, DEFAULT_MAX_IMAGE_PIXELS};
use omma_common::{boxes, telemetry};
use omma_proto::v1::BoundingBox;
use picture::decoder::{Decoder, Options};
use pipeline::budget::Budget;
use pipeline::{Order, Pipeline, Purpose};
use tracing::Instrument;

mod comparer;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod inference;
mod loaded;
mod metrics;
mod model;
mod offload;
mod os;
mod picture;
mod pipeline;
mod text;
mod transformer;

pub use comparer::{Candidate, Compared, Comparer, Comparison, NotCompared};
pub use image::RgbImage;
pub use inference::device::Device;
pub use inference::gpu::GpuTest;
pub use inference::graph::{Graph, Graphs};
pub use loaded::{EncoderInfo, LoadedModel};
pub use metrics::init as init_metrics;
pub use model::calibration::{Calibration, ScoreScale};
pub use model::files::model_files;
pub use model::integrity::{MODEL_RECORD, check_fetched_model};
pub use model::{BUILT_IN_NAME, ModelSource};
pub use omma_decode::MAX_DECODE_BYTES_PER_PIXEL;
pub use os::return_free_memory;
pub use picture::framing::Framing;
pub use pipeline::budget::max_image_memory;
pub use pipeline::choice::Load;
pub use pipeline::fair_queue::Flow;
pub use pipeline::helpers::Helper;
pub use pipeline::loan::{Inference, Loan};
pub use pipeline::pace::Speed;
pub use pipeline::{Encoded, EncoderCounters};
pub use text::words::{MAX_TEXT_BYTES, TextEmbedding, common_words};
pub use transformer::{Precision, check_architecture};

/// Configuration of an encoder.
#[derive(Debug, Clone)]
pub struct EncoderConfig {
    /// The default model. Default: the built-in one.
    pub model: ModelSource,
    /// Device that runs the model. Default: a usable GPU, else the CPU.
    pub device: Device,
    /// Precision of a model from its publisher's files. Default: 8 bits on a CPU, 16 on a GPU.
    pub precision: Option<Precision>,
    /// Path of ONNX Runtime's shared library. Default: searched for in the usual places.
    pub runtime_library: Option<PathBuf>,
    /// Largest encoded picture, in bytes.
    pub max_image_bytes: usize,
    /// Largest picture, in pixels.
    pub max_image_pixels: u64,
    /// Most pictures of one tenant in decoding at once; on a CPU, in decoding and inference together. The pool has one
    /// thread more. 0: the number of cores.
    pub decode_threads: usize,
    /// Inference sessions on a CPU, each with its own thread. 0: one per core, or per eight cores for a model from its
    /// publisher's files. A GPU has one.
    pub workers: usize,
    /// Most pictures per run of the model. 0: 1 on a CPU, 32 on a GPU.
    pub max_batch: usize,
    /// Most pictures in the encoder, waiting or in progress. One tenant gets half.
    pub queue: usize,
    /// Memory for decoding all pictures, in bytes.
    pub decode_memory: u64,
    /// Most bytes of pictures that wait to be decoded; at least `max_image_bytes`.
    pub waiting_bytes: usize,
    /// Maximum CPU time for decoding one image.
    pub decode_timeout: Duration,
}

impl Default for EncoderConfig {
    fn default() -> Self {
        Self {
            model: ModelSource::BuiltIn,
            device: Device::Auto,
            precision: None,
            runtime_library: None,
            max_image_bytes: DEFAULT_MAX_IMAGE_BYTES,
            max_image_pixels: DEFAULT_MAX_IMAGE_PIXELS,
            decode_threads: 0,
            workers: 0,
            max_batch: 0,
            queue: 1024,
            decode_memory: 1 << 30,
            waiting_bytes: 16 * DEFAULT_MAX_IMAGE_BYTES,
            decode_timeout: Duration::from_secs(10),
        }
    }
}

/// Decodes pictures for any number of models. Clones share it; its threads end when the last clone is dropped.
#[derive(Clone)]
pub struct Encoder(Arc<Inner>);

struct Inner {
    config: EncoderConfig,
    runtime: Runtime,
    default_model: LoadedModel,
    requests: Pipeline,
    jobs: Pipeline,
}

impl Encoder {
    /// Loads the runtime library and `config.model`, runs the model once as a test and starts the threads. Blocks for up to
    /// some seconds.
    ///
    /// # Errors
    /// If the library, the model or the device cannot be used.
    pub fn start(mut config: EncoderConfig) -> Result<Self, ApiError> {
        Decoder::check()?;
        let model = Model::read(&config.model)?;
        let runtime = runtime::load(config.runtime_library.as_deref())?;
        if config.device == Device::Auto && !loaded::may_have_gpu(&runtime) {
            config.device = Device::Cpu;
        }
        if config.decode_threads == 0 {
            config.decode_threads = cores();
        }
        config.waiting_bytes = config.waiting_bytes.max(config.max_image_bytes);
        let budget = Arc::new(Budget::new(config.decode_memory));
        let requests = Pipeline::start(config.clone(), Purpose::Requests, Arc::clone(&budget))?;
        // The pictures of jobs are thumbnails, and they limit their number themselves.
        let queue = config.queue.max(EncoderConfig::default().queue);
        let for_jobs = EncoderConfig {
            queue,
            waiting_bytes: 2 * DEFAULT_MAX_IMAGE_BYTES,
            ..config.clone()
        };
        let jobs = Pipeline::start(for_jobs, Purpose::Jobs, budget)?;
        let default_model = LoadedModel::open(model, &runtime, &config, [&requests, &jobs])?;
        Ok(Self(Arc::new(Inner {
            config,
            runtime,
            default_model,
            requests,
            jobs,
        })))
    }

    /// The model that it was started with.
    pub fn default_model(&self) -> &LoadedModel {
        &self.0.default_model
    }

    /// Loads and tests another model. If that is the default model, it is not loaded again. Blocks for up to some seconds.
    ///
    /// # Errors
    /// If the model cannot be used.
    pub fn load(&self, source: &ModelSource) -> Result<LoadedModel, ApiError> {
        let Inner {
            config,
            runtime,
            default_model,
            requests,
            jobs,
        } = &*self.0;
        let model = Model::read(source)?;
        if model.is_same_space(&default_model.0.model) {
            return Ok(default_model.clone());
        }
        model.check_text_files()?;
        let loaded = LoadedModel::open(model, runtime, config, [requests, jobs]);
        os::return_free_memory();
        loaded
    }

    /// Estimates the most memory that [`Encoder::load`] and the loaded model would take, in bytes. Blocks.
    ///
    /// # Errors
    /// If the model's files are unusable.
    pub fn memory_needed(&self, source: &ModelSource) -> Result<u64, ApiError> {
        let config = &self.0.config;
        let footprint = Footprint::of(source, &self.0.config)?;
        // The sizes come first, since reading a model takes memory itself.
        let may_be_default = Footprint::of(&config.model, config).is_ok_and(|own| own.pictures == footprint.pictures);
        let is_default = may_be_default && Model::read(source)?.is_same_space(&self.default_model().0.model);
        Ok(if is_default {
            0
        } else {
            footprint.peak(cores(), config.workers)
        })
    }

    /// Number of pictures of requests in the encoder, and its limit.
    pub fn occupancy(&self) -> (usize, usize) {
        self.0.requests.occupancy()
    }

    /// Counters since the start, of all models, and of requests and jobs together.
    pub fn counters(&self) -> EncoderCounters {
        self.0.requests.counters() + self.0.jobs.counters()
    }

    /// Estimated time to encode the pictures that wait in `flow`.
    pub fn backlog(&self, flow: Flow) -> Duration {
        self.0.requests.backlog(flow)
    }

    /// Decodes `picture` once, embeds it with each of `models`, which may be none, and creates a thumbnail of it if
    /// `thumbnail` is set. Its format is detected from its bytes. It waits in `flow`. Dropping the future cancels the work.
    ///
    /// # Errors
    /// If the picture cannot be used, or `deadline` passes. `OVERLOADED` if the tenant has its share of the queue, or if a query
    /// would wait too long for its deadline.
    pub async fn encode(
        &self,
        picture: Bytes,
        models: &[LoadedModel],
        flow: Flow,
        deadline: Deadline,
        thumbnail: bool,
    ) -> Result<Encoded, ApiError> {
        self.encode_part(picture, None, models, flow, deadline, thumbnail).await
    }

    /// As [`Encoder::encode`], with only the part `crop` of the picture, which has passed [`boxes::check`].
    ///
    /// # Errors
    /// As [`Encoder::encode`].
    pub async fn encode_part(
        &self,
        picture: Bytes,
        crop: Option<BoundingBox>,
        models: &[LoadedModel],
        flow: Flow,
        deadline: Deadline,
        thumbnail: bool,
    ) -> Result<Encoded, ApiError> {
        let span = telemetry::child(|| tracing::debug_span!("encode", bytes = picture.len()));
        let (models, framings) = models
            .iter()
            .map(|model| (Arc::clone(&model.0.for_requests.queue), model.1.clone()))
            .unzip();
        let order = Order {
            framings,
            options: Options {
                crop: crop.map(boxes::to_array),
                thumbnail,
                ..Options::default()
            },
        };
        self.0
            .requests
            .encode(picture, models, flow, deadline, order)
            .instrument(span)
            .await
    }

    /// Embeds `picture` for a job of `tenant`, at a lower priority. Jobs have threads, a queue and sessions of
    /// their own; the first picture after a pause opens the sessions. Twice as many pictures as cores keep all cores busy.
    ///
    /// # Errors
    /// As [`Encoder::encode`].
    pub async fn encode_in_background(
        &self,
        picture: Bytes,
        model: &LoadedModel,
        tenant: u64,
        deadline: Deadline,
    ) -> Result<Embeddings, ApiError> {
        let models = vec![Arc::clone(&model.0.for_jobs.queue)];
        let order = Order {
            framings: vec![model.1.clone()],
            options: Options::default(),
        };
        Ok(self
            .0
            .jobs
            .encode(
                picture,
                models,
                Flow {
                    client: tenant,
                    urgent: false,
                },
                deadline,
                order,
            )
            .await?
            .embeddings
            .pop()
            .unwrap_or_default())
    }

    /// Decodes a thumbnail, for a request or for a job. The result has at least the usual size
    /// of a thumbnail, unless this one is smaller.
    ///
    /// # Errors
    /// As [`Encoder::encode`], and if it has more pixels than any thumbnail.
    pub async fn pixels(
        &self,
        thumbnail: Bytes,
        flow: Flow,
        is_of_job: bool,
        deadline: Deadline,
    ) -> Result<RgbImage, ApiError> {
        let order = Order {
            framings: Vec::new(),
            options: Options {
                pixels: true,
                ..Options::default()
            },
        };
        let pipeline = if is_of_job { &self.0.jobs } else { &self.0.requests };
        Ok(pipeline
            .encode(thumbnail, Vec::new(), flow, deadline, order)
            .await?
            .pixels)
    }

    /// Decodes any picture of a request, and reduces it to at most four million pixels.
    ///
    /// # Errors
    /// As [`Encoder::encode`].
    pub async fn large_pixels(&self, picture: Bytes, flow: Flow, deadline: Deadline) -> Result<RgbImage, ApiError> {
        let order = Order {
            framings: Vec::new(),
            options: Options {
                pixels: true,
                is_large: true,
                ..Options::default()
            },
        };
        Ok(self
            .0
            .requests
            .encode(picture, Vec::new(), flow, deadline, order)
            .await?
            .pixels)
    }

    /// What opens other models than those of embeddings, with the same runtime.
    pub fn graphs(&self) -> Graphs {
        Graphs(self.0.runtime.clone())
    }
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

#[cfg(test)]
mod tests;
