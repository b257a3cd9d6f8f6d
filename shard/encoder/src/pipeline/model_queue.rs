//! The decoded pictures that wait for one model, and the threads that run it on them.

use std::hash::{BuildHasher, RandomState};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use omma_common::error::{ApiError, Reason};
use parking_lot::Mutex;

use super::choice::Load;
use super::fair_queue::{FairQueue, Flow, Lane};
use super::helpers::HelperState;
use super::pace::{Engine, Pace, Run, Speed};
use super::picture::Decoded;
use super::wait_estimate::WaitEstimate;
use super::work::{Shared, spawn};
use super::{EncoderCounters, Infer, Pipeline, Purpose, job_share};
use crate::metrics::{BATCH_IMAGES, ENCODER_QUEUE_SECONDS, INFERENCE_SECONDS};
use crate::os;
use crate::picture::preprocess::Preprocessing;

/// How long a GPU worker waits for a full batch.
const CUDA_BATCH_WAIT: Duration = Duration::from_millis(1);
/// A worker for jobs rests after this time without a picture.
const REST_AFTER: Duration = Duration::from_secs(30);

/// What the pipeline must know of a model.
#[derive(Debug, Clone)]
pub(crate) struct ModelSetup {
    pub preprocessing: Preprocessing,
    /// Dimension of the embeddings.
    pub dimension: usize,
    /// Most pictures per run.
    pub max_batch: usize,
    /// Whether inference runs on the cores that decode. `decode_threads` then limits one tenant's pictures in both
    /// together.
    pub shared_cores: bool,
    /// Threads that share one run on these cores.
    pub threads: usize,
    /// As it was measured when the model was loaded.
    pub speed: Speed,
}

/// One model in one pipeline.
pub(crate) struct ModelQueue {
    pub(crate) setup: ModelSetup,
    /// Random bits. Those of a set of models add up to its lane.
    pub(super) lane: u64,
    pub(super) waiting: FairQueue<Decoded>,
    pub(super) wait_estimate: WaitEstimate,
    /// No more pictures are decoded for the model while this many wait, except the first of a lane.
    max_waiting: usize,
    pace: Mutex<Pace>,
    pub(super) helpers: Mutex<Vec<Arc<HelperState>>>,
    /// Each picture that waits to be decoded has a clone: of the first for a write, of the second for a query.
    undecoded: [Arc<()>; 2],
    counters: Counters,
    pipeline: Arc<Shared>,
}

/// The threads of a model. They end, with their sessions, when this is dropped; waiting pictures get an error.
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
        let name = if pipeline.purpose == Purpose::Jobs {
            "omma-job-infer"
        } else {
            "omma-infer"
        };
        let engine = match setup.shared_cores {
            true => Engine::Cpu {
                sessions: sessions.len(),
            },
            false => Engine::Gpu { batch: setup.max_batch },
        };
        let queue = Arc::new(ModelQueue {
            pace: Mutex::new(Pace::new(engine, setup.speed)),
            helpers: Mutex::default(),
            undecoded: Default::default(),
            lane: RandomState::new().hash_one(()),
            waiting: FairQueue::new(usize::MAX),
            wait_estimate: WaitEstimate::new(pipeline.config.decode_threads, sessions.len(), setup.shared_cores),
            max_waiting: sessions.len() * setup.max_batch,
            counters: Counters::default(),
            setup,
            pipeline,
        });
        let mut workers = Self {
            queue,
            threads: Vec::new(),
        };
        for (number, session) in sessions.into_iter().enumerate() {
            let queue = Arc::clone(&workers.queue);
            workers
                .threads
                .push(spawn(format!("{name}-{number}"), move || queue.infer_loop(session))?);
        }
        Ok(workers)
    }

    pub(crate) fn counters(&self) -> EncoderCounters {
        self.queue.counters.read()
    }

    /// Lets the threads end, and returns them.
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
    /// Whether another picture of `lane` may be decoded for this model.
    pub(super) fn has_room(&self, lane: Lane) -> bool {
        self.helper_has_room(lane.flow)
            .unwrap_or_else(|| self.waiting.has_room(lane, self.max_waiting))
    }

    pub(super) fn is_for_jobs(&self) -> bool {
        self.pipeline.purpose == Purpose::Jobs
    }

    pub(super) fn wake_decoders(&self) {
        self.pipeline.to_decode.wake();
    }

    /// Counts a picture among the [`ModelQueue::undecoded`] ones while the result exists. That needs no lock of their queue.
    pub(super) fn announce(&self, flow: Flow) -> Arc<()> {
        Arc::clone(&self.undecoded[usize::from(flow.urgent)])
    }

    pub(super) fn undecoded(&self, urgent: bool) -> usize {
        Arc::strong_count(&self.undecoded[usize::from(urgent)]) - 1
    }

    /// Without the pictures that wait to be decoded.
    pub(super) fn load(&self) -> Load {
        let (queued, pace) = (self.waiting.sum(|_, length| length), self.pace.lock());
        Load {
            speed: pace.speed(Instant::now()),
            ahead: pace.ahead(queued),
        }
    }

    /// As other nodes are to see it. Pictures that wait to be decoded only count if that takes the model's cores.
    pub(crate) fn offered_load(&self) -> Load {
        let undecoded = if self.setup.shared_cores {
            self.undecoded(false) + self.undecoded(true)
        } else {
            0
        };
        let load = self.load();
        Load {
            ahead: load.ahead + undecoded,
            ..load
        }
    }

    pub(crate) fn best_speed(&self) -> Speed {
        self.pace.lock().best
    }

    fn infer_loop(&self, mut session: Box<dyn Infer>) {
        let is_for_jobs = self.is_for_jobs();
        if is_for_jobs {
            os::lower_priority(job_share::NICENESS);
        }
        let batch_wait = if self.setup.shared_cores {
            Duration::ZERO
        } else {
            CUDA_BATCH_WAIT
        };
        loop {
            let batch = match is_for_jobs {
                true => self.waiting.pop_within(REST_AFTER, self.setup.max_batch, batch_wait),
                false => self.waiting.pop(self.setup.max_batch, batch_wait),
            };
            let Some(batch) = batch else { return };
            if batch.is_empty() {
                session.rest();
                continue;
            }
            self.wake_decoders();
            let (lanes, batch): (Vec<Lane>, Vec<Decoded>) = batch.into_iter().unzip();
            // If it gets no cores, all deadlines have passed.
            let last = batch.iter().map(|job| &job.ticket).max_by_key(|ticket| ticket.deadline);
            let _cores = last
                .filter(|_| is_for_jobs && self.setup.shared_cores)
                .map(|last| job_share::take_cores(last.lane.flow.client, self.setup.threads, last.deadline));
            let start = Instant::now();
            let wanted: Vec<Decoded> = batch
                .into_iter()
                .filter_map(|job| {
                    Some(Decoded {
                        ticket: job.ticket.wanted()?,
                        ..job
                    })
                })
                .collect();
            if !wanted.is_empty() {
                self.infer(session.as_mut(), wanted);
            }
            let each = start.elapsed() / lanes.len() as u32;
            lanes.into_iter().for_each(|lane| self.waiting.done(lane, each));
        }
    }

    fn infer(&self, session: &mut dyn Infer, mut batch: Vec<Decoded>) {
        let start = Instant::now();
        let steps = &self.setup.preprocessing;
        let pictures = batch.len();
        self.pace.lock().begin(pictures, start);
        let mut joined = Vec::with_capacity(pictures * steps.bytes());
        batch
            .iter()
            .filter_map(|job| job.inputs.front())
            .for_each(|next| steps.normalise(&next.pixels, &mut joined));
        let result = catch_unwind(AssertUnwindSafe(|| session.run(&joined, pictures)))
            .unwrap_or_else(|_| Err("the runtime panicked".into()));
        let end = Instant::now();
        self.pace.lock().end(Run {
            start,
            end,
            pictures,
            is_fallback: session.is_fallback(),
        });
        let share = (end - start) / u32::try_from(batch.len()).unwrap_or(1);
        let mut finished = 0;
        for job in &mut batch {
            job.spent += share;
            if job.is_last_run_of_model() {
                self.wait_estimate
                    .inferred(job.ticket.lane.flow, std::mem::take(&mut job.spent));
                finished += u64::from(job.is_counted);
            }
        }
        let vectors = match result {
            Ok(vectors) => vectors,
            Err(problem) => {
                let error = ApiError::new(Reason::Internal, format!("inference failed: {problem}"));
                return batch.into_iter().for_each(|job| job.ticket.answer(Err(error.clone())));
            }
        };
        for counters in [&self.counters, &self.pipeline.counters] {
            counters.batches.fetch_add(1, Ordering::Relaxed);
            counters.images.fetch_add(finished, Ordering::Relaxed);
        }
        // The times of jobs only say how busy the cores are.
        let is_timed = self.pipeline.purpose == Purpose::Requests;
        if is_timed {
            INFERENCE_SECONDS.observe_duration(end - start);
            BATCH_IMAGES.observe(batch.len() as f64);
        }
        for (mut job, embedding) in batch.into_iter().zip(vectors) {
            job.ticket.trace.interval("inference queue", job.queued_at, start, &[]);
            job.ticket
                .trace
                .interval("inference", start, end, &[("pictures", pictures as i64)]);
            job.encoded.queue += start.saturating_duration_since(job.queued_at);
            job.encoded.inference += end - start;
            if is_timed && job.inputs.len() == 1 {
                ENCODER_QUEUE_SECONDS.observe_duration(job.encoded.queue);
            }
            job.go_on(embedding, end);
        }
    }
}
