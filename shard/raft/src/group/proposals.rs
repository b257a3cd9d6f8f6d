//! Proposes commands to Raft, and waits until they are committed and applied.
//!
//! Proposals are submitted in batches. While the maximum number of batches is in flight, new proposals accumulate for
//! the next one. Concurrent writers thus share the fixed cost of a batch on every replica (RPCs, an fsync, thread
//! wake-ups), while a lone writer is never delayed.
//!
//! The queue is bounded by both count and size. When it is full, proposals are rejected with [`Reason::Overloaded`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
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
use super::types::{Command, Raft, TypeConfig};
use crate::LogIndex;
use crate::metrics::{PROPOSAL_SECONDS, PROPOSALS, PROPOSALS_OK};

/// Maximum number of pending proposals in one group, whether queued or submitted to Raft.
const MAX_PENDING_PROPOSALS: usize = 1024;
/// Maximum total size of the pending proposals in one group, in KiB.
const MAX_PENDING_KIB: usize = 64 << 10;
/// Number of batches in flight. With two, Raft can replicate one batch while it applies the previous one.
const MAX_BATCHES_IN_FLIGHT: usize = 2;
/// Maximum size of a command. An AppendEntries request with this one command must still fit in a gRPC message.
const MAX_COMMAND_BYTES: usize = MAX_MESSAGE_BYTES - (64 << 10);

/// Raft's result for one proposal. If the outcome is unknown, no result is sent, and the channel is closed instead.
type ProposalResult = WriteResult<TypeConfig>;

/// A value that is kept alive until Raft has finished a proposal, typically the caller's admission permit.
type CallerPermit = Arc<dyn Send + Sync>;

/// The result of a proposal that has been committed and applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedProposal {
    /// The log index of the command.
    pub index: LogIndex,
    /// The state machine's result for the command.
    pub outcome: Bytes,
}

/// The length and the capacity of a queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueUsage {
    /// Number of items that are queued or in progress.
    pub length: usize,
    /// The length at which the queue rejects new items.
    pub limit: usize,
}

impl Replica {
    /// Proposes `command`, and waits until it is committed and this replica has applied it.
    ///
    /// If the future is dropped, the command may still take effect.
    ///
    /// # Errors
    /// After [`Reason::DeadlineExceeded`] or [`Reason::OutcomeUnknown`], the command may still take effect. It does not
    /// after any other error, such as [`Reason::NotLeader`], [`Reason::GroupUnavailable`], [`Reason::Overloaded`] or
    /// [`Reason::MessageTooLarge`].
    pub fn propose(&self, command: Bytes, deadline: Deadline) -> BoxFuture<'_, Result<AppliedProposal, GroupError>> {
        let no_permit = Arc::new(());
        self.propose_with_permit(command, no_permit, deadline)
    }

    /// Works like [`Replica::propose`], but also holds `permit` until Raft has finished the command. A caller therefore
    /// cannot get around its concurrency limit by canceling requests.
    ///
    /// # Errors
    /// Fails like [`Replica::propose`].
    pub fn propose_with_permit(
        &self,
        command: Bytes,
        permit: CallerPermit,
        deadline: Deadline,
    ) -> BoxFuture<'_, Result<AppliedProposal, GroupError>> {
        Box::pin(async move {
            let started_at = Instant::now();
            let span = telemetry::child_span_if_traced(|| tracing::debug_span!("propose", group = self.group()));
            let result = self.submit_and_wait(command, permit, deadline).instrument(span).await;

            match &result {
                Ok(_) => {
                    PROPOSALS_OK.inc();
                    PROPOSAL_SECONDS.observe_duration(started_at.elapsed());
                }
                Err(error) => PROPOSALS.with(&[error.reason().name()]).inc(),
            }
            result
        })
    }

    async fn submit_and_wait(
        &self,
        command: Bytes,
        permit: CallerPermit,
        deadline: Deadline,
    ) -> Result<AppliedProposal, GroupError> {
        let group = self.group();
        if command.len() > MAX_COMMAND_BYTES {
            let size = command.len();
            let message = format!("the command has {size} bytes, which exceeds the limit of {MAX_COMMAND_BYTES}");
            return Err(GroupError::new(Reason::MessageTooLarge, message));
        }

        let command = Command {
            bytes: command,
            trace: ProposalTrace::from_current_span(),
        };
        let queue = &self.inner.proposals;
        let retry_deadline = deadline.capped_at(queue.new_leader_timeout);
        let mut backoff = Backoff::for_internal_rpcs();
        loop {
            let running_state = self.inner.raft.metrics().borrow_watched().running_state.clone();
            running_state.map_err(|error| self.fatal_error(&error))?;

            let result_receiver = queue.enqueue(command.clone(), permit.clone()).map_err(|_| {
                let message = format!("group {group} has too many pending proposals");
                GroupError::new(Reason::Overloaded, message)
            })?;
            let result = tokio::time::timeout_at(deadline.instant(), result_receiver)
                .await
                .map_err(|_| GroupError::deadline_exceeded(group))?
                .map_err(|_| GroupError::outcome_unknown(group))?;

            let rejection = match result {
                Ok(applied) => {
                    return Ok(AppliedProposal {
                        index: LogIndex(applied.log_id.index),
                        outcome: applied.response,
                    });
                }
                Err(rejection) => rejection,
            };

            // A leader rejects proposals while it has no lease, that is, no recent acknowledgment from a quorum. A
            // newly elected leader gets its lease within a round trip, so retry for a short time.
            let has_no_lease = matches!(
                &rejection,
                ClientWriteError::ForwardToLeader(forward) if forward.reason == ForwardReason::LeaseExpired
            );
            if !has_no_lease || !backoff.sleep(retry_deadline).await {
                return Err(self.convert_write_error(&rejection));
            }
        }
    }

    /// Returns the number of pending proposals, and its limit.
    pub fn queue_usage(&self) -> QueueUsage {
        QueueUsage {
            length: MAX_PENDING_PROPOSALS - self.inner.proposals.count_limit.available_permits(),
            limit: MAX_PENDING_PROPOSALS,
        }
    }
}

struct Proposal {
    command: Command,
    result_sender: oneshot::Sender<ProposalResult>,
    permits: ProposalPermits,
}

/// The permits that a proposal holds until Raft has finished it.
struct ProposalPermits {
    _count: OwnedSemaphorePermit,
    _size: OwnedSemaphorePermit,
    _caller: CallerPermit,
}

/// The bounded queue of one replica's proposals.
pub(super) struct ProposalQueue {
    sender: mpsc::Sender<Proposal>,
    /// One permit for each pending proposal.
    count_limit: Arc<Semaphore>,
    /// One permit for each KiB of pending proposals.
    size_limit: Arc<Semaphore>,
    /// How long a proposal is retried while a newly elected leader has not yet heard from a quorum.
    new_leader_timeout: Duration,
}

impl ProposalQueue {
    /// Creates the queue and spawns the task that submits its batches. The task ends when the queue is dropped.
    ///
    /// `max_wait` limits how long a proposal waits for an earlier batch to finish, and also how long it waits for a
    /// newly elected leader to hear from a quorum.
    pub(super) fn start(raft: Raft, max_wait: Duration) -> Self {
        let (sender, receiver) = mpsc::channel(MAX_PENDING_PROPOSALS);
        tokio::spawn(submit_batches(raft, max_wait, receiver));

        Self {
            sender,
            count_limit: Arc::new(Semaphore::new(MAX_PENDING_PROPOSALS)),
            size_limit: Arc::new(Semaphore::new(MAX_PENDING_KIB)),
            new_leader_timeout: max_wait,
        }
    }

    /// Queues `command`, and returns the receiver for its result. Fails if the queue is full.
    ///
    /// The proposal counts against the limits until Raft has finished it, even if the caller gives up. So the limits
    /// also bound the proposals inside Raft.
    fn enqueue(
        &self,
        command: Command,
        caller_permit: CallerPermit,
    ) -> Result<oneshot::Receiver<ProposalResult>, TryAcquireError> {
        let size_kib = command.bytes.len().div_ceil(1024) as u32;
        let permits = ProposalPermits {
            _count: self.count_limit.clone().try_acquire_owned()?,
            _size: self.size_limit.clone().try_acquire_many_owned(size_kib)?,
            _caller: caller_permit,
        };

        // The permits limit the number of proposals to the channel's capacity, so sending fails only if the
        // `submit_batches` task has ended. The proposal is then dropped, which closes the result channel.
        let (result_sender, result_receiver) = oneshot::channel();
        let _ = self.sender.try_send(Proposal {
            command,
            result_sender,
            permits,
        });
        Ok(result_receiver)
    }
}

/// Submits the queued proposals to Raft in batches, until the queue is dropped and all batches have finished.
async fn submit_batches(raft: Raft, max_batch_wait: Duration, mut queue: mpsc::Receiver<Proposal>) {
    let mut batches_in_flight = FuturesUnordered::new();
    let mut batch = Vec::new();
    loop {
        // Wait for a batch to finish, but not indefinitely. If the group is stuck, submit the next batch anyway, so
        // that Raft can reject it.
        while batches_in_flight.len() >= MAX_BATCHES_IN_FLIGHT {
            if tokio::time::timeout(max_batch_wait, batches_in_flight.next())
                .await
                .is_err()
            {
                break;
            }
        }

        tokio::select! {
            received_count = queue.recv_many(&mut batch, MAX_PENDING_PROPOSALS) => {
                if received_count == 0 {
                    break;
                }
                batches_in_flight.push(submit_batch(&raft, std::mem::take(&mut batch)));
            }
            Some(()) = batches_in_flight.next() => {}
        }
    }

    while batches_in_flight.next().await.is_some() {}
}

/// Submits one batch to Raft, and sends each result to its caller. Proposals whose callers have given up are skipped.
///
/// If Raft stops, the remaining result channels are closed, which tells the callers that the outcome is unknown.
async fn submit_batch(raft: &Raft, batch: Vec<Proposal>) {
    let mut commands = Vec::new();
    let mut callers = Vec::new();
    for proposal in batch {
        if !proposal.result_sender.is_closed() {
            commands.push(proposal.command);
            callers.push((proposal.result_sender, proposal.permits));
        }
    }
    if commands.is_empty() {
        return;
    }

    let Ok(mut results) = raft.client_write_many(commands, WriteOption::default()).await else {
        return;
    };
    for (result_sender, permits) in callers {
        let Some(Ok(result)) = results.next().await else { return };
        // Release the permits first, so that they are available if the caller proposes again right away.
        drop(permits);
        // The caller may have given up in the meantime.
        let _ = result_sender.send(result);
    }
}
