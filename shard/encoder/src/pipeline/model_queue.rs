//! The decoded pictures that wait for one model, and the threads that run it on them.

use std::hash::{BuildHasher, RandomState};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use omma_common::error::{ApiError, Reason};
use omma_common::vector::normalise;

use super::fair_queue::{FairQueue, Lane};
use super::picture::Decoded;
use super::wait_estimate::WaitEstimate;
use super::work::{Shared, spawn};
use super::{EncoderCounters, Infer, Pipeline, Purpose, job_share};
use crate::metrics::{BATCH_PICTURES, ENCODER_QUEUE_SECONDS, INFERENCE_SECONDS};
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
}

/// One model in one pipeline.
pub(crate) struct ModelQueue {
    pub(super) setup: ModelSetup,
    /// Random bits. Those of a set of models add up to its lane.
    pub(super) lane: u64,
    pub(super) waiting: FairQueue<Decoded>,
    pub(super) wait_estimate: WaitEstimate,
    /// No more pictures are decoded for the model while this many wait, except the first of a lane.
    max_waiting: usize,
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
        EncoderCounters { images: self.images.load(Ordering::Relaxed), batches: self.batches.load(Ordering::Relaxed) }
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
        let name = if pipeline.purpose == Purpose::Jobs { "omma-job-infer" } else { "omma-infer" };
        let queue = Arc::new(ModelQueue {
            lane: RandomState::new().hash_one(()),
            waiting: FairQueue::new(usize::MAX),
            wait_estimate: WaitEstimate::new(pipeline.config.decode_threads, sessions.len(), setup.shared_cores),
            max_waiting: sessions.len() * setup.max_batch,
            counters: Counters::default(),
            setup,
            pipeline,
        });
        let mut workers = Self { queue, threads: Vec::new() };
        for (number, session) in sessions.into_iter().enumerate() {
            let queue = Arc::clone(&workers.queue);
            workers.threads.push(spawn(format!("{name}-{number}"), move || queue.infer_loop(session))?);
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
        self.waiting.has_room(lane, self.max_waiting)
    }

    fn infer_loop(&self, mut session: Box<dyn Infer>) {
        let is_for_jobs = self.pipeline.purpose == Purpose::Jobs;
        if is_for_jobs {
            os::lower_priority(job_share::NICENESS);
        }
        let batch_wait = if self.setup.shared_cores { Duration::ZERO } else { CUDA_BATCH_WAIT };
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
            self.pipeline.to_decode.wake();
            let (lanes, batch): (Vec<Lane>, Vec<Decoded>) = batch.into_iter().unzip();
            // If it gets no cores, all deadlines have passed.
            let last = batch.iter().map(|job| &job.ticket).max_by_key(|ticket| ticket.deadline);
            let _cores = last
                .filter(|_| is_for_jobs && self.setup.shared_cores)
                .map(|last| job_share::take_cores(last.lane.flow.client, self.setup.threads, last.deadline));
            let start = Instant::now();
            let wanted: Vec<Decoded> =
                batch.into_iter().filter_map(|job| Some(Decoded { ticket: job.ticket.wanted()?, ..job })).collect();
            if !wanted.is_empty() {
                self.infer(session.as_mut(), wanted);
            }
            let each = start.elapsed() / lanes.len() as u32;
            lanes.into_iter().for_each(|lane| self.waiting.done(lane, each));
        }
    }

    fn infer(&self, session: &mut dyn Infer, mut batch: Vec<Decoded>) {
        let start = Instant::now();
        let input = |job: &mut Decoded| {
            job.inputs.front_mut().map(|next| std::mem::take(&mut next.numbers)).unwrap_or_default()
        };
        let joined: Vec<f32> = match batch.as_mut_slice() {
            [one] => input(one),
            many => many.iter_mut().map(input).collect::<Vec<_>>().concat(),
        };
        let result = catch_unwind(AssertUnwindSafe(|| session.run(&joined, batch.len())))
            .unwrap_or_else(|_| Err("the runtime panicked".into()));
        let end = Instant::now();
        let (share, mut finished) = ((end - start) / u32::try_from(batch.len()).unwrap_or(1), 0);
        for job in &mut batch {
            job.spent += share;
            if job.is_last_run_of_model() {
                self.wait_estimate.inferred(job.ticket.lane.flow, std::mem::take(&mut job.spent));
                finished += 1;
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
            BATCH_PICTURES.observe(batch.len() as f64);
        }
        let pictures = batch.len() as i64;
        for (mut job, mut embedding) in batch.into_iter().zip(vectors) {
            job.ticket.trace.interval("inference queue", job.queued_at, start, &[]);
            job.ticket.trace.interval("inference", start, end, &[("pictures", pictures)]);
            if let Err(problem) = normalise(&mut embedding, self.setup.dimension).and_then(|()| job.add(embedding)) {
                job.ticket.answer(Err(ApiError::new(Reason::Internal, format!("the model's output {problem}"))));
                continue;
            }
            job.encoded.queue += start.saturating_duration_since(job.queued_at);
            job.encoded.inference += end - start;
            if is_timed && job.inputs.is_empty() {
                ENCODER_QUEUE_SECONDS.observe_duration(job.encoded.queue);
            }
            Decoded { queued_at: end, ..job }.pass_on();
        }
    }
}
