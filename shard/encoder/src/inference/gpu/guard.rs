//! One session on a GPU for all threads of a model. It runs few sizes of batches, and loses no picture when the GPU fails.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::error::Problem;
use crate::pipeline::Infer;

/// After a failure, larger batches are tried again so much later: another program may have needed the memory for a moment.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The sizes to which batches are padded, ascending. A GPU plans and allocates anew for each size.
pub(super) fn sizes(largest: usize) -> Vec<usize> {
    let mut sizes = vec![1, largest.div_ceil(8), largest.div_ceil(2), largest];
    sizes.dedup();
    sizes
}

/// Clones share the sessions.
#[derive(Clone)]
pub(crate) struct Guard(Arc<Shared>);

struct Shared {
    /// The model and the device, for messages.
    names: [String; 2],
    sizes: Vec<usize>,
    /// The largest size that works; 0 if none does. It only changes while the sessions are locked.
    limit: AtomicUsize,
    sessions: Mutex<Sessions>,
}

struct Sessions {
    gpu: Box<dyn Infer>,
    cpu: Box<dyn Infer>,
    retry_at: Instant,
}

impl Guard {
    /// Batches have up to `max_batch` pictures, of which the GPU takes `limit` so far.
    pub(crate) fn new(names: [String; 2], [gpu, cpu]: [Box<dyn Infer>; 2], max_batch: usize, limit: usize) -> Self {
        let sessions = Mutex::new(Sessions { gpu, cpu, retry_at: Instant::now() + RETRY_AFTER });
        Self(Arc::new(Shared { names, sizes: sizes(max_batch), limit: limit.into(), sessions }))
    }

    /// Whether the CPU has taken over.
    pub(crate) fn has_failed(&self) -> bool {
        self.0.limit.load(Ordering::Relaxed) == 0
    }

    #[cfg(test)]
    pub(super) fn retry_now(&self) {
        self.0.sessions.lock().retry_at = Instant::now();
    }
}

impl Infer for Guard {
    fn run(&mut self, pictures: &[f32], batch: usize) -> Result<Vec<Vec<f32>>, Problem> {
        let (each, mut embeddings) = (pictures.len() / batch, Vec::with_capacity(batch));
        // Other threads get their turns in between, so that no query waits for a whole batch on the CPU.
        while embeddings.len() < batch {
            embeddings.extend(self.0.run_some(&pictures[embeddings.len() * each..], each)?);
        }
        Ok(embeddings)
    }
}

impl Shared {
    /// Embeds the first of `pictures`, which have `each` numbers: as many as the GPU takes, or else one on the CPU.
    fn run_some(&self, pictures: &[f32], each: usize) -> Result<Vec<Vec<f32>>, Problem> {
        let Sessions { gpu, cpu, retry_at } = &mut *self.sessions.lock();
        let (count, known) = (pictures.len() / each, self.limit.load(Ordering::Relaxed));
        let allowed = if Instant::now() < *retry_at { known } else { usize::MAX };
        let mut untried = Vec::from_iter(self.sizes.iter().copied().filter(|size| *size <= allowed));
        untried.truncate(untried.partition_point(|size| *size < count) + 1);
        let (mut embeddings, mut size, mut failure) = (Vec::new(), 0, None);
        while let Some(next) = untried.pop().filter(|_| size == 0) {
            match run_padded(gpu.as_mut(), &pictures[..count.min(next) * each], each, next) {
                Ok(done) => (embeddings, size) = (done, next),
                Err(problem) => (failure, *retry_at) = (Some(problem), Instant::now() + RETRY_AFTER),
            }
        }
        if failure.is_some() || size > known {
            self.set_limit(size, failure);
        }
        embeddings.resize(embeddings.len().max(1), vec![f32::NAN]);
        // A single picture may overflow 16 bits.
        for (embedding, picture) in embeddings.iter_mut().zip(pictures.chunks(each)) {
            if !embedding.iter().all(|number| number.is_finite()) {
                *embedding = cpu.run(picture, 1)?.pop().ok_or("the output is empty")?;
            }
        }
        Ok(embeddings)
    }

    fn set_limit(&self, limit: usize, failure: Option<Problem>) {
        let ([model, device], problem) = (&self.names, failure.as_ref().map(super::gist));
        match (self.limit.swap(limit, Ordering::Relaxed), limit) {
            (0, 0) => {}
            (_, 0) => tracing::error!(
                model,
                device,
                problem,
                "the GPU has failed: the CPU encodes until it works again, which may need a restart"
            ),
            (0, _) => tracing::info!(model, device, "the GPU works again"),
            (old, new) if new < old => {
                tracing::warn!(model, device, problem, batch = new, "the GPU takes only smaller batches");
            }
            _ => {}
        }
    }
}

/// Runs a batch of `size` that begins with `pictures`, and returns their embeddings.
fn run_padded(session: &mut dyn Infer, pictures: &[f32], each: usize, size: usize) -> Result<Vec<Vec<f32>>, Problem> {
    let (count, mut padded) = (pictures.len() / each, Cow::Borrowed(pictures));
    if count < size {
        padded.to_mut().resize(size * each, 0.0);
    }
    let mut embeddings = session.run(&padded, size)?;
    embeddings.truncate(count);
    Ok(embeddings)
}
