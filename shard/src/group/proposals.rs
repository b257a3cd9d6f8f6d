//! Proposes commands to Raft, and waits until they are committed and applied.
//!
//! Raft gets proposals in batches. While batches are in progress, further proposals wait for the next one. So many writers
//! share the cost of a batch on each replica (messages, an fsync, threads that wake each other), and a single writer never
//! waits.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use omma_common::deadline::Deadline;
use omma_common::error::Reason;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::retry::Backoff;
use omma_common::telemetry;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardReason};
use openraft::raft::{WriteOption, WriteResult};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError, mpsc, oneshot};
use tracing::Instrument;

use super::error::GroupError;
use super::proposal_trace::ProposalTrace;
use super::replica::Replica;
use super::types::{Command, Config, Raft};
use crate::metrics::{PROPOSAL_SECONDS, PROPOSALS, PROPOSALS_OK, REFUSED};

/// Most proposals of one group that may wait.
const MAX_IN_FLIGHT: usize = 1024;
/// Most KiB of their commands.
const MAX_IN_FLIGHT_KIB: usize = 64 << 10;
/// Batches that Raft has at a time: it writes one while it applies the one before.
const MAX_BATCHES: usize = 2;
/// Largest command: an append with one entry must fit into a message.
const MAX_COMMAND_BYTES: usize = MAX_MESSAGE_BYTES - (64 << 10);

/// The result of a proposal. None is sent if the outcome is unknown.
type ProposalResult = WriteResult<Config>;

/// The permits for which a proposer has waited.
type Turn = Arc<dyn Send + Sync>;

/// An applied proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposed {
    /// Its log index.
    pub index: u64,
    /// The state machine's answer.
    pub outcome: Bytes,
}

/// How full a queue is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// Entries that wait or are in progress.
    pub length: usize,
    /// Length at which the queue refuses more.
    pub limit: usize,
}

impl Replica {
    /// Proposes `command` and waits until this replica has applied it.
    ///
    /// The command may still take effect after [`Reason::DeadlineExceeded`] and [`Reason::OutcomeUnknown`], and if the
    /// future is dropped.
    pub async fn propose(&self, command: Bytes, deadline: Deadline) -> Result<Proposed, GroupError> {
        self.propose_in_turn(command, Arc::new(()), deadline).await
    }

    /// As [`Replica::propose`]. Keeps `turn` until Raft has finished the command, so that a caller gains nothing by giving up.
    pub(crate) async fn propose_in_turn(
        &self,
        command: Bytes,
        turn: Turn,
        deadline: Deadline,
    ) -> Result<Proposed, GroupError> {
        let begun = Instant::now();
        let span = telemetry::child(|| tracing::debug_span!("propose", group = self.group()));
        let proposed = self.propose_now(command, turn, deadline).instrument(span).await;
        match &proposed {
            Ok(_) => {
                PROPOSALS_OK.inc();
                PROPOSAL_SECONDS.observe_duration(begun.elapsed());
            }
            Err(error) => {
                PROPOSALS.with(&[error.reason().name()]).inc();
                if error.reason() == Reason::Overloaded {
                    REFUSED.with(&["proposals"]).inc();
                }
            }
        }
        proposed
    }

    async fn propose_now(&self, command: Bytes, turn: Turn, deadline: Deadline) -> Result<Proposed, GroupError> {
        let group = self.group();
        if command.len() > MAX_COMMAND_BYTES {
            let bytes = command.len();
            let message = format!("the command takes {bytes} bytes; at most {MAX_COMMAND_BYTES} are allowed");
            return Err(GroupError::new(Reason::MessageTooLarge, message));
        }
        let command = Command(command, ProposalTrace::here());
        let proposals = &self.0.proposals;
        let (new_leader_wait, mut backoff) = (deadline.within(proposals.new_leader_wait), Backoff::in_cluster());
        loop {
            let running = self.0.raft.metrics().borrow_watched().running_state.clone();
            running.map_err(|e| self.fatal(&e))?;
            let written = proposals.add(command.clone(), turn.clone()).map_err(|_| {
                let message = format!("group {group} already has too many waiting proposals");
                GroupError::new(Reason::Overloaded, message)
            })?;
            let written = tokio::time::timeout_at(deadline.instant(), written).await;
            let refused = match written.map_err(|_| GroupError::late(group))? {
                Ok(Ok(written)) => {
                    return Ok(Proposed {
                        index: written.log_id.index,
                        outcome: written.response,
                    });
                }
                Ok(Err(refused)) => refused,
                Err(_) => return Err(GroupError::outcome_unknown(group)),
            };
            // A leader refuses proposals until it has heard from a majority. For a new leader this takes only a round trip,
            // so the proposal is tried again.
            let early =
                matches!(&refused, ClientWriteError::ForwardToLeader(to) if to.reason == ForwardReason::LeaseExpired);
            if !early || !backoff.sleep(new_leader_wait).await {
                return Err(self.write_error(&refused));
            }
        }
    }

    /// How full the queue of proposals is.
    pub fn queue_usage(&self) -> Usage {
        Usage {
            length: MAX_IN_FLIGHT - self.0.proposals.count_permits.available_permits(),
            limit: MAX_IN_FLIGHT,
        }
    }
}

struct Proposal {
    command: Command,
    answer: oneshot::Sender<ProposalResult>,
    permits: (OwnedSemaphorePermit, OwnedSemaphorePermit, Turn),
}

/// The waiting proposals of one replica.
pub(super) struct Proposals {
    queue: mpsc::Sender<Proposal>,
    /// Limits the number of proposals.
    count_permits: Arc<Semaphore>,
    /// Limits the KiB of their commands.
    size_permits: Arc<Semaphore>,
    /// How long a proposal waits until a new leader has heard from a majority.
    new_leader_wait: Duration,
}

impl Proposals {
    /// Starts a task that ends with this value. It waits at most `max_wait` for a batch before it sends the next. Raft may
    /// refuse that one. A proposal waits as long for a new leader.
    pub(super) fn start(raft: Raft, max_wait: Duration) -> Self {
        let (queue, proposals) = mpsc::channel(MAX_IN_FLIGHT);
        tokio::spawn(run(raft, max_wait, proposals));
        let count_permits = Arc::new(Semaphore::new(MAX_IN_FLIGHT));
        let size_permits = Arc::new(Semaphore::new(MAX_IN_FLIGHT_KIB));
        Self {
            queue,
            count_permits,
            size_permits,
            new_leader_wait: max_wait,
        }
    }

    /// Proposes `command`, unless too many proposals wait. It counts until Raft has finished it, even if the caller is gone.
    /// So the proposals inside Raft stay bounded, too.
    fn add(&self, command: Command, turn: Turn) -> Result<oneshot::Receiver<ProposalResult>, TryAcquireError> {
        let count_permit = self.count_permits.clone().try_acquire_owned()?;
        let kib = command.0.len().div_ceil(1024) as u32;
        let size_permits = self.size_permits.clone().try_acquire_many_owned(kib)?;
        let (answer, written) = oneshot::channel();
        // The queue has room for each permit. If the task has ended, the sender is dropped with the proposal.
        let _ = self.queue.try_send(Proposal {
            command,
            answer,
            permits: (count_permit, size_permits, turn),
        });
        Ok(written)
    }
}

async fn run(raft: Raft, max_batch_wait: Duration, mut proposals: mpsc::Receiver<Proposal>) {
    let (mut writing, mut gathered) = (FuturesUnordered::new(), Vec::new());
    loop {
        // Each batch that ends in time makes room for another.
        while writing.len() >= MAX_BATCHES && tokio::time::timeout(max_batch_wait, writing.next()).await.is_ok() {}
        tokio::select! {
            count = proposals.recv_many(&mut gathered, MAX_IN_FLIGHT) => match count {
                0 => break,
                _ => writing.push(write(&raft, std::mem::take(&mut gathered))),
            },
            Some(()) = writing.next() => {}
        }
    }
    while writing.next().await.is_some() {}
}

/// Skips proposals whose callers are gone.
async fn write(raft: &Raft, batch: Vec<Proposal>) {
    let wanted = batch.into_iter().filter(|proposal| !proposal.answer.is_closed());
    let (commands, waiting): (Vec<_>, Vec<_>) = wanted.map(|p| (p.command, (p.answer, p.permits))).unzip();
    if commands.is_empty() {
        return;
    }
    let Ok(mut written) = raft.client_write_many(commands, WriteOption::default()).await else {
        return;
    };
    for (answer, permits) in waiting {
        let Some(Ok(result)) = written.next().await else { return };
        drop(permits);
        // The caller may be gone.
        let _ = answer.send(result);
    }
}
