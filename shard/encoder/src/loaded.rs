//! A model in memory: its sessions for requests, those for jobs, and what embeds its texts.

use std::sync::Arc;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;

use crate::error::{no_encoder, no_thread, unusable_model};
use crate::inference::runtime::Runtime;
use crate::inference::session::{Execution, LazySession, PictureSession};
use crate::model::{Model, OnnxGraph};
use crate::pipeline::model_queue::{ModelSetup, Workers};
use crate::pipeline::{Infer, Pipeline};
use crate::text::{self, TextEncoder};
use crate::{Calibration, Device, EncoderConfig, EncoderCounters, Framing, TextEmbedding, cores, os};

/// Default batch size on a GPU. On a CPU it is 1: larger batches need more memory and save no time there.
const CUDA_BATCH: usize = 32;
/// Most cores that share one picture or text of a transformer. So a lone query is quick, and the weights are in memory once
/// for all of these cores.
const CORES_PER_TRANSFORMER: usize = 8;

/// Description of a loaded model, for logs and for the vector space check.
#[derive(Debug, Clone, PartialEq)]
pub struct EncoderInfo {
    /// The model's name.
    pub model: String,
    /// Identifier of its own vector space: a digest of model, preprocessing, readout of the output, and dimension.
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
    /// Whether it can embed texts: it has a text tower, or a table of words.
    pub takes_words: bool,
    /// What the model's scores mean. Not part of the vector space.
    pub calibration: Calibration,
}

/// A model that an [`Encoder`](crate::Encoder) has loaded. Clones share it; its sessions, threads and memory go with the last
/// one.
#[derive(Clone)]
pub struct LoadedModel(pub(crate) Arc<Loaded>, pub(crate) Framing);

pub(crate) struct Loaded {
    info: EncoderInfo,
    pub model: Arc<Model>,
    pub for_requests: Workers,
    pub for_jobs: Workers,
    pub texts: TextEncoder,
}

impl LoadedModel {
    /// Opens the sessions, runs the model once as a test and starts its threads in both pipelines. Blocks.
    pub(crate) fn open(
        model: Model,
        runtime: &Runtime,
        config: &EncoderConfig,
        pipelines: [&Pipeline; 2],
    ) -> Result<Self, ApiError> {
        // A transformer keeps all cores busy for long. All its threads inherit the setting of the one that opens it.
        let open = || {
            if matches!(model.graph, OnnxGraph::Built(..)) {
                os::let_short_work_go_first();
            }
            Self::open_on_this_thread(model, runtime, config, pipelines)
        };
        std::thread::scope(|scope| {
            let opening = std::thread::Builder::new().name("omma-model".to_owned()).spawn_scoped(scope, open);
            opening.map_err(no_thread)?.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn open_on_this_thread(
        model: Model,
        runtime: &Runtime,
        config: &EncoderConfig,
        [requests, jobs]: [&Pipeline; 2],
    ) -> Result<Self, ApiError> {
        let (cpu_workers, threads) = share_cores(cores(), config.workers, matches!(model.graph, OnnxGraph::Built(..)));
        let mut how = Execution { device: config.device, threads, precision: config.precision };
        let (first, dimension, texts) = open_towers(runtime, &model, &mut how)?;
        let info = EncoderInfo {
            space_id: model.space_id(&first.readout.canonical(), dimension),
            dimension,
            device: how.device.to_string(),
            runtime: runtime.path.display().to_string(),
            text_tower: if let TextEncoder::Tower(tower) = &texts { tower.name.clone() } else { String::new() },
            takes_words: !matches!(texts, TextEncoder::Missing(_)),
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
        let shared_cores = how.device == Device::Cpu;
        let (workers, max_batch) = if shared_cores { (cpu_workers, 1) } else { (config.workers.max(1), CUDA_BATCH) };
        let max_batch = match config.max_batch {
            _ if first.input.one_at_a_time => 1,
            0 => max_batch,
            given => given,
        };
        let preprocessing = model.preprocessing.clone();
        let setup = ModelSetup { preprocessing, dimension: dimension as usize, max_batch, shared_cores, threads };
        let sessions = std::iter::once(first).chain(open_others(runtime, &model, how, workers)?);
        let sessions = sessions.map(|session| Box::new(session) as Box<dyn Infer>).collect();
        let for_requests = Workers::start(requests, setup.clone(), sessions)?;
        let model = Arc::new(model);
        let lazy = |_| Box::new(LazySession { runtime: runtime.clone(), model: model.clone(), how, open: None }) as _;
        let for_jobs = Workers::start(jobs, setup, (0..workers).map(lazy).collect())?;
        Ok(Self(Arc::new(Loaded { info, model, for_requests, for_jobs, texts }), Framing::Published))
    }

    /// The same model, which sees pictures in another way. At first it sees them as its publisher has meant.
    #[must_use]
    pub fn framed(&self, framing: Framing) -> Self {
        Self(Arc::clone(&self.0), framing)
    }

    /// Describes the model.
    pub fn info(&self) -> &EncoderInfo {
        &self.0.info
    }

    /// Embeds a text of at most [`MAX_TEXT_BYTES`](crate::MAX_TEXT_BYTES) bytes in the vector space of the pictures. With a
    /// text tower this takes about as long as a picture, with the built-in word table less than a millisecond.
    ///
    /// # Errors
    /// If the text is unusable, the text tower is missing, overloaded or failed, or `deadline` has passed.
    pub async fn embed_text(&self, text: &str, tenant: u64, deadline: Deadline) -> Result<TextEmbedding, ApiError> {
        self.0.texts.embed(text, tenant, deadline).await
    }

    /// Counters since it was loaded, of requests and jobs together.
    pub fn counters(&self) -> EncoderCounters {
        self.0.for_requests.counters() + self.0.for_jobs.counters()
    }
}

impl Drop for Loaded {
    /// Frees the memory on another thread: that takes long, and an async task may have held the last clone.
    fn drop(&mut self) {
        let threads = [self.for_requests.stop(), self.for_jobs.stop()];
        let texts = std::mem::replace(&mut self.texts, TextEncoder::Missing(no_encoder(String::new())));
        // Without a thread, the closure is dropped here, and the model with it.
        let _ = std::thread::Builder::new().name("omma-unload".to_owned()).spawn(move || {
            drop(texts);
            threads.into_iter().flatten().for_each(|thread| drop(thread.join()));
            os::return_free_memory();
        });
    }
}

/// The number of sessions on a CPU, and the threads of each. `workers`: the number that was asked for, or 0.
pub(crate) fn share_cores(cores: usize, workers: usize, is_transformer: bool) -> (usize, usize) {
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
