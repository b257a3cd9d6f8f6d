//! The inference queue of one model, and the worker threads that serve it.
//!
//! A flow is the unit of fair queuing: either the queries or the writes of one tenant. Query flows are "urgent".
//! A lane is the sub-queue for the images of one flow that need the same set of models.
//! A remote encoder is another node, usually with a GPU, that runs inference for this node.

use std::hash::{BuildHasher, RandomState};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use omma_common::error::{ApiError, Reason};
use omma_common::vector::{self, InvalidVector};
use omma_media::prepare::Preprocessing;
use parking_lot::{Mutex, MutexGuard};

use super::decode::{PipelineState, spawn};
use super::fair_queue::{FairQueue, Flow, Lane};
use super::placement::Load;
use super::remote_encoders::RemoteEncoder;
use super::speed::{Engine, Run, Speed, SpeedTracker};
use super::task::InferenceTask;
use super::wait_estimate::WaitEstimate;
use super::{EncoderCounters, Infer, Pipeline, Workload};
use crate::cores::RunningTask;
use crate::metrics::{BATCH_IMAGES, ENCODER_QUEUE_SECONDS, INFERENCE_SECONDS};

/// How long a worker lets an idle GPU wait for a full batch.
const CUDA_BATCH_WAIT: Duration = Duration::from_millis(1);
/// How long a worker waits for its turn on a GPU. It then goes ahead, so that its session can detect a GPU that hangs.
const MAX_TURN_WAIT: Duration = Duration::from_secs(if cfg!(test) { 60 } else { 1 });

/// The lock of [`ModelSetup::gpu_turn`], if the worker holds it.
type Turn<'a> = Option<MutexGuard<'a, ()>>;

/// The properties of a model that the pipeline needs.
#[derive(Debug, Clone)]
pub(crate) struct ModelSetup {
    pub preprocessing: Preprocessing,
    /// The number of values that the model computes for one input.
    pub output_len: usize,
    /// Whether the output is a detector's predictions instead of an embedding.
    pub is_detector: bool,
    /// The maximum batch size.
    pub max_batch: usize,
    /// Whether inference shares the CPU cores with decoding. If so, both count toward a tenant's `decode_threads`
    /// limit.
    pub runs_on_cpu: bool,
    /// The most CPU threads that share one inference run.
    pub threads: usize,
    /// The number of runs for queries that may be in progress at once, and the number of other runs.
    pub parallel_runs: usize,
    /// The speed that was measured when the model was loaded.
    pub speed: Speed,
    /// Locked by the worker, of either pipeline, whose batch is on the GPU. The other workers leave their images in the
    /// queue until it is their turn, so that batches fill up while the GPU is busy.
    pub gpu_turn: Option<Arc<Mutex<()>>>,
}

impl ModelSetup {
    /// Checks the length and the values of the model's output for one input. Scales an embedding to unit length.
    pub(super) fn finish_output(&self, output: &mut [f32]) -> Result<(), InvalidVector> {
        if self.is_detector {
            vector::check(output, self.output_len)
        } else {
            vector::normalize(output, self.output_len)
        }
    }
}

/// The inference queue of one model in one pipeline. Requests and background jobs have separate pipelines.
pub(crate) struct ModelQueue {
    pub(crate) setup: ModelSetup,
    /// A random ID for this model. A lane identifies its set of models by the sum of the models' IDs.
    pub(super) id: u64,
    pub(super) waiting: FairQueue<InferenceTask>,
    pub(super) wait_estimate: WaitEstimate,
    /// The queue length at which decoding for this model pauses. A lane with no queued image is exempt.
    max_waiting: usize,
    speed_tracker: Mutex<SpeedTracker>,
    pub(super) remote_encoders: Mutex<Vec<Arc<RemoteEncoder>>>,
    /// Each write that waits to be decoded holds a clone of this `Arc`, so its reference count serves as a counter.
    undecoded_writes: Arc<()>,
    /// Counts the queries that wait to be decoded, in the same way as `undecoded_writes`.
    undecoded_queries: Arc<()>,
    counters: Counters,
    pipeline: Arc<PipelineState>,
}

/// The worker threads of a model. Dropping this stops them, closes their sessions, and fails the queued images.
pub(crate) struct Workers {
    pub queue: Arc<ModelQueue>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
pub(super) struct Counters {
    images: AtomicU64,
    batches: AtomicU64,
}

impl Counters {
    pub(super) fn read(&self) -> EncoderCounters {
        EncoderCounters {
            images: self.images.load(Ordering::Relaxed),
            batches: self.batches.load(Ordering::Relaxed),
        }
    }
}

impl Workers {
    /// Starts a thread for each session.
    pub(crate) fn start(
        pipeline: &Pipeline,
        setup: ModelSetup,
        sessions: Vec<Box<dyn Infer>>,
    ) -> Result<Self, ApiError> {
        let pipeline = Arc::clone(&pipeline.shared);
        let name = if pipeline.workload == Workload::Jobs {
            "omma-job-infer"
        } else {
            "omma-infer"
        };
        let engine = if setup.runs_on_cpu {
            Engine::Cpu {
                sessions: setup.parallel_runs,
            }
        } else {
            Engine::Gpu { batch: setup.max_batch }
        };
        let runs_at_once = if setup.gpu_turn.is_some() {
            1
        } else {
            setup.parallel_runs
        };
        let queue = Arc::new(ModelQueue {
            speed_tracker: Mutex::new(SpeedTracker::new(engine, setup.speed)),
            remote_encoders: Mutex::default(),
            undecoded_writes: Arc::default(),
            undecoded_queries: Arc::default(),
            id: RandomState::new().hash_one(()),
            waiting: FairQueue::new(usize::MAX).with_limit_per_urgency(setup.parallel_runs * setup.max_batch),
            wait_estimate: WaitEstimate::new(pipeline.config.decode_threads, runs_at_once, setup.runs_on_cpu),
            max_waiting: setup.parallel_runs * setup.max_batch,
            counters: Counters::default(),
            setup,
            pipeline,
        });

        let mut workers = Self {
            queue,
            threads: Vec::new(),
        };
        for (index, session) in sessions.into_iter().enumerate() {
            let queue = Arc::clone(&workers.queue);
            workers
                .threads
                .push(spawn(format!("{name}-{index}"), move || queue.infer_loop(session))?);
        }
        Ok(workers)
    }

    pub(crate) fn counters(&self) -> EncoderCounters {
        self.queue.counters.read()
    }

    /// Tells the threads to stop, and returns their handles.
    pub(crate) fn stop(&mut self) -> Vec<JoinHandle<()>> {
        self.queue.waiting.close();
        std::mem::take(&mut self.threads)
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.stop();
    }
}

impl ModelQueue {
    /// Whether another image of `lane` may be decoded for this model. There must be room where the image would run:
    /// on a remote encoder, or else in the local queue.
    pub(super) fn has_room(&self, lane: Lane) -> bool {
        self.remote_has_room(lane.flow)
            .unwrap_or_else(|| self.waiting.has_room(lane, self.max_waiting))
    }

    pub(super) fn is_for_jobs(&self) -> bool {
        self.pipeline.workload == Workload::Jobs
    }

    pub(super) fn wake_decoders(&self) {
        self.pipeline.decode_queue.wake();
    }

    /// Returns a guard that counts one image in [`ModelQueue::undecoded_count`] until it is dropped. This lets readers
    /// get the count without locking the decode queue.
    pub(super) fn track_undecoded(&self, flow: Flow) -> Arc<()> {
        Arc::clone(self.undecoded_counter(flow.is_urgent))
    }

    /// Returns the number of queries (if `is_urgent`) or writes that wait to be decoded for this model.
    pub(super) fn undecoded_count(&self, is_urgent: bool) -> usize {
        // Subtract the queue's own reference.
        Arc::strong_count(self.undecoded_counter(is_urgent)) - 1
    }

    fn undecoded_counter(&self, is_urgent: bool) -> &Arc<()> {
        if is_urgent {
            &self.undecoded_queries
        } else {
            &self.undecoded_writes
        }
    }

    /// Returns the local load, excluding images that wait to be decoded.
    pub(super) fn local_load(&self) -> Load {
        let queued_count = self.waiting.sum_over_lanes(|_, length| length);
        let speed_tracker = self.speed_tracker.lock();
        Load {
            speed: speed_tracker.speed(Instant::now()),
            queue_length: speed_tracker.images_ahead(queued_count),
        }
    }

    /// Returns the load to report to other nodes. Images that wait to be decoded only count if decoding competes with
    /// inference for the CPU.
    pub(crate) fn advertised_load(&self) -> Load {
        let undecoded_count = if self.setup.runs_on_cpu {
            let [writes, queries] = [false, true].map(|is_urgent| self.undecoded_count(is_urgent));
            writes + queries
        } else {
            0
        };
        let load = self.local_load();
        Load {
            queue_length: load.queue_length + undecoded_count,
            ..load
        }
    }

    pub(crate) fn best_speed(&self) -> Speed {
        self.speed_tracker.lock().best
    }

    /// Blocks until there is a batch and, on a GPU, until it can start. Returns `None` once the queue is closed.
    fn next_batch(&self, session: &dyn Infer) -> Option<(Vec<(Lane, InferenceTask)>, Turn<'_>)> {
        let max_batch = self.setup.max_batch;
        // After a fallback to the CPU, the workers run in parallel.
        while let Some(gpu_turn) = self.setup.gpu_turn.as_ref().filter(|_| !session.is_fallback()) {
            if !self.waiting.wait_for_entry() {
                return None;
            }
            let turn = gpu_turn.try_lock_for(MAX_TURN_WAIT);
            // Another worker may have taken the images in the meantime.
            if let Some(batch) = self.waiting.try_pop(max_batch, CUDA_BATCH_WAIT) {
                return Some((batch, turn));
            }
        }
        Some((self.waiting.pop(max_batch, Duration::ZERO)?, None))
    }

    fn infer_loop(&self, mut session: Box<dyn Infer>) {
        let is_for_jobs = self.is_for_jobs();
        if is_for_jobs {
            omma_server::os::lower_to_job_priority();
        }

        while let Some((batch, turn)) = self.next_batch(session.as_ref()) {
            // Taking the batch has made room in the queue, so decoding can resume.
            self.wake_decoders();
            let (lanes, batch): (Vec<Lane>, Vec<InferenceTask>) = batch.into_iter().unzip();
            // Background jobs share a limited number of cores. Wait for free cores until the batch's latest deadline.
            // A timeout needs no handling here: all tasks have then expired, and `check_active` fails them below.
            let _core_permit = if is_for_jobs && self.setup.runs_on_cpu {
                let contexts = batch.iter().map(|task| &task.context);
                let budget = &self.pipeline.config.background;
                contexts
                    .max_by_key(|context| context.deadline)
                    .and_then(|context| budget.acquire_job_cores(context.lane.flow.tenant, 1, context.deadline))
            } else {
                None
            };

            let start = Instant::now();
            let live_tasks: Vec<InferenceTask> = batch
                .into_iter()
                .filter_map(|task| {
                    Some(InferenceTask {
                        context: task.context.check_active()?,
                        ..task
                    })
                })
                .collect();
            if !live_tasks.is_empty() {
                self.infer(session.as_mut(), live_tasks, turn);
            }
            let time_per_task = start.elapsed() / lanes.len() as u32;
            for lane in lanes {
                self.waiting.finish(lane, time_per_task);
            }
        }
    }

    /// Runs the model on the next input of each task. A task has one input for each model and each crop of its image,
    /// and is queued again until no input remains.
    fn infer(&self, session: &mut dyn Infer, mut batch: Vec<InferenceTask>, turn: Turn<'_>) {
        let start = Instant::now();
        let images = batch.len();
        self.speed_tracker.lock().begin_run(images, start);
        let inputs = batch.iter().filter_map(|task| task.inputs.front());
        let pixels: Vec<&[u8]> = inputs.map(|input| &input.pixels[..]).collect();

        let uses_cpu = self.setup.runs_on_cpu || session.is_fallback();
        let flows = batch.iter().map(|task| task.context.lane.flow);
        let most_urgent_flow = flows.max_by_key(|flow| flow.is_urgent).filter(|_| uses_cpu);
        let running_task = most_urgent_flow.map(|flow| RunningTask::new(self.pipeline.workload.purpose(flow)));
        let result = catch_unwind(AssertUnwindSafe(|| session.run(&pixels)))
            .unwrap_or_else(|_| Err("the runtime panicked".into()));
        let threads = running_task.map_or(1.0, RunningTask::finish);
        let end = Instant::now();
        self.speed_tracker.lock().end_run(Run {
            start,
            end,
            images,
            threads,
            is_fallback: session.is_fallback(),
        });
        drop(turn);

        let time_per_image = (end - start) / u32::try_from(batch.len()).unwrap_or(1);
        let mut finished_images = 0;
        for task in &mut batch {
            task.inference_time += time_per_image;
            if task.is_last_view_for_model() {
                self.wait_estimate
                    .record_inference(task.context.lane.flow, std::mem::take(&mut task.inference_time));
                if task.increments_image_counter {
                    finished_images += 1;
                }
            }
        }

        let vectors = match result {
            Ok(vectors) => vectors,
            Err(error) => {
                let error = ApiError::new(Reason::Internal, format!("inference failed: {error}"));
                for task in batch {
                    task.context.respond(Err(error.clone()));
                }
                return;
            }
        };
        for counters in [&self.counters, &self.pipeline.counters] {
            counters.batches.fetch_add(1, Ordering::Relaxed);
            counters.images.fetch_add(finished_images, Ordering::Relaxed);
        }
        // Background jobs are left out of the metrics, because their latency only reflects how busy the CPU is.
        let records_latency = self.pipeline.workload == Workload::Requests;
        if records_latency {
            INFERENCE_SECONDS.observe_duration(end - start);
            BATCH_IMAGES.observe(batch.len() as f64);
        }

        for (mut task, embedding) in batch.into_iter().zip(vectors) {
            task.context
                .trace
                .record_child("inference queue", task.queued_at, start, &[]);
            task.context
                .trace
                .record_child("inference", start, end, &[("images", images as i64)]);
            task.encoded.queue_time += start.saturating_duration_since(task.queued_at);
            task.encoded.inference_time += end - start;
            let is_last_input = task.inputs.len() == 1;
            if records_latency && is_last_input {
                ENCODER_QUEUE_SECONDS.observe_duration(task.encoded.queue_time);
            }
            task.complete_run(embedding, end);
        }
    }
}
