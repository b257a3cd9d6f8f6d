//! A model in memory: its sessions for requests, those for jobs, and what embeds its texts.

use std::sync::Arc;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;

use crate::error::{Problem, no_encoder, no_thread, unusable_model};
use crate::inference::gpu::simulated::Simulation;
use crate::inference::gpu::{self, Candidate, GpuTest, Guard, SharedGpu, WithCanary};
use crate::inference::runtime::Runtime;
use crate::inference::session::{Execution, LazySession, PictureSession};
use crate::model::{Model, OnnxGraph};
use crate::offload::KnownAnswer;
use crate::pipeline::model_queue::{ModelSetup, Workers};
use crate::pipeline::pace::Speed;
use crate::pipeline::{Infer, Pipeline};
use crate::text::{self, TextEncoder};
use crate::{Calibration, Device, EncoderConfig, EncoderCounters, Framing, Precision, TextEmbedding, cores, os};

/// Default batch size on a GPU. On a CPU it is 1: larger batches need more memory and save no time there.
const CUDA_BATCH: usize = 32;
/// Threads of each pipeline that feed a GPU: one prepares a batch while that of the other runs.
const CUDA_WORKERS: usize = 2;
/// Most cores that share one picture or text of a transformer. So a lone query is quick, and the weights are in memory once
/// for all of these cores.
const CORES_PER_TRANSFORMER: usize = 8;

const NO_CUDA: &str =
    "this ONNX Runtime is not built for CUDA: \"Use a GPU\" in the manual says how to get one that is";

/// Description of a loaded model, for logs and for the vector space check.
#[derive(Debug, Clone, PartialEq)]
pub struct EncoderInfo {
    /// The model's name.
    pub model: String,
    /// Identifier of its own vector space: a digest of model, preprocessing, readout of the output, and dimension.
    pub space_id: String,
    /// Dimension of the embeddings.
    pub dimension: u32,
    /// How the GPU has passed its test, or why the model runs on the CPU.
    pub gpu: Result<GpuTest, String>,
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
    gpu: Option<(Device, Arc<SharedGpu>)>,
    pub known_answer: KnownAnswer,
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
        // A transformer keeps all cores busy for long. All its threads inherit the setting of the one that opens it.
        let open = || {
            if matches!(model.graph, OnnxGraph::Built(..)) {
                os::let_short_work_go_first();
            }
            Self::open_on_this_thread(model, runtime, config, pipelines)
        };
        std::thread::scope(|scope| {
            let opening = std::thread::Builder::new()
                .name("omma-model".to_owned())
                .spawn_scoped(scope, open);
            opening
                .map_err(no_thread)?
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn open_on_this_thread(
        model: Model,
        runtime: &Runtime,
        config: &EncoderConfig,
        [requests, jobs]: [&Pipeline; 2],
    ) -> Result<Self, ApiError> {
        let (workers, threads) = share_cores(cores(), config.workers, matches!(model.graph, OnnxGraph::Built(..)));
        // Texts stay on the CPU: they come one at a time, in any length, and are cached.
        let precision = config
            .precision
            .filter(|own| *own != Precision::Float16 || config.device == Device::Cpu);
        let how = Execution {
            device: Device::Cpu,
            threads,
            precision,
        };
        let (mut first, dimension, texts) = open_towers(runtime, &model, how)?;
        let batch_or = |usual| match config.max_batch {
            _ if first.input.one_at_a_time => 1,
            0 => usual,
            given => given,
        };
        let gpu_batch = batch_or(CUDA_BATCH);
        let cpu_batch = batch_or(1);
        let device = if config.device == Device::Auto {
            Device::Cuda(0)
        } else {
            config.device
        };
        let mut gpu = open_gpu(
            runtime,
            &model,
            Execution {
                device,
                precision: config.precision,
                ..how
            },
            first.shape,
            gpu_batch,
        );
        let info = EncoderInfo {
            space_id: model.space_id(&first.readout.canonical(), dimension),
            dimension,
            gpu: gpu.as_ref().map(|(_, test)| *test).map_err(Problem::to_string),
            runtime: runtime.path.display().to_string(),
            text_tower: if let TextEncoder::Tower(tower) = &texts {
                tower.name.clone()
            } else {
                String::new()
            },
            takes_words: !matches!(texts, TextEncoder::Missing(_)),
            model: model.name.clone(),
            calibration: Calibration::of(&model).map_err(|problem| unusable_model(&model.name, problem))?,
        };
        report(&info, config.device, device)?;
        let preprocessing = model.preprocessing.clone();
        let shared_cores = gpu.is_err();
        let max_batch = if shared_cores { cpu_batch } else { gpu_batch };
        let tried = KnownAnswer::of(&mut first, &preprocessing).map_err(|problem| unusable_model(&model.name, problem));
        let (known_answer, latency) = tried.map(|(known, took)| (known, took.as_secs_f64()))?;
        let speed_on_cpu = Speed {
            latency,
            interval: latency / workers as f64,
        };
        let on_gpu = gpu
            .as_mut()
            .ok()
            .and_then(|(gpu, test)| Speed::of(gpu.as_mut(), preprocessing.bytes(), test.batch).ok());
        let speed = on_gpu.unwrap_or(speed_on_cpu);
        let dimension = dimension as usize;
        let setup = ModelSetup {
            preprocessing,
            dimension,
            max_batch,
            shared_cores,
            threads,
            speed,
        };
        let model = Arc::new(model);
        let lazy = |how| {
            Box::new(LazySession {
                runtime: runtime.clone(),
                model: model.clone(),
                how,
                open: None,
            }) as _
        };
        let (gpu, sessions) = match gpu {
            Ok((session, test)) => {
                let gpu = SharedGpu::new([model.name.clone(), device.to_string()], session, max_batch, test.batch);
                let on_cpu = Execution {
                    threads: cores().div_ceil(CUDA_WORKERS),
                    ..how
                };
                let guard = |_| {
                    Box::new(Guard {
                        gpu: gpu.clone(),
                        cpu: lazy(on_cpu),
                    }) as Box<dyn Infer>
                };
                (
                    Some((device, gpu.clone())),
                    [(); 2].map(|()| Vec::from_iter((0..CUDA_WORKERS).map(guard))),
                )
            }
            Err(_) => {
                let open = std::iter::once(first).chain(open_others(runtime, &model, how, workers)?);
                (
                    None,
                    [
                        open.map(|session| Box::new(session) as _).collect(),
                        (0..workers).map(|_| lazy(how)).collect(),
                    ],
                )
            }
        };
        let [of_requests, of_jobs] = sessions;
        let for_requests = Workers::start(requests, setup.clone(), of_requests)?;
        let for_jobs = Workers::start(jobs, setup, of_jobs)?;
        Ok(Self(
            Arc::new(Loaded {
                info,
                model,
                for_requests,
                for_jobs,
                texts,
                gpu,
                known_answer,
                speed_on_cpu,
            }),
            Framing::Published,
        ))
    }

    /// The device that encodes its pictures now. That is the CPU again while a GPU fails.
    pub fn device(&self) -> Device {
        self.0
            .gpu
            .as_ref()
            .filter(|(_, gpu)| gpu.failure().is_none())
            .map_or(Device::Cpu, |(device, _)| *device)
    }

    /// Why the CPU has taken over from a GPU that had passed its test, if it has.
    pub fn gpu_failure(&self) -> Option<String> {
        self.0.gpu.as_ref()?.1.failure()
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
        let gpu = self.gpu.take();
        // Without a thread, the closure is dropped here, and the model with it.
        let _ = std::thread::Builder::new()
            .name("omma-unload".to_owned())
            .spawn(move || {
                drop((texts, gpu));
                threads.into_iter().flatten().for_each(|thread| drop(thread.join()));
                os::return_free_memory();
            });
    }
}

/// The number of sessions on a CPU, and the threads of each. `workers`: the number that was asked for, or 0.
pub(crate) fn share_cores(cores: usize, workers: usize, is_transformer: bool) -> (usize, usize) {
    let usual = if is_transformer {
        cores.div_ceil(CORES_PER_TRANSFORMER)
    } else {
        cores
    };
    let workers = if workers == 0 { usual } else { workers };
    (workers, if is_transformer { (cores / workers).max(1) } else { 1 })
}

/// Opens and tests the first session for pictures, and the text tower meanwhile: each may take seconds. Also returns the
/// dimension.
fn open_towers(
    runtime: &Runtime,
    model: &Model,
    how: Execution,
) -> Result<(PictureSession, u32, TextEncoder), ApiError> {
    let open_texts = move |shares_graph| text::open_tower(runtime, model, how, shares_graph);
    std::thread::scope(|scope| {
        let texts = std::thread::Builder::new()
            .spawn_scoped(scope, move || open_texts(false))
            .map_err(no_thread)?;
        let mut first = PictureSession::open(runtime, model, how)?;
        let dimension = first.probe().map_err(|problem| unusable_model(&model.name, problem))?;
        let tower = texts.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        let tower = tower.or_else(|| open_texts(!first.text_inputs.is_empty()));
        Ok((first, dimension, TextEncoder::new(model, tower, dimension)))
    })
}

pub(crate) fn may_have_gpu(runtime: &Runtime) -> bool {
    runtime.has_cuda() || Simulation::of_this_process().is_some()
}

/// A tested session on the device of `how`, or why there is none.
fn open_gpu(
    runtime: &Runtime,
    model: &Model,
    how: Execution,
    shape: [usize; 3],
    max_batch: usize,
) -> Result<(Box<dyn Infer>, GpuTest), Problem> {
    if how.device == Device::Cpu {
        return Err(if runtime.has_cuda() { "--device is cpu" } else { NO_CUDA }.into());
    }
    if !may_have_gpu(runtime) {
        return Err(NO_CUDA.into());
    }
    let open = |device, precision| -> Result<Box<dyn Infer>, Problem> {
        let open = |device, precision| {
            PictureSession::open(
                runtime,
                model,
                Execution {
                    device,
                    precision,
                    ..how
                },
            )
        };
        let session: Box<dyn Infer> = match Simulation::of_this_process() {
            _ if device == Device::Cpu => return Ok(Box::new(open(device, precision)?)),
            Some(simulation) => simulation.open(Box::new(open(Device::Cpu, None)?))?,
            None => Box::new(open(device, precision)?),
        };
        Ok(Box::new(WithCanary::new(session, shape, max_batch == 1)))
    };
    let precisions = gpu::precisions(matches!(model.graph, OnnxGraph::Built(..)), how.precision)?;
    Candidate {
        open: &open,
        precisions,
        shape,
        max_batch,
    }
    .open_on(how.device)
}

/// Logs where a model runs. Fails if that is not the GPU that was `asked` for.
fn report(info: &EncoderInfo, asked: Device, tried: Device) -> Result<(), ApiError> {
    let EncoderInfo {
        model,
        space_id: space,
        runtime,
        text_tower,
        ..
    } = info;
    match (&info.gpu, asked) {
        (Err(problem), Device::Cuda(_)) => {
            return Err(no_encoder(format!(
                "the model {model} cannot run on {asked}: {problem}"
            )));
        }
        (Err(problem), Device::Auto) => {
            tracing::warn!(
                model,
                problem,
                "the GPU cannot be used, so the CPU encodes; `omma model test` says more"
            );
        }
        _ => {}
    }
    let device = if info.gpu.is_ok() { tried } else { Device::Cpu }.to_string();
    tracing::info!(model, space, device, runtime, text_tower, "encoder");
    Ok(())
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
