//! The permits, limits and freshness checks of all reads.

use std::sync::Arc;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::fair::{Permits, QuotaGuard};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::telemetry;
use omma_proto::internal::v1::GroupRequestHeader;
use omma_proto::v1::Consistency;
use prost::Message;
use tracing::Instrument;

use super::errors;
use super::shard_api::{ApiResult, BudgetedResult, ShardApi};
use crate::group::Barrier;
use crate::group::state_machine::StateError;
use crate::images::ImageState;
use crate::metrics::REFUSED;
use crate::node::{LocalReplica, Node};
use crate::store::StoreError;

/// A read of one group that may run: the replica is fresh enough, and it is the client's turn. Its methods block.
pub(super) struct GroupRead {
    pub(super) node: Arc<Node>,
    pub(super) state: ImageState,
    pub(super) header: GroupRequestHeader,
    pub(super) deadline: Deadline,
    pub(super) applied_index: u64,
    /// Held until the work ends, even if the caller has given up before.
    _permit: Arc<Permits>,
}

/// A replica that is fresh enough for a read.
pub(super) struct Fresh {
    pub(super) state: ImageState,
    pub(super) header: GroupRequestHeader,
    applied_index: u64,
}

impl ShardApi {
    /// Waits until the replica passes `barrier` and has the slot changes in the sender's cluster map, then until it is
    /// `client`'s turn among the concurrent reads. Without a barrier, any state of the replica will do.
    pub(super) async fn begin_read(
        &self,
        header: Option<GroupRequestHeader>,
        barrier: Option<Barrier>,
        client: u64,
        deadline: Deadline,
    ) -> ApiResult<GroupRead> {
        let fresh = self.fresh(header, barrier, deadline).await?;
        Ok(self.read(fresh, Arc::new(self.node.admit_read(client, deadline).await?), deadline))
    }

    /// The first half of [`ShardApi::begin_read`].
    pub(super) async fn fresh(
        &self,
        header: Option<GroupRequestHeader>,
        barrier: Option<Barrier>,
        deadline: Deadline,
    ) -> ApiResult<Fresh> {
        let (LocalReplica { replica, state, .. }, header) = self.local_replica(header)?;
        let mut applied_index = 0;
        if let Some(mut barrier) = barrier {
            if let Barrier::AtLeast(index) = &mut barrier {
                *index = header.slots_index.max(*index);
            }
            let span = telemetry::child(|| tracing::debug_span!("read barrier", group = header.group_id));
            applied_index = replica.read_barrier(barrier, deadline).instrument(span).await?;
            if applied_index < header.slots_index {
                return Err(StateError::SlotsMoved.into());
            }
        }
        Ok(Fresh {
            state,
            header,
            applied_index,
        })
    }

    /// The second half. Reads that run one after the other may share a `permit`.
    pub(super) fn read(&self, fresh: Fresh, permit: Arc<Permits>, deadline: Deadline) -> GroupRead {
        let Fresh {
            state,
            header,
            applied_index,
        } = fresh;
        GroupRead {
            node: self.node.clone(),
            state,
            header,
            deadline,
            applied_index,
            _permit: permit,
        }
    }
}

/// With this, a closure that uses one field takes the whole read to its thread, and with it the permit.
impl Drop for GroupRead {
    fn drop(&mut self) {}
}

impl GroupRead {
    /// Fails if the deadline has passed, so that abandoned work ends.
    pub(super) fn check_deadline(&self) -> ApiResult<()> {
        let late = || ApiError::new(Reason::DeadlineExceeded, "the deadline passed before the read was done");
        if self.deadline.passed() { Err(late()) } else { Ok(()) }
    }

    /// Charges `client` with an answer until it is sent. One without a bound of its own needs a [`ResponseBudget`] while it grows.
    pub(super) fn answer<T: Message>(&self, client: u64, answer: T) -> BudgetedResult<T> {
        let mut budget = ResponseBudget::new(&self.node, client);
        budget.take(&answer).map(|()| budget.attach_to(answer))
    }

    /// The error of a failed read. If this replica is damaged, another one may answer, and this one is rebuilt from it.
    pub(super) fn error(&self, error: StateError) -> ApiError {
        let is_damage = matches!(
            error,
            StateError::Damaged { .. } | StateError::Store(StoreError::Damaged { .. })
        );
        if is_damage && self.node.note_read_damage(self.header.group_id, &error) {
            return ApiError::new(Reason::GroupUnavailable, format!("this replica is damaged: {error}"));
        }
        error.into()
    }
}

/// Limits the size and the memory of an answer while it is built.
pub(super) struct ResponseBudget {
    /// Bytes that still fit into the message.
    left: usize,
    memory: QuotaGuard,
}

impl ResponseBudget {
    /// A budget for an answer to `client`.
    pub(super) fn new(node: &Node, client: u64) -> Self {
        // 64 KiB are reserved for the fields around the parts.
        Self {
            left: MAX_MESSAGE_BYTES - (64 << 10),
            memory: node.response_memory.guard(client),
        }
    }

    /// Reserves space for a part, its length and its tag.
    pub(super) fn take(&mut self, part: &impl Message) -> ApiResult<()> {
        let bytes = part.encoded_len() + 8;
        self.left = self.left.checked_sub(bytes).ok_or_else(errors::answer_too_large)?;
        if !self.memory.grow(bytes) {
            REFUSED.with(&["answers"]).inc();
            return Err(ApiError::new(
                Reason::Overloaded,
                "the memory for answers is in use (--memory-limit-mib): try again later",
            ));
        }
        Ok(())
    }

    /// The server's outermost layer keeps the memory reserved until the response is sent.
    pub(super) fn attach_to<T>(self, answer: T) -> tonic::Response<T> {
        let mut response = tonic::Response::new(answer);
        response.extensions_mut().insert(Arc::new(self.memory));
        response
    }
}

/// What a read with this consistency level waits for.
pub(super) fn barrier(consistency: i32, min_applied_index: u64) -> Barrier {
    match Consistency::try_from(consistency) {
        Ok(Consistency::Any) => Barrier::Any,
        Ok(Consistency::Session) => Barrier::AtLeast(min_applied_index),
        _ => Barrier::Linearizable,
    }
}
