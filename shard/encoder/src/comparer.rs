//! Geometric verification: aligns two thumbnails and compares their pixels, to confirm that they show the same image.
//!
//! Thumbnails are untrusted, because a small uploaded JPEG is reused as its own thumbnail. Each thread therefore runs
//! its comparisons in a sandboxed child process.

#[cfg(test)]
mod queue_tests;
mod reply;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_media::compare::{Compare, ComparisonFailed, Mode, Request};
use omma_proto::v1::{BoundingBox, Relation};
use omma_sandbox::{Failure, Sandbox, Task};
use omma_server::background::BackgroundBudget;
use omma_server::fair::{FairQuota, QuotaGuard};
use omma_server::log_limit::{LogLimit, LogPermit};
use tokio::sync::oneshot;

use crate::error::{deadline_exceeded, queue_full, spawn_error};
use crate::pipeline::fair_queue::{FairQueue, Flow};
use reply::Reply;

/// The maximum number of queued requests.
const MAX_QUEUED_BATCHES: usize = 1024;
/// The maximum total size of the thumbnails in queued requests.
const MAX_QUEUED_BYTES: usize = 256 << 20;
/// The CPU time limit per request. A request usually takes milliseconds.
const CPU_TIME_LIMIT: Duration = Duration::from_secs(20);

/// A thumbnail to compare with another one.
#[derive(Debug, Clone)]
pub struct Candidate {
    /// The JPEG file.
    pub thumbnail: Bytes,
    /// Whether to compare the pair in the order (candidate, other thumbnail) rather than the reverse. A [`Comparison`]
    /// describes how the first image relates to the second. The order may also affect the result slightly.
    pub is_first: bool,
}

/// The result of comparing two related thumbnails.
#[derive(Debug, Clone)]
pub struct Comparison {
    /// How the first image relates to the second: the same image, a part of it, or a similar shot.
    pub relation: Relation,
    /// The similarity after alignment, from 0 to 1.
    pub similarity: f32,
}

/// The result for one pair. `Ok(None)` means that the images are unrelated.
pub type ComparisonResult = Result<Option<Comparison>, ComparisonFailed>;

type BatchResult = Result<Vec<ComparisonResult>, ApiError>;

/// A queued request to compare one thumbnail with several candidates.
struct Batch {
    thumbnail: Bytes,
    candidates: Vec<Candidate>,
    mode: Mode,
    deadline: Deadline,
    sender: oneshot::Sender<BatchResult>,
    /// The queue capacity that this request occupies until it is dropped: one entry, and its bytes.
    _reservations: [QuotaGuard; 2],
}

/// A thread pool for comparisons, which tenants share fairly. One thread stays available for other tenants while a
/// tenant uses all that it may. Dropping the pool stops its threads.
pub struct Comparer {
    queue: Arc<FairQueue<Batch>>,
    batch_capacity: Arc<FairQuota>,
    byte_capacity: Arc<FairQuota>,
}

impl Comparer {
    /// Starts the threads, of which one tenant may use `threads`. With a `job_budget`, they take their cores from it,
    /// and run at the lower CPU priority of background jobs. Child processes are started on demand.
    ///
    /// # Errors
    /// Fails if a thread cannot be started.
    pub fn start(threads: usize, job_budget: Option<&BackgroundBudget>) -> Result<Self, ApiError> {
        let comparer = Self {
            queue: Arc::new(FairQueue::new(threads)),
            batch_capacity: FairQuota::new(MAX_QUEUED_BATCHES),
            byte_capacity: FairQuota::new(MAX_QUEUED_BYTES),
        };
        for index in 0..=threads {
            let queue = Arc::clone(&comparer.queue);
            let job_budget = job_budget.cloned();
            let thread = std::thread::Builder::new().name(format!("omma-compare-{index}"));
            thread
                .spawn(move || serve(&queue, job_budget.as_ref()))
                .map_err(spawn_error)?;
        }
        Ok(comparer)
    }

    /// Compares `thumbnail` with each candidate.
    ///
    /// # Errors
    /// Fails if the queue is full, `deadline` passes, or the child process is killed. A retry may succeed.
    pub async fn compare(
        &self,
        thumbnail: Bytes,
        candidates: Vec<Candidate>,
        tenant: u64,
        deadline: Deadline,
    ) -> BatchResult {
        self.submit(thumbnail, candidates, Mode::Compare, tenant, deadline)
            .await
    }

    /// Locates the thumbnail `part` in each of `thumbnails`. A result is `None` if there is no match, or a thumbnail is
    /// unreadable.
    ///
    /// # Errors
    /// Fails like [`Comparer::compare`].
    pub async fn locate(
        &self,
        part: Bytes,
        thumbnails: Vec<Bytes>,
        tenant: u64,
        deadline: Deadline,
    ) -> Result<Vec<Option<BoundingBox>>, ApiError> {
        let candidates = thumbnails
            .into_iter()
            .map(|thumbnail| Candidate {
                thumbnail,
                is_first: false,
            })
            .collect();
        let results = self.submit(part, candidates, Mode::Locate, tenant, deadline).await?;
        let bounding_box = |result: ComparisonResult| match result {
            Ok(Some(comparison)) => comparison.relation.r#box,
            Ok(None) | Err(ComparisonFailed) => None,
        };
        Ok(results.into_iter().map(bounding_box).collect())
    }

    async fn submit(
        &self,
        thumbnail: Bytes,
        candidates: Vec<Candidate>,
        mode: Mode,
        tenant: u64,
        deadline: Deadline,
    ) -> BatchResult {
        // A flow is a tenant's sub-queue. Marking it as urgent makes the queue serve its requests by earliest deadline,
        // instead of in order of arrival.
        let flow = Flow {
            tenant,
            is_urgent: true,
        };
        let (sender, receiver) = oneshot::channel();
        let bytes = thumbnail.len()
            + candidates
                .iter()
                .map(|candidate| candidate.thumbnail.len())
                .sum::<usize>();
        self.queue.remove_cancelled(|batch| batch.sender.is_closed());
        // Count a request as at most a quarter of the byte limit. Even a very large request can then be admitted, and
        // it leaves room for other requests.
        let _reservations = [
            flow.try_reserve(&self.batch_capacity, 1)
                .ok_or_else(|| queue_full(MAX_QUEUED_BATCHES, "waiting comparisons", None))?,
            flow.try_reserve(&self.byte_capacity, bytes.min(MAX_QUEUED_BYTES / 4))
                .ok_or_else(|| queue_full(MAX_QUEUED_BYTES, "bytes of waiting comparisons", None))?,
        ];

        self.queue.push(
            flow.into(),
            deadline,
            Batch {
                thumbnail,
                candidates,
                mode,
                deadline,
                sender,
                _reservations,
            },
        );
        let result = tokio::time::timeout_at(deadline.instant(), receiver)
            .await
            .map_err(|_| deadline_exceeded())?;
        result.unwrap_or_else(|_| Err(ApiError::new(Reason::ShuttingDown, "the node is stopping")))
    }
}

impl Drop for Comparer {
    fn drop(&mut self) {
        self.queue.close();
    }
}

/// The main loop of a thread: runs queued requests in the thread's child process until the queue is closed.
fn serve(queue: &FairQueue<Batch>, job_budget: Option<&BackgroundBudget>) {
    if job_budget.is_some() {
        omma_server::os::lower_to_job_priority();
    }
    let mut sandbox = Sandbox::new();
    queue.serve(|flow, batch| {
        if !batch.sender.is_closed() {
            // All background jobs share a limited number of cores, so a job must first wait for a free core.
            let core_permit = job_budget
                .map(|budget| {
                    budget
                        .acquire_job_cores(flow.tenant, 1, batch.deadline)
                        .ok_or_else(deadline_exceeded)
                })
                .transpose();
            let result = core_permit.and_then(|_permit| run(&mut sandbox, &batch));
            let _ = batch.sender.send(result);
        }
    });
}

/// Returns the request to the child process, and its binary payload.
fn build_request(thumbnail: &[u8], candidates: &[Candidate], mode: Mode) -> (Request, Vec<u8>) {
    let files: Vec<&[u8]> = [thumbnail]
        .into_iter()
        .chain(candidates.iter().map(|c| &c.thumbnail[..]))
        .collect();
    let candidates = candidates
        .iter()
        .map(|candidate| (candidate.thumbnail.len(), candidate.is_first))
        .collect();
    (
        Request {
            mode,
            thumbnail_len: thumbnail.len(),
            candidates,
        },
        files.concat(),
    )
}

fn run(sandbox: &mut Sandbox<Compare>, batch: &Batch) -> BatchResult {
    static FAILURE_LOG_LIMIT: LogLimit = LogLimit::new();
    // The sandbox takes its untrusted input as one `file`, which here holds all the thumbnails.
    let (request, file) = build_request(&batch.thumbnail, &batch.candidates, batch.mode);
    let task = Task {
        request: &request,
        file: &file,
        is_same_file: false,
        time_limit: CPU_TIME_LIMIT,
        deadline: batch.deadline.instant().into_std(),
        // A comparison returns no binary payload, and may not reserve extra memory.
        max_payload_bytes: 0,
        reserve: &mut |_| None,
    };

    let mut replies = match sandbox.run(task) {
        Ok((replies, _)) => replies.into_iter(),
        Err(Failure::Cancelled) => return Err(deadline_exceeded()),
        Err(failure @ Failure::NotStarted(_)) => {
            return Err(ApiError::new(
                Reason::Internal,
                format!("a process for comparing images {failure}"),
            ));
        }
        Err(failure) => {
            if let Some(LogPermit { skipped }) = FAILURE_LOG_LIMIT.try_acquire() {
                tracing::warn!(skipped, "a process that compares images {failure}");
            }
            if matches!(failure, Failure::Killed(_) | Failure::Stalled) {
                return Err(ApiError::new(
                    Reason::WorkerKilled,
                    format!("a process for comparing images {failure}"),
                ));
            }
            // A malicious thumbnail may have caused this failure, and a job that retried it would be stuck forever.
            // Instead of failing, continue without replies, so that each pair is reported as `ComparisonFailed` below.
            Vec::new().into_iter()
        }
    };

    Ok(batch
        .candidates
        .iter()
        .map(|_| match replies.next() {
            Some(Ok(reply)) => Ok(reply.map(Reply::from).and_then(Reply::validate)),
            Some(Err(ComparisonFailed)) | None => Err(ComparisonFailed),
        })
        .collect())
}
