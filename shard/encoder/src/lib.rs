//! Turns pictures and texts into embeddings.
//!
//! `omma_decode` (bytes to pixels) → `picture` (pixels to a model's input) → `inference` (ONNX Runtime), run by the threads
//! of `pipeline`. `text` embeds texts. `model` reads a model's files, and `transformer` builds graphs from those of publishers.
//!
//! The model and its preprocessing determine the embeddings; [`EncoderInfo::space_id`] identifies their vector space.

#![deny(unsafe_code)]

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::limits::{DEFAULT_MAX_PICTURE_BYTES, DEFAULT_MAX_PICTURE_PIXELS};
use omma_common::telemetry;
use tracing::Instrument;

mod error;
#[doc(hidden)]
pub mod fuzzing;
mod inference;
mod metrics;
mod model;
mod picture;
mod pipeline;
mod text;
mod transformer;

pub use inference::device::Device;
pub use metrics::init as init_metrics;
pub use model::ModelSource;
pub use model::calibration::{Calibration, ScoreScale};
pub use omma_decode::MAX_DECODE_BYTES_PER_PIXEL;
pub use pipeline::budget::max_picture_memory;
pub use pipeline::fair_queue::Flow;
pub use pipeline::{Encoded, EncoderCounters};
pub use text::words::{MAX_TEXT_BYTES, TextEmbedding};
pub use transformer::{Precision, check_architecture};

use error::{no_thread, unusable_model};
use inference::runtime::{self, Runtime};
use inference::session::{Execution, PictureSession};
use model::{Model, OnnxGraph};
use pipeline::{Infer, Pipeline};
use text::TextEncoder;

/// Default batch size on a GPU. On a CPU it is 1: larger batches need more memory and save no time there.
const CUDA_BATCH: usize = 32;
/// Most cores that share one picture or text of a transformer. So a lone query is quick, and the weights are in memory once
/// for all of these cores.
const CORES_PER_TRANSFORMER: usize = 8;

/// Configuration of an encoder.
#[derive(Debug, Clone)]
pub struct EncoderConfig {
    /// The model. Default: the built-in one.
    pub model: ModelSource,
    /// Device that runs the model. Default: a usable GPU, else the CPU.
    pub device: Device,
    /// Precision of a model from its publisher's files. Default: 8 bits on a CPU, floats on a GPU.
    pub precision: Option<Precision>,
    /// Path of ONNX Runtime's shared library. Default: searched for in the usual places.
    pub runtime_library: Option<PathBuf>,
    /// Largest encoded picture, in bytes.
    pub max_picture_bytes: usize,
    /// Largest picture, in pixels.
    pub max_picture_pixels: u64,
    /// Most pictures of one client in decoding at once; on a CPU, in decoding and inference together. The pool has one
    /// thread more. 0: the number of cores.
    pub decode_threads: usize,
    /// Inference sessions, each with its own thread. 0: one on a GPU. On a CPU one per core, or per eight cores for a
    /// model from its publisher's files.
    pub workers: usize,
    /// Most pictures per run of the model. 0: 1 on a CPU, 32 on a GPU.
    pub max_batch: usize,
    /// Most pictures in the encoder, waiting or in progress; more are refused.
    pub queue: usize,
    /// Wait limit for pictures of queries: one with a longer estimated wait is refused at once. A client whose queries
    /// have had a backlog for longer than this gets a fifth of the limit.
    pub urgent_wait: Duration,
    /// Memory for decoding all pictures, in bytes.
    pub decode_memory: u64,
    /// Most bytes of pictures that wait to be decoded; at least `max_picture_bytes`.
    pub waiting_bytes: usize,
    /// Time limit for decoding one picture.
    pub decode_timeout: Duration,
}

impl Default for EncoderConfig {
    fn default() -> Self {
        Self {
            model: ModelSource::BuiltIn,
            device: Device::Auto,
            precision: None,
            runtime_library: None,
            max_picture_bytes: DEFAULT_MAX_PICTURE_BYTES,
            max_picture_pixels: DEFAULT_MAX_PICTURE_PIXELS,
            decode_threads: 0,
            workers: 0,
            max_batch: 0,
            queue: 256,
            urgent_wait: Duration::from_millis(500),
            decode_memory: 1 << 30,
            waiting_bytes: 16 * DEFAULT_MAX_PICTURE_BYTES,
            decode_timeout: Duration::from_secs(10),
        }
    }
}

/// Description of an encoder, for logs and for the vector space check.
#[derive(Debug, Clone, PartialEq)]
pub struct EncoderInfo {
    /// The model's name.
    pub model: String,
    /// Identifier of the vector space: a digest of model, preprocessing, readout of the output, and dimension.
    pub space_id: String,
    /// Dimension of the embeddings.
    pub dimension: u32,
    /// Device in use: `cpu` or `cuda:N`.
    pub device: String,
    /// Path of the ONNX Runtime library in use.
    pub runtime: String,
    /// Identifier of the text tower in use: a digest of its graph, its tokenizer and its text settings. Empty if the
    /// model has none. Not part of the vector space.
    pub text_tower: String,
    /// What the model's scores mean. Not part of the vector space.
    pub calibration: Calibration,
}

/// A running encoder. Clones share it; its threads end when the last clone is dropped.
#[derive(Clone)]
pub struct Encoder(Arc<Inner>);

struct Inner {
    info: EncoderInfo,
    pipeline: Pipeline,
    texts: TextEncoder,
}

impl Encoder {
    /// Loads the runtime library and the model, runs the model once as a test and starts the threads. Blocks for up to
    /// some seconds.
    ///
    /// # Errors
    /// If the library, the model or the device cannot be used.
    pub fn start(mut config: EncoderConfig) -> Result<Self, ApiError> {
        let model = Model::read(&config.model)?;
        let runtime = runtime::load(config.runtime_library.as_deref())?;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let (cpu_workers, threads) = share_cores(cores, config.workers, matches!(model.graph, OnnxGraph::Built(..)));
        let mut how = Execution { device: config.device, threads, precision: config.precision };
        let (first, dimension, texts) = open_towers(&runtime, &model, &mut how)?;
        config.device = how.device;
        let info = EncoderInfo {
            space_id: model.space_id(&first.readout.canonical(), dimension),
            dimension,
            device: config.device.to_string(),
            runtime: runtime.path.display().to_string(),
            text_tower: if let TextEncoder::Tower(tower) = &texts { tower.name.clone() } else { String::new() },
            model: model.name.clone(),
            calibration: Calibration::of(&model).map_err(|problem| unusable_model(&model.name, problem))?,
        };
        tracing::info!(
            model = info.model,
            space = info.space_id,
            device = info.device,
            runtime = info.runtime,
            text_tower = info.text_tower,
            "encoder"
        );
        let (workers, max_batch) = if config.device == Device::Cpu { (cpu_workers, 1) } else { (1, CUDA_BATCH) };
        let or_default = |given: usize, default: usize| if given == 0 { default } else { given };
        config.decode_threads = or_default(config.decode_threads, cores);
        config.workers = or_default(config.workers, workers);
        config.max_batch = if first.input.one_at_a_time { 1 } else { or_default(config.max_batch, max_batch) };
        config.waiting_bytes = config.waiting_bytes.max(config.max_picture_bytes);
        let mut workers: Vec<Box<dyn Infer>> = vec![Box::new(first)];
        for session in open_others(&runtime, &model, how, config.workers)? {
            workers.push(Box::new(session));
        }
        let pipeline = Pipeline::start(config, model.preprocessing, dimension as usize, workers)?;
        Ok(Self(Arc::new(Inner { info, pipeline, texts })))
    }

    /// Describes the encoder.
    pub fn info(&self) -> &EncoderInfo {
        &self.0.info
    }

    /// Embeds a text of at most [`MAX_TEXT_BYTES`] bytes in the vector space of the pictures. With a text tower this
    /// takes about as long as a picture, with the built-in word table less than a millisecond.
    ///
    /// # Errors
    /// If the text is unusable, the text tower is missing, overloaded or failed, or `deadline` has passed.
    pub async fn embed_text(&self, text: &str, deadline: Deadline) -> Result<TextEmbedding, ApiError> {
        self.0.texts.embed(text, deadline).await
    }

    /// Number of pictures in the encoder, and its limit.
    pub fn occupancy(&self) -> (usize, usize) {
        self.0.pipeline.occupancy()
    }

    /// Counters since the start.
    pub fn counters(&self) -> EncoderCounters {
        self.0.pipeline.counters()
    }

    /// Estimated time to encode the pictures that wait in `flow`.
    pub fn backlog(&self, flow: Flow) -> Duration {
        self.0.pipeline.backlog(flow)
    }

    /// Embeds `picture`, whose format is detected from its bytes, and creates a thumbnail of it if `thumbnail` is set.
    /// It waits in `flow`. Dropping the future cancels the work.
    ///
    /// # Errors
    /// If the picture cannot be used, or `deadline` passes. `OVERLOADED` if the queue is full, usually at once, but a
    /// waiting picture may also lose its place to another client's.
    pub async fn encode(
        &self,
        picture: Bytes,
        flow: Flow,
        deadline: Deadline,
        thumbnail: bool,
    ) -> Result<Encoded, ApiError> {
        let span = telemetry::child(|| tracing::debug_span!("encode", bytes = picture.len()));
        self.0.pipeline.encode(picture, flow, deadline, thumbnail).instrument(span).await
    }
}

/// The number of sessions on a CPU, and the threads of each. `workers`: the number that was asked for, or 0.
fn share_cores(cores: usize, workers: usize, is_transformer: bool) -> (usize, usize) {
    let usual = if is_transformer { cores.div_ceil(CORES_PER_TRANSFORMER) } else { cores };
    let workers = if workers == 0 { usual } else { workers };
    (workers, if is_transformer { (cores / workers).max(1) } else { 1 })
}

/// Opens and tests the first session for pictures, and the text tower meanwhile: each may take seconds. Also returns the
/// dimension. [`Device::Auto`] becomes the device in use.
fn open_towers(
    runtime: &Runtime,
    model: &Model,
    how: &mut Execution,
) -> Result<(PictureSession, u32, TextEncoder), ApiError> {
    let asked = *how;
    let open_texts = move |shares_graph| text::open_tower(runtime, model, asked, shares_graph);
    std::thread::scope(|scope| {
        let texts = std::thread::Builder::new().spawn_scoped(scope, move || open_texts(false)).map_err(no_thread)?;
        let mut first = how.on_usable_device(|how| PictureSession::open(runtime, model, how))?;
        let dimension = first.probe().map_err(|problem| unusable_model(&model.name, problem))?;
        let tower = texts.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        let tower = tower.or_else(|| open_texts(!first.text_inputs.is_empty()));
        Ok((first, dimension, TextEncoder::new(model, tower, dimension)))
    })
}

/// Opens all sessions but the first, in parallel: each takes at least a tenth of a second.
fn open_others(runtime: &Runtime, model: &Model, how: Execution, all: usize) -> Result<Vec<PictureSession>, ApiError> {
    std::thread::scope(|scope| {
        let open = || PictureSession::open(runtime, model, how);
        let start = |_| std::thread::Builder::new().spawn_scoped(scope, open).map_err(no_thread);
        let opening = (1..all).map(start).collect::<Result<Vec<_>, _>>()?;
        let opened = opening.into_iter().map(|thread| match thread.join() {
            Ok(session) => session,
            Err(panic) => std::panic::resume_unwind(panic),
        });
        opened.collect()
    })
}

#[cfg(test)]
mod tests;
