//! Consistency barriers, admission control and response size limits, which all reads share.
//!
//! A *read barrier* waits until the replica has applied enough of the Raft log for the requested consistency level. A
//! *read permit* comes from the semaphore that limits concurrent reads. `client` identifies the tenant, API key or
//! network address behind a request, so that the node can share its resources fairly.

use std::sync::Arc;

use omma_cluster::uid::HasUid;
use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::filter::begins_with;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::telemetry;
use omma_engine::StateError;
use omma_engine::images::ImageState;
use omma_proto::v1::{Consistency, Filter};
use omma_proto_internal::v1::GroupRequestHeader;
use omma_raft::LogIndex;
use omma_raft::group::Barrier;
use omma_raft::store::StoreError;
use omma_server::fair::{Permits, QuotaGuard};
use prost::Message;
use tracing::Instrument;

use super::masked_fields;
use super::shard_api::{ApiResult, BudgetedResult, ShardApi};
use crate::limiters::NodeLimiters;
use crate::metrics::REJECTED;
use crate::node::Node;
use crate::replicas::LocalReplica;

/// The space in a response that is left for the fields of the enclosing message.
const ENVELOPE_BYTES: usize = 64 << 10;
/// An upper bound for the size of the tag and length prefix of a protobuf field.
const FIELD_PREFIX_BYTES: usize = 8;

/// An admitted read of one group: the replica has passed the read barrier, and the read holds a permit. Its methods
/// block.
pub(super) struct GroupRead {
    pub(super) node: Arc<Node>,
    pub(super) state: ImageState,
    pub(super) header: GroupRequestHeader,
    pub(super) deadline: Deadline,
    pub(super) applied_index: LogIndex,
    /// Held until the work ends, even if the request is cancelled earlier.
    _permit: Arc<Permits>,
}

/// A replica that has passed the barrier of a read.
pub(super) struct ReadyReplica {
    pub(super) state: ImageState,
    pub(super) header: GroupRequestHeader,
    applied_index: LogIndex,
}

impl ShardApi {
    /// Waits until the replica passes `barrier`, and then for a read permit for `client`.
    pub(super) async fn begin_read(
        &self,
        header: Option<GroupRequestHeader>,
        barrier: Option<Barrier>,
        client: u64,
        deadline: Deadline,
    ) -> ApiResult<GroupRead> {
        let replica = self.wait_for_barrier(header, barrier, deadline).await?;
        let permit = self.node.admission.admit_read(client, deadline).await?;
        Ok(self.read_with_permit(replica, Arc::new(permit), deadline))
    }

    /// Waits until the replica passes `barrier`. Then checks that the replica's assignment of hash slots is at least as
    /// recent as the one that the sender used for routing. (Image IDs hash to slots, which resharding moves between
    /// groups.) Without a barrier, any state of the replica is acceptable.
    pub(super) async fn wait_for_barrier(
        &self,
        header: Option<GroupRequestHeader>,
        barrier: Option<Barrier>,
        deadline: Deadline,
    ) -> ApiResult<ReadyReplica> {
        let (LocalReplica { raft, state, .. }, header) = self.local_replica(header)?;

        let mut applied_index = LogIndex::ZERO;
        if let Some(mut barrier) = barrier {
            // Also wait for the log entry that gave the group the hash slots that the sender expects it to have.
            if let Barrier::AtLeast(index) = &mut barrier {
                *index = LogIndex(header.slot_assignment_log_index).max(*index);
            }
            // A follower that is still building its indexes would search slowly, so it leaves the read to the leader.
            let max_unindexed = self.node.cluster.config.flags.max_unindexed;
            if barrier == Barrier::UpToDate && !raft.is_leader() && state.indexing_backlog(header.uid()) > max_unindexed
            {
                barrier = Barrier::Linearizable;
            }
            let span =
                telemetry::child_span_if_traced(|| tracing::debug_span!("read barrier", group = header.group_id));
            applied_index = raft.read_barrier(barrier, deadline).instrument(span).await?;
            if applied_index < LogIndex(header.slot_assignment_log_index) {
                return Err(StateError::SlotsMoved.into());
            }
        }

        masked_fields::check(&state, &header)?;
        Ok(ReadyReplica {
            state,
            header,
            applied_index,
        })
    }

    /// Creates a read with a permit that the caller has acquired. Sequential reads may share one permit.
    pub(super) fn read_with_permit(
        &self,
        replica: ReadyReplica,
        permit: Arc<Permits>,
        deadline: Deadline,
    ) -> GroupRead {
        let ReadyReplica {
            state,
            header,
            applied_index,
        } = replica;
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

/// This empty `Drop` keeps the permit held during blocking work. Without it, a `move` closure would capture only the
/// fields that it uses, and the permit could be released while the closure still runs. Fields cannot be moved out of a
/// type that implements `Drop`, so the closure has to capture the whole `GroupRead`.
impl Drop for GroupRead {
    fn drop(&mut self) {}
}

impl GroupRead {
    /// Fails if the deadline has passed, so that abandoned work ends.
    pub(super) fn check_deadline(&self) -> ApiResult<()> {
        if self.deadline.has_passed() {
            return Err(ApiError::new(
                Reason::DeadlineExceeded,
                "the deadline passed before the read was done",
            ));
        }
        Ok(())
    }

    /// Selects the images that the statistics in the response may cover, or returns `None` if they cover all images.
    pub(super) fn statistics_filter(&self) -> Option<Filter> {
        let prefix = &self.header.namespace_prefix;
        (!prefix.is_empty()).then(|| begins_with(ID_ATTRIBUTE, prefix))
    }

    /// Charges the memory of a finished response to `client` until it is sent. A response of unbounded size must
    /// instead use a [`ResponseBudget`] while it is built.
    pub(super) fn respond<T: Message>(&self, client: u64, message: T) -> BudgetedResult<T> {
        let mut budget = ResponseBudget::new(&self.node.admission.limiters, client);
        budget.reserve(&message)?;
        Ok(budget.attach_to(message))
    }

    /// Converts the error of a failed read. If this replica is damaged and the group has other replicas, this replica
    /// is scheduled for a rebuild, and the error makes the coordinator retry elsewhere.
    pub(super) fn to_api_error(&self, error: StateError) -> ApiError {
        let is_damage = matches!(
            error,
            StateError::Damaged(_) | StateError::Store(StoreError::Damaged { .. })
        );
        if is_damage && self.node.record_read_damage(self.header.group_id, &error) {
            return ApiError::new(Reason::GroupUnavailable, format!("this replica is damaged: {error}"));
        }
        error.into()
    }
}

/// Limits the size and the memory of a response while it is built.
pub(super) struct ResponseBudget {
    /// Bytes that still fit into the message.
    remaining_bytes: usize,
    memory: QuotaGuard,
}

impl ResponseBudget {
    pub(super) fn new(limiters: &NodeLimiters, client: u64) -> Self {
        Self {
            remaining_bytes: MAX_MESSAGE_BYTES - ENVELOPE_BYTES,
            memory: limiters.response_memory.empty_reservation(client),
        }
    }

    /// Reserves space for one part of the response, including its protobuf tag and length.
    pub(super) fn reserve(&mut self, part: &impl Message) -> ApiResult<()> {
        let bytes = part.encoded_len() + FIELD_PREFIX_BYTES;
        self.remaining_bytes = self
            .remaining_bytes
            .checked_sub(bytes)
            .ok_or(StateError::ResponseTooLarge)?;
        if !self.memory.try_grow(bytes) {
            REJECTED.with(&["responses"]).inc();
            return Err(ApiError::new(
                Reason::Overloaded,
                "the memory for responses is in use (--memory-limit-mib): try again later",
            ));
        }
        Ok(())
    }

    /// Attaches the memory reservation to a response. The server's outermost layer holds it until the response is sent.
    pub(super) fn attach_to<T>(self, message: T) -> tonic::Response<T> {
        let mut response = tonic::Response::new(message);
        response.extensions_mut().insert(Arc::new(self.memory));
        response
    }
}

/// Returns the read barrier for a consistency level.
pub(super) fn barrier_for_consistency(consistency: i32, min_applied_index: u64) -> Barrier {
    match Consistency::try_from(consistency) {
        Ok(Consistency::Any) => Barrier::Any,
        Ok(Consistency::Session) => Barrier::AtLeast(LogIndex(min_applied_index)),
        _ => Barrier::UpToDate,
    }
}
