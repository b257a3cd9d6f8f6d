//! Verifies matches by their thumbnails. They may be a client's bytes, so each thread has a child process for that.

mod child;
#[cfg(test)]
mod queue_tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::log_limit::{LogLimit, LogPermit};
use omma_proto::v1::{BoundingBox, Relation};
use omma_sandbox::{Failure, Sandbox, Task};
use tokio::sync::oneshot;

use crate::error::{late, no_thread};
use crate::os;
use crate::pipeline::fair_queue::{FairQueue, Flow};
use crate::pipeline::job_share;
use crate::pipeline::places::{Place, Places};
use child::{Compare, Look, Reply, Request};

/// Most calls that wait, and most bytes of their thumbnails.
const MAX_WAITING: usize = 1024;
const MAX_WAITING_BYTES: usize = 256 << 20;
/// Most processor time of one call, which usually takes milliseconds.
const TIME_LIMIT: Duration = Duration::from_secs(20);

/// A thumbnail to compare with another one.
#[derive(Debug, Clone)]
pub struct Candidate {
    /// Its file.
    pub thumbnail: Bytes,
    /// Whether it is the first picture of the pair. The result may differ a little with their order.
    pub is_first: bool,
}

/// What two thumbnails have in common.
#[derive(Debug, Clone)]
pub struct Comparison {
    /// How the first one relates to the second one: the same picture, part of, or another shot.
    pub relation: Relation,
    /// 0 to 1: how close they are once they are aligned.
    pub agreement: f32,
}

/// Nothing is known about a pair: a thumbnail cannot be read, or the child has crashed or taken too long with some pair of the call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct NotCompared;

/// What was found out about a pair. `Ok(None)`: the pictures are unrelated.
pub type Compared = Result<Option<Comparison>, NotCompared>;

type Answer = Result<Vec<Compared>, ApiError>;

struct Call {
    thumbnail: Bytes,
    candidates: Vec<Candidate>,
    look: Look,
    deadline: Deadline,
    answer: oneshot::Sender<Answer>,
    _places: [Place; 2],
}

/// Threads whose time tenants share fairly. One tenant gets one for each core, and one more serves the others. Dropping it ends them.
pub struct Comparer {
    queue: Arc<FairQueue<Call>>,
    calls: Arc<Places>,
    bytes: Arc<Places>,
}

impl Comparer {
    /// Starts the threads; `in_background`: for jobs. Their children start when they are needed.
    ///
    /// # Errors
    /// If a thread cannot be started.
    pub fn start(in_background: bool) -> Result<Self, ApiError> {
        let comparer = Self {
            queue: Arc::new(FairQueue::new(crate::cores())),
            calls: Places::new(MAX_WAITING, "waiting comparisons", None),
            bytes: Places::new(MAX_WAITING_BYTES, "bytes of waiting comparisons", None),
        };
        for number in 0..=crate::cores() {
            let queue = Arc::clone(&comparer.queue);
            let thread = std::thread::Builder::new().name(format!("omma-compare-{number}"));
            thread.spawn(move || serve(&queue, in_background)).map_err(no_thread)?;
        }
        Ok(comparer)
    }

    /// Compares `thumbnail` with each candidate.
    ///
    /// # Errors
    /// If too many calls wait, `deadline` passes, or the child is killed. Another try may succeed.
    pub async fn compare(
        &self,
        thumbnail: Bytes,
        candidates: Vec<Candidate>,
        client: u64,
        deadline: Deadline,
    ) -> Answer {
        self.call(thumbnail, candidates, Look::Compare, client, deadline).await
    }

    /// Where the thumbnail `part` lies in each of the `thumbnails`. `None`: nowhere, or one cannot be read.
    ///
    /// # Errors
    /// As [`Comparer::compare`].
    pub async fn locate(
        &self,
        part: Bytes,
        thumbnails: Vec<Bytes>,
        client: u64,
        deadline: Deadline,
    ) -> Result<Vec<Option<BoundingBox>>, ApiError> {
        let candidates = thumbnails
            .into_iter()
            .map(|thumbnail| Candidate {
                thumbnail,
                is_first: false,
            })
            .collect();
        let found = self.call(part, candidates, Look::Locate, client, deadline).await?;
        Ok(found.into_iter().map(|found| found.ok()??.relation.r#box).collect())
    }

    async fn call(
        &self,
        thumbnail: Bytes,
        candidates: Vec<Candidate>,
        look: Look,
        client: u64,
        deadline: Deadline,
    ) -> Answer {
        let flow = Flow { client, urgent: true };
        let (answer, answered) = oneshot::channel();
        let bytes = thumbnail.len() + candidates.iter().map(|one| one.thumbnail.len()).sum::<usize>();
        self.queue.forget(|call| call.answer.is_closed());
        // However large a call is, it can be admitted, and leaves room for another.
        let _places = [
            self.calls.take(flow, 1)?,
            self.bytes.take(flow, bytes.min(MAX_WAITING_BYTES / 4))?,
        ];
        self.queue.push(
            flow.into(),
            deadline,
            Call {
                thumbnail,
                candidates,
                look,
                deadline,
                answer,
                _places,
            },
        );
        let answered = tokio::time::timeout_at(deadline.instant(), answered)
            .await
            .map_err(|_| late())?;
        answered.unwrap_or_else(|_| Err(ApiError::new(Reason::ShuttingDown, "the node is stopping")))
    }
}

impl Drop for Comparer {
    fn drop(&mut self) {
        self.queue.close();
    }
}

fn serve(queue: &FairQueue<Call>, in_background: bool) {
    if in_background {
        os::lower_priority(job_share::NICENESS);
    }
    let mut sandbox = Sandbox::new();
    queue.serve(|flow, call| {
        if !call.answer.is_closed() {
            let core = in_background
                .then(|| job_share::take_cores(flow.client, 1, call.deadline))
                .transpose();
            let answer = core.and_then(|_core| run(&mut sandbox, &call));
            let _ = call.answer.send(answer);
        }
    });
}

fn run(sandbox: &mut Sandbox<Compare>, call: &Call) -> Answer {
    static FAILURES: LogLimit = LogLimit::new();
    let (request, file) = Request::new(&call.thumbnail, &call.candidates, call.look);
    let task = Task {
        request: &request,
        file: &file,
        is_same_file: false,
        time_limit: TIME_LIMIT,
        deadline: call.deadline.instant().into_std(),
        max_payload_bytes: 0,
        reserve: &mut |_| None,
    };
    let mut replies = match sandbox.run(task) {
        Ok((replies, _)) => replies.into_iter(),
        Err(Failure::Cancelled) => return Err(late()),
        Err(failure @ Failure::NotStarted(_)) => {
            return Err(ApiError::new(
                Reason::Internal,
                format!("a process for comparing pictures {failure}"),
            ));
        }
        Err(failure) => {
            if let Some(LogPermit { skipped }) = FAILURES.try_acquire() {
                tracing::warn!(skipped, "a process that compares pictures {failure}");
            }
            if matches!(failure, Failure::Killed(_) | Failure::Stalled) {
                return Err(ApiError::new(
                    Reason::WorkerKilled,
                    format!("a process for comparing pictures {failure}"),
                ));
            }
            // A hostile thumbnail must not stop a job for good.
            Vec::new().into_iter()
        }
    };
    Ok(call
        .candidates
        .iter()
        .map(|_| Ok(replies.next().ok_or(NotCompared)??.and_then(Reply::checked)))
        .collect())
}
