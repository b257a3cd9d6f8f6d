//! Shares one GPU session among the worker threads of a model. Batches are padded to a few fixed sizes, and images fall
//! back to the CPU if the GPU fails.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use crate::error::BoxError;
use crate::pipeline::Infer;

/// The time after a failed batch until larger batch sizes are tried again. The failure may be temporary, for example if
/// another program briefly used the GPU memory.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The GPU counts as hung while a batch has been running for longer.
const HANG_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 3 } else { 15 });
/// The number of consecutive non-finite embeddings after which the GPU counts as failed.
const MAX_NON_FINITE_STREAK: usize = 32;

/// Returns the sizes to which batches are padded, in ascending order. There are only a few, because each size takes
/// GPU memory, and may have a session of its own.
pub(super) fn batch_sizes(largest: usize) -> Vec<usize> {
    let mut sizes = vec![1, largest.div_ceil(8), largest.div_ceil(2), largest];
    sizes.dedup();
    sizes
}

/// The session of a model on a GPU.
pub(crate) struct SharedGpu {
    /// The model and the device, for messages.
    model_and_device: [String; 2],
    /// The sizes to which batches are padded, in ascending order.
    sizes: Vec<usize>,
    state: Mutex<State>,
    /// The reason for falling back to the CPU. It has its own lock, so that readers need not wait for a batch.
    failure: Mutex<Option<String>>,
    /// When the running batch started. This reveals a hang even if no other batch is waiting.
    running_since: Mutex<Option<Instant>>,
    has_logged_hang: AtomicBool,
}

struct State {
    session: Box<dyn Infer>,
    /// The largest batch size that works, or 0 if none does.
    batch_limit: usize,
    /// The time from which batch sizes above `batch_limit` may be tried again.
    retry_at: Instant,
    /// The number of consecutive non-finite embeddings.
    non_finite_streak: usize,
}

/// The session of one worker thread: the shared GPU, with the CPU as a fallback.
pub(crate) struct FallbackSession {
    pub gpu: Arc<SharedGpu>,
    pub cpu: Box<dyn Infer>,
}

impl Infer for FallbackSession {
    fn run(&mut self, images: &[&[u8]]) -> Result<Vec<Vec<f32>>, BoxError> {
        let mut embeddings = Vec::with_capacity(images.len());
        while embeddings.len() < images.len() {
            let remaining_images = &images[embeddings.len()..];
            let mut gpu_embeddings = self.gpu.run_batch(remaining_images).into_iter();
            // Embed an image on the CPU if its GPU embedding overflowed 16-bit floats. If the whole GPU batch failed,
            // embed one image on the CPU and then try the GPU again.
            let image_count = gpu_embeddings.len().max(1);
            for image in remaining_images.iter().take(image_count) {
                embeddings.push(match gpu_embeddings.next().filter(|embedding| is_finite(embedding)) {
                    Some(embedding) => embedding,
                    None => self.cpu.run(&[image])?.pop().ok_or("the output is empty")?,
                });
            }
        }
        Ok(embeddings)
    }

    fn is_fallback(&self) -> bool {
        self.gpu.failure_reason().is_some()
    }
}

impl SharedGpu {
    /// `max_batch` is the configured batch size, and `batch_limit` is the largest size that is known to work.
    pub(crate) fn new(
        model_and_device: [String; 2],
        session: Box<dyn Infer>,
        max_batch: usize,
        batch_limit: usize,
    ) -> Arc<Self> {
        let state = Mutex::new(State {
            session,
            batch_limit,
            retry_at: Instant::now() + RETRY_INTERVAL,
            non_finite_streak: 0,
        });
        Arc::new(Self {
            model_and_device,
            sizes: batch_sizes(max_batch),
            state,
            failure: Mutex::new(None),
            running_since: Mutex::new(None),
            has_logged_hang: AtomicBool::new(false),
        })
    }

    /// Returns the reason why inference has fallen back to the CPU, if it has.
    pub(crate) fn failure_reason(&self) -> Option<String> {
        let hang = self.time_until_hung().is_zero().then(|| "a batch hangs".to_owned());
        self.failure.lock().clone().or(hang)
    }

    fn time_until_hung(&self) -> Duration {
        let running_for = self.running_since.lock().map(|start| start.elapsed());
        HANG_TIMEOUT.saturating_sub(running_for.unwrap_or_default())
    }

    /// Locks the session. Returns `None` while another thread's batch hangs, which cannot be interrupted.
    fn lock_session(&self) -> Option<MutexGuard<'_, State>> {
        let guard = self.state.try_lock_for(self.time_until_hung());

        let hangs = guard.is_none() && self.time_until_hung().is_zero();
        let has_logged_hang = self.has_logged_hang.swap(hangs, Ordering::Relaxed);
        if hangs && !has_logged_hang {
            let [model, device] = &self.model_and_device;
            tracing::error!(
                model,
                device,
                "the GPU hangs, falling back to the CPU until it responds; this may require a restart"
            );
        }
        guard
    }

    /// Tries a failed GPU again with `image`, without waiting for [`RETRY_INTERVAL`]. Blocks.
    pub(crate) fn retry(&self, image: &[u8]) {
        if let Some(mut state) = self.lock_session() {
            state.retry_at = Instant::now();
        }
        self.run_batch(&[image]);
    }

    /// Embeds as many of the leading `images` as fit in one GPU batch. Returns no embeddings if the GPU hangs,
    /// or fails at every batch size.
    fn run_batch(&self, images: &[&[u8]]) -> Vec<Vec<f32>> {
        let Some(mut guard) = self.lock_session() else {
            return Vec::new();
        };
        let state = &mut *guard;
        let max_size = if Instant::now() < state.retry_at {
            state.batch_limit
        } else {
            usize::MAX
        };

        // Try the smallest batch size that holds all images, and then ever smaller ones.
        let mut sizes_to_try: Vec<_> = self.sizes.iter().copied().filter(|size| *size <= max_size).collect();
        sizes_to_try.truncate(sizes_to_try.partition_point(|size| *size < images.len()) + 1);
        let mut embeddings = Vec::new();
        // The batch size that worked, or 0 if none did.
        let mut working_size = 0;
        let mut failure = None;
        while let Some(batch_size) = sizes_to_try.pop() {
            *self.running_since.lock() = Some(Instant::now());
            let result = run_padded(state.session.as_mut(), images, batch_size);
            *self.running_since.lock() = None;
            match result {
                Ok(gpu_embeddings) => {
                    embeddings = gpu_embeddings;
                    working_size = batch_size;
                    break;
                }
                Err(error) => failure = Some(super::summarize_error(&error)),
            }
        }

        for embedding in &embeddings {
            state.non_finite_streak = if is_finite(embedding) {
                0
            } else {
                state.non_finite_streak + 1
            };
        }
        if working_size > 0 && state.non_finite_streak >= MAX_NON_FINITE_STREAK {
            working_size = 0;
            failure = Some("its embeddings are not finite".to_owned());
        }

        if failure.is_some() {
            state.retry_at = Instant::now() + RETRY_INTERVAL;
        }
        // Lower the limit after a failure, or raise it after a larger batch has worked again.
        if failure.is_some() || working_size > state.batch_limit {
            let old_limit = std::mem::replace(&mut state.batch_limit, working_size);
            self.report_limit(old_limit, working_size, failure);
        }
        embeddings
    }

    /// Logs a change of the batch size limit, and records whether the GPU has failed, which a limit of 0 indicates.
    fn report_limit(&self, old_limit: usize, new_limit: usize, error: Option<String>) {
        let [model, device] = &self.model_and_device;
        match (old_limit, new_limit) {
            (0, 0) => {}
            (_, 0) => tracing::error!(
                model,
                device,
                error,
                "the GPU has failed, falling back to the CPU until it recovers; this may require a restart"
            ),
            (0, _) => tracing::info!(model, device, "the GPU works again"),
            _ if new_limit < old_limit => {
                tracing::warn!(model, device, error, batch = new_limit, "reducing the GPU batch size");
            }
            _ => {}
        }
        *self.failure.lock() = if new_limit == 0 { error } else { None };
    }
}

fn is_finite(embedding: &[f32]) -> bool {
    embedding.iter().all(|value| value.is_finite())
}

/// Runs a batch of exactly `size`: the leading `images`, which are repeated if there are too few. Returns one embedding
/// for each image that has run.
fn run_padded(session: &mut dyn Infer, images: &[&[u8]], size: usize) -> Result<Vec<Vec<f32>>, BoxError> {
    let batch: Vec<&[u8]> = images.iter().copied().cycle().take(size).collect();
    let mut embeddings = session.run(&batch)?;
    embeddings.truncate(images.len());
    Ok(embeddings)
}
