//! A loaded model: its inference session, which requests and background jobs share, and its text embedder.
//!
//! Requests and background jobs each have their own pipeline (queues and threads), and the model has worker threads in
//! both. In this file, a transformer is a model whose ONNX graph Omma builds from safetensors files.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use std::sync::Arc;

use omma_common::cpu::core_count;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_media::prepare::CropMode;

use crate::cores::MAX_THREADS;
use crate::error::{BoxError, no_encoder, spawn_error, unusable_model};
use crate::inference::gpu::{FallbackSession, GpuModel, GpuSelfTest, SharedGpu};
use crate::inference::reference::ReferenceEmbedding;
use crate::inference::runtime::Runtime;
use crate::inference::session::{ExecutionOptions, ImageSession};
use crate::model::Model;
use crate::pipeline::fair_queue::Flow;
use crate::pipeline::model_queue::{ModelSetup, Workers};
use crate::pipeline::speed::Speed;
use crate::pipeline::{Infer, Pipeline};
use crate::text::{self, TextEmbedder};
use crate::{Calibration, Device, EncoderConfig, EncoderCounters, Precision, TextEmbedding};

/// Default batch size on a GPU. On a CPU it is 1: larger batches need more memory and save no time there.
const DEFAULT_GPU_BATCH_SIZE: usize = 32;
/// The number of threads per pipeline that feed a GPU. One delivers its results while the other's batch runs.
const CUDA_WORKERS: usize = 2;

/// Description of a loaded model, for logs and for checking that its embeddings are compatible with stored ones.
#[derive(Debug, Clone, PartialEq)]
pub struct EncoderInfo {
    /// The model's name.
    pub model: String,
    /// The ID of the model's vector space: a digest of its weights, preprocessing, output pooling and dimension.
    pub space_id: String,
    /// Dimension of the embeddings.
    pub dimension: u32,
    /// The result of the GPU self-test, or the reason why the model runs on the CPU.
    pub gpu: Result<GpuSelfTest, String>,
    /// Path of the ONNX Runtime library in use.
    pub runtime_path: String,
    /// The ID of the text encoder: a digest of its graph, tokenizer and settings. Empty if the model has none. It does
    /// not affect the vector space.
    pub text_encoder_id: String,
    /// Whether the model can embed text, with a text encoder or a table of precomputed word embeddings.
    pub supports_text: bool,
    /// The score ranges of the model. They do not affect the vector space.
    pub calibration: Calibration,
}

/// A model that an [`Encoder`](crate::Encoder) has loaded. Clones share its sessions and threads, which are freed when
/// the last clone is dropped.
#[derive(Clone)]
pub struct LoadedModel {
    pub(crate) inner: Arc<LoadedModelInner>,
    /// Which crops of an image are embedded. Handles to the same model may differ in this setting.
    pub(crate) crop_mode: CropMode,
}

pub(crate) struct LoadedModelInner {
    info: EncoderInfo,
    pub model: Model,
    pub request_workers: Workers,
    pub job_workers: Workers,
    pub text_embedder: TextEmbedder,
    gpu: Option<(Device, Arc<SharedGpu>)>,
    /// Whether the model was meant to run on a GPU.
    wants_gpu: bool,
    /// A test image and its embedding, which another node must reproduce before inference is offloaded to it.
    pub reference: ReferenceEmbedding,
    pub speed_on_cpu: Speed,
}

impl LoadedModel {
    /// Opens the sessions, runs the model once as a test and starts its threads in both pipelines. Blocks.
    pub(crate) fn open(
        model: Model,
        runtime: &Runtime,
        config: &EncoderConfig,
        pipelines: [&Pipeline; 2],
    ) -> Result<Self, ApiError> {
        // Transformer inference occupies all cores for a long time, so it should yield to short tasks. A session's
        // threads inherit the scheduling settings of the thread that opens it. Open the sessions on a temporary thread,
        // so that the caller's own settings stay unchanged.
        let open = || {
            if model.is_transformer() {
                omma_server::os::yield_to_short_tasks();
            }
            Self::open_on_this_thread(model, runtime, config, pipelines)
        };
        std::thread::scope(|scope| {
            let loader = std::thread::Builder::new()
                .name("omma-model".to_owned())
                .spawn_scoped(scope, open);
            loader
                .map_err(spawn_error)?
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn open_on_this_thread(
        model: Model,
        runtime: &Runtime,
        config: &EncoderConfig,
        [request_pipeline, job_pipeline]: [&Pipeline; 2],
    ) -> Result<Self, ApiError> {
        let workers = worker_count(core_count(), config.workers);
        // CPU sessions are opened even if there is a GPU. In particular, text is always embedded on the CPU, because
        // queries arrive one at a time, vary in length, and are cached. A configured precision of 16-bit floats is
        // meant for the GPU, so the CPU sessions ignore it unless the configured device is the CPU.
        let precision = config
            .precision
            .filter(|precision| *precision != Precision::Float16 || config.device == Device::Cpu);
        // Only 8-bit blocks check whether other cores are idle. ONNX Runtime's own operators would always use them.
        let can_spread = model.is_transformer() && precision.is_none_or(|precision| precision == Precision::Int8);
        let threads = if can_spread { core_count().min(MAX_THREADS) } else { 1 };
        let execution = ExecutionOptions {
            device: Device::Cpu,
            threads,
            precision,
        };
        let (mut cpu_session, dimension, text_embedder) = open_encoders(runtime, &model, execution, workers)?;

        let batch_size_or = |default| match config.max_batch {
            _ if cpu_session.input.has_fixed_batch => 1,
            0 => default,
            configured => configured,
        };
        let gpu_batch_size = batch_size_or(DEFAULT_GPU_BATCH_SIZE);
        let cpu_batch_size = batch_size_or(1);
        let device = if config.device == Device::Auto {
            Device::Cuda(0)
        } else {
            config.device
        };
        let gpu_model = GpuModel {
            runtime,
            model: &model,
            cpu_session: &cpu_session,
            execution: ExecutionOptions {
                device,
                precision: config.precision,
                ..execution
            },
            max_batch: gpu_batch_size,
        };
        let mut gpu = gpu_model.open();

        let info = EncoderInfo {
            space_id: model.space_id(&cpu_session.embedding_output.canonical_string(), dimension),
            dimension,
            gpu: gpu
                .as_ref()
                .map(|(_, self_test)| *self_test)
                .map_err(BoxError::to_string),
            runtime_path: runtime.path.display().to_string(),
            text_encoder_id: if let TextEmbedder::Encoder(encoder) = &text_embedder {
                encoder.id.clone()
            } else {
                String::new()
            },
            supports_text: !matches!(text_embedder, TextEmbedder::Missing(_)),
            model: model.name.clone(),
            calibration: Calibration::for_model(&model).map_err(|error| unusable_model(&model.name, error))?,
        };
        report_device(&info, config.device, device)?;

        let preprocessing = model.preprocessing.clone();
        let runs_on_cpu = gpu.is_err();
        let max_batch = if runs_on_cpu { cpu_batch_size } else { gpu_batch_size };
        let (reference, latency) = ReferenceEmbedding::compute(&mut cpu_session, &preprocessing)
            .map_err(|error| unusable_model(&model.name, error))?;
        let latency = latency.as_secs_f64();
        let speed_on_cpu = Speed {
            latency,
            seconds_per_image: latency / workers as f64,
        };
        let speed_on_gpu = gpu.as_mut().ok().and_then(|(gpu, self_test)| {
            Speed::measure(gpu.as_mut(), preprocessing.output_len(), self_test.max_batch_size).ok()
        });
        let speed = speed_on_gpu.unwrap_or(speed_on_cpu);
        let setup = ModelSetup {
            preprocessing,
            output_len: reference.embedding.len(),
            is_detector: model.object_dimension().is_some(),
            max_batch,
            runs_on_cpu,
            threads,
            parallel_runs: if runs_on_cpu { workers } else { CUDA_WORKERS },
            speed,
            gpu_turn: (!runs_on_cpu).then(Arc::default),
        };

        let new_cpu_session = || Box::new(cpu_session.share()) as Box<dyn Infer>;
        let (gpu, request_sessions, job_sessions) = match gpu {
            Ok((session, self_test)) => {
                let gpu = SharedGpu::new(
                    [model.name.clone(), device.to_string()],
                    session,
                    max_batch,
                    self_test.max_batch_size,
                );
                let new_fallback_session = |_| {
                    Box::new(FallbackSession {
                        gpu: gpu.clone(),
                        cpu: new_cpu_session(),
                    }) as Box<dyn Infer>
                };
                let create_sessions = || (0..CUDA_WORKERS).map(new_fallback_session).collect::<Vec<_>>();
                (Some((device, gpu.clone())), create_sessions(), create_sessions())
            }
            Err(_) => {
                let create_sessions = |count| std::iter::repeat_with(new_cpu_session).take(count).collect();
                // Queries and writes each have `workers` threads.
                (None, create_sessions(2 * workers), create_sessions(workers))
            }
        };

        let request_workers = Workers::start(request_pipeline, setup.clone(), request_sessions)?;
        let job_workers = Workers::start(job_pipeline, setup, job_sessions)?;
        Ok(Self {
            inner: Arc::new(LoadedModelInner {
                info,
                model,
                request_workers,
                job_workers,
                text_embedder,
                gpu,
                wants_gpu: config.device != Device::Cpu,
                reference,
                speed_on_cpu,
            }),
            crop_mode: CropMode::ModelDefault,
        })
    }

    /// Returns the device that currently embeds images. While the GPU is failing, this is the CPU.
    pub fn device(&self) -> Device {
        self.inner
            .gpu
            .as_ref()
            .filter(|(_, gpu)| gpu.failure_reason().is_none())
            .map_or(Device::Cpu, |(device, _)| *device)
    }

    /// Returns the reason why inference has fallen back from the GPU to the CPU, if it has.
    pub fn gpu_failure(&self) -> Option<String> {
        let (_, gpu) = self.inner.gpu.as_ref()?;
        gpu.failure_reason()
    }

    /// Whether the model runs on the CPU although it should use a GPU, which has failed its self-test or a later batch.
    pub fn has_fallen_back(&self) -> bool {
        self.inner.wants_gpu && self.device() == Device::Cpu
    }

    /// Runs a test image on the model's GPU, which ends a [failure](Self::gpu_failure) if it works. Blocks, and never
    /// returns if the GPU hangs on that image.
    pub fn retry_gpu(&self) {
        if let Some((_, gpu)) = &self.inner.gpu {
            gpu.retry(&self.inner.reference.pixels);
        }
    }

    /// Returns a handle to the same model that embeds images with `crop_mode`, instead of the model's standard crop.
    #[must_use]
    pub fn with_crop_mode(&self, crop_mode: CropMode) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
            crop_mode,
        }
    }

    /// Describes the model.
    pub fn info(&self) -> &EncoderInfo {
        &self.inner.info
    }

    /// Embeds a text of at most [`MAX_TEXT_BYTES`](crate::MAX_TEXT_BYTES) bytes in the same vector space as images.
    ///
    /// With a text encoder, this takes about as long as embedding an image. The built-in model looks words up in a
    /// table instead, which takes less than a millisecond.
    ///
    /// # Errors
    /// Fails if the text is unusable, the text encoder is missing, overloaded or failed, or `deadline` has passed.
    pub async fn embed_text(&self, text: &str, tenant: u64, deadline: Deadline) -> Result<TextEmbedding, ApiError> {
        let flow = Flow {
            tenant,
            is_urgent: true,
        };
        self.inner.text_embedder.embed(text, flow, deadline).await
    }

    /// Embeds a text like [`Self::embed_text`], but for the node's own use: the text bypasses the query cache, and does
    /// not count toward any client's share of the encoder.
    ///
    /// # Errors
    /// See [`Self::embed_text`].
    pub async fn embed_text_in_background(&self, text: &str, deadline: Deadline) -> Result<TextEmbedding, ApiError> {
        const NODE_TENANT: u64 = u64::MAX;
        let flow = Flow {
            tenant: NODE_TENANT,
            is_urgent: false,
        };
        self.inner.text_embedder.embed(text, flow, deadline).await
    }

    /// Returns the numbers of images and batches since the model was loaded, including background jobs.
    pub fn counters(&self) -> EncoderCounters {
        self.inner.request_workers.counters() + self.inner.job_workers.counters()
    }
}

impl Drop for LoadedModelInner {
    /// Frees the model on another thread. Freeing is slow, and must not block an async task that drops the last clone.
    fn drop(&mut self) {
        let threads = [self.request_workers.stop(), self.job_workers.stop()];
        let text_embedder = std::mem::replace(
            &mut self.text_embedder,
            TextEmbedder::Missing(no_encoder(String::new())),
        );
        let gpu = self.gpu.take();
        // If the thread cannot be started, the closure is dropped here, which also frees the model.
        let _ = std::thread::Builder::new()
            .name("omma-unload".to_owned())
            .spawn(move || {
                drop((text_embedder, gpu));
                for thread in threads.into_iter().flatten() {
                    let _ = thread.join();
                }
                omma_server::os::return_free_memory();
            });
    }
}

/// Returns the number of inferences that run at once on the CPU. `configured` is [`EncoderConfig::workers`].
pub(crate) fn worker_count(cores: usize, configured: usize) -> usize {
    if configured == 0 { cores } else { configured }
}

/// Opens and tests the image session and the text encoder in parallel, because each may take seconds. Also
/// returns the embedding dimension.
fn open_encoders(
    runtime: &Runtime,
    model: &Model,
    execution: ExecutionOptions,
    workers: usize,
) -> Result<(ImageSession, u32, TextEmbedder), ApiError> {
    // `shares_graph` says whether the text encoder is part of the image encoder's graph. That is only known once the
    // image session is open, so first look for a separate text encoder.
    let open_text = move |shares_graph| text::open_encoder(runtime, model, execution, workers, shares_graph);
    std::thread::scope(|scope| {
        let text_loader = std::thread::Builder::new()
            .spawn_scoped(scope, move || open_text(false))
            .map_err(spawn_error)?;
        let cpu_session = ImageSession::open(runtime, model, execution)?;
        let dimension = cpu_session
            .self_test()
            .map_err(|error| unusable_model(&model.name, error))?;
        let text_encoder = text_loader
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        // Without a separate text encoder, the image encoder's graph may accept text as well.
        let text_encoder = text_encoder.or_else(|| open_text(!cpu_session.text_inputs.is_empty()));
        if model.object_dimension().is_some()
            && let Some(Err(error)) = text_encoder
        {
            // An embedding model can still search by image, but a detector is useless without its labels.
            return Err(unusable_model(&model.name, error));
        }
        Ok((
            cpu_session,
            dimension,
            TextEmbedder::new(model, text_encoder, dimension),
        ))
    })
}

/// Logs which device a model runs on. Fails if a GPU was explicitly requested and cannot be used.
fn report_device(info: &EncoderInfo, requested_device: Device, attempted_device: Device) -> Result<(), ApiError> {
    let EncoderInfo {
        model,
        space_id: space,
        runtime_path: runtime,
        text_encoder_id,
        ..
    } = info;
    match (&info.gpu, requested_device) {
        (Err(error), Device::Cuda(_)) => {
            return Err(no_encoder(format!(
                "the model {model} cannot run on {requested_device}: {error}"
            )));
        }
        (Err(error), Device::Auto) => {
            tracing::warn!(
                model,
                error,
                "the GPU cannot be used, falling back to the CPU; run `omma model test` for details"
            );
        }
        _ => {}
    }
    let device = if info.gpu.is_ok() {
        attempted_device
    } else {
        Device::Cpu
    }
    .to_string();
    tracing::info!(model, space, device, runtime, text_encoder = text_encoder_id, "encoder");
    Ok(())
}
