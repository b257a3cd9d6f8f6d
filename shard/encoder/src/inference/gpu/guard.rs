//! One session on a GPU for all threads of a model. It runs few sizes of batches, and loses no picture when the GPU fails.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use crate::error::Problem;
use crate::pipeline::Infer;

/// After a failure, larger batches are tried again so much later: another program may have needed the memory for a moment.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// A GPU hangs if it is not free for a batch within this time.
const MAX_WAIT: Duration = Duration::from_secs(if cfg!(test) { 3 } else { 15 });
/// So many pictures in a row whose embeddings are not finite are the GPU's fault.
const MAX_UNUSABLE: usize = 32;

/// The sizes to which batches are padded, ascending. A GPU plans and allocates anew for each size.
pub(super) fn sizes(largest: usize) -> Vec<usize> {
    let mut sizes = vec![1, largest.div_ceil(8), largest.div_ceil(2), largest];
    sizes.dedup();
    sizes
}

/// The session of a model on a GPU.
pub(crate) struct SharedGpu {
    /// The model and the device, for messages.
    names: [String; 2],
    sizes: Vec<usize>,
    state: Mutex<State>,
    /// Why the CPU has taken over. Its readers do not wait for a batch.
    failure: Mutex<Option<String>>,
    hangs: AtomicBool,
}

struct State {
    session: Box<dyn Infer>,
    /// The largest size that works; 0 if none does.
    limit: usize,
    retry_at: Instant,
    /// See [`MAX_UNUSABLE`].
    unusable: usize,
}

/// What one thread runs its batches on.
pub(crate) struct Guard {
    pub gpu: Arc<SharedGpu>,
    /// For what the GPU cannot do.
    pub cpu: Box<dyn Infer>,
}

impl Infer for Guard {
    fn run(&mut self, pictures: &[f32], batch: usize) -> Result<Vec<Vec<f32>>, Problem> {
        let each = pictures.len() / batch;
        let mut embeddings = Vec::with_capacity(batch);
        while embeddings.len() < batch {
            let rest = &pictures[embeddings.len() * each..];
            let mut done = self.gpu.run_some(rest, each).into_iter();
            // Without any, the CPU takes one picture. It also takes those that overflow 16 bits.
            for picture in rest.chunks(each).take(done.len().max(1)) {
                embeddings.push(match done.next().filter(|embedding| is_finite(embedding)) {
                    Some(embedding) => embedding,
                    None => self.cpu.run(picture, 1)?.pop().ok_or("the output is empty")?,
                });
            }
        }
        Ok(embeddings)
    }

    fn rest(&mut self) {
        self.cpu.rest();
    }

    fn is_fallback(&self) -> bool {
        self.gpu.failure().is_some()
    }
}

impl SharedGpu {
    /// Batches have up to `max_batch` pictures, of which the GPU takes `limit` so far.
    pub(crate) fn new(names: [String; 2], session: Box<dyn Infer>, max_batch: usize, limit: usize) -> Arc<Self> {
        let state = Mutex::new(State {
            session,
            limit,
            retry_at: Instant::now() + RETRY_AFTER,
            unusable: 0,
        });
        Arc::new(Self {
            names,
            sizes: sizes(max_batch),
            state,
            failure: Mutex::new(None),
            hangs: AtomicBool::new(false),
        })
    }

    /// Why the CPU has taken over, if it has.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure
            .lock()
            .clone()
            .or_else(|| self.hangs.load(Ordering::Relaxed).then(|| "a batch hangs".to_owned()))
    }

    /// `None` while the batch of another thread hangs. Nothing can end that one.
    fn take_turn(&self) -> Option<MutexGuard<'_, State>> {
        let turn = self.state.try_lock_for(if self.hangs.load(Ordering::Relaxed) {
            Duration::ZERO
        } else {
            MAX_WAIT
        });
        if !self.hangs.swap(turn.is_none(), Ordering::Relaxed) && turn.is_none() {
            let [model, device] = &self.names;
            tracing::error!(
                model,
                device,
                "the GPU hangs: the CPU encodes until it answers, which may need a restart"
            );
        }
        turn
    }

    #[cfg(test)]
    pub(super) fn retry_now(&self) {
        self.state.lock().retry_at = Instant::now();
    }

    /// Embeds as many of `pictures` as the GPU takes. Each has `each` numbers.
    fn run_some(&self, pictures: &[f32], each: usize) -> Vec<Vec<f32>> {
        let Some(mut turn) = self.take_turn() else {
            return Vec::new();
        };
        let state = &mut *turn;
        let count = pictures.len() / each;
        let allowed = if Instant::now() < state.retry_at {
            state.limit
        } else {
            usize::MAX
        };
        let mut untried = Vec::from_iter(self.sizes.iter().copied().filter(|size| *size <= allowed));
        untried.truncate(untried.partition_point(|size| *size < count) + 1);
        let mut embeddings = Vec::new();
        let mut size = 0;
        let mut failure = None;
        while let Some(next) = untried.pop().filter(|_| size == 0) {
            match run_padded(state.session.as_mut(), &pictures[..count.min(next) * each], each, next) {
                Ok(done) => (embeddings, size) = (done, next),
                Err(problem) => failure = Some(super::gist(&problem)),
            }
        }
        for embedding in &embeddings {
            state.unusable = if is_finite(embedding) { 0 } else { state.unusable + 1 };
        }
        if size > 0 && state.unusable >= MAX_UNUSABLE {
            (size, failure) = (0, Some("its embeddings are not finite".to_owned()));
        }
        if failure.is_some() {
            state.retry_at = Instant::now() + RETRY_AFTER;
        }
        if failure.is_some() || size > state.limit {
            self.report(std::mem::replace(&mut state.limit, size), size, failure);
        }
        embeddings
    }

    /// Tells of a new limit.
    fn report(&self, old: usize, new: usize, problem: Option<String>) {
        let [model, device] = &self.names;
        match (old, new) {
            (0, 0) => {}
            (_, 0) => tracing::error!(
                model,
                device,
                problem,
                "the GPU has failed: the CPU encodes until it works again, which may need a restart"
            ),
            (0, _) => tracing::info!(model, device, "the GPU works again"),
            _ if new < old => tracing::warn!(
                model,
                device,
                problem,
                batch = new,
                "the GPU takes only smaller batches"
            ),
            _ => {}
        }
        *self.failure.lock() = problem.filter(|_| new == 0);
    }
}

fn is_finite(embedding: &[f32]) -> bool {
    embedding.iter().all(|number| number.is_finite())
}

/// Runs a batch of `size` that begins with `pictures`, and returns their embeddings.
fn run_padded(session: &mut dyn Infer, pictures: &[f32], each: usize, size: usize) -> Result<Vec<Vec<f32>>, Problem> {
    let count = pictures.len() / each;
    let mut padded = Cow::Borrowed(pictures);
    if count < size {
        padded.to_mut().resize(size * each, 0.0);
    }
    let mut embeddings = session.run(&padded, size)?;
    embeddings.truncate(count);
    Ok(embeddings)
}
