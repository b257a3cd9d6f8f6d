//! Searches: the embedding of a query, then the nearest images of one group. Also the permits, limits and freshness checks of
//! all reads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::fair::{Permits, QuotaGuard};
use omma_common::ids::VectorId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::slot::SlotSet;
use omma_common::{telemetry, vector};
use omma_proto::internal::v1::*;
use omma_proto::v1::{Consistency, Filter};
use prost::Message;
use tracing::Instrument;

use super::records::dimension;
use super::{ApiResult, BudgetedResult, ShardApi, errors};
use crate::group::Barrier;
use crate::group::state_machine::StateError;
use crate::images::recall::AnsweredQuery;
use crate::images::slots::slot_set;
use crate::images::{Expiry, ImageQuery, ImageState, VectorTerm};
use crate::metrics::{REFUSED, SEARCH_SECONDS};
use crate::node::{LocalReplica, Node, blocking};
use crate::store::StoreError;

/// A read of one group that may run: the replica is fresh enough, and it is the client's turn. Its methods block.
pub(super) struct GroupRead {
    pub(super) node: Arc<Node>,
    pub(super) state: ImageState,
    pub(super) header: GroupRequestHeader,
    pub(super) deadline: Deadline,
    applied_index: u64,
    /// Held until the work ends, even if the caller has given up before.
    _permit: Permits,
}

impl ShardApi {
    pub(super) async fn search(
        &self,
        mut request: SearchGroupRequest,
        deadline: Deadline,
    ) -> BudgetedResult<SearchGroupResponse> {
        let barrier = barrier(request.consistency, request.min_applied_index);
        let read = self.begin_read(request.header.take(), Some(barrier), request.client, deadline).await?;
        blocking(move || read.search(request)).await
    }

    /// Waits until the replica passes `barrier` and has the slot changes in the sender's cluster map, then until it is
    /// `client`'s turn among the concurrent reads. Without a barrier, any state of the replica will do.
    pub(super) async fn begin_read(
        &self,
        header: Option<GroupRequestHeader>,
        barrier: Option<Barrier>,
        client: u64,
        deadline: Deadline,
    ) -> ApiResult<GroupRead> {
        let (LocalReplica { replica, state }, header) = self.local_replica(header)?;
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
        let span = telemetry::child(|| tracing::debug_span!("wait for other reads"));
        let permit = deadline.run("waiting for other reads", self.node.reads.acquire(client)).instrument(span).await?;
        let Some(permit) = permit else {
            REFUSED.with(&["reads"]).inc();
            return Err(ApiError::new(Reason::Overloaded, "too many reads are waiting: try again later"));
        };
        Ok(GroupRead { node: self.node.clone(), state, header, deadline, applied_index, _permit: permit })
    }
}

impl GroupRead {
    fn search(&self, request: SearchGroupRequest) -> BudgetedResult<SearchGroupResponse> {
        let _span = telemetry::child(|| tracing::debug_span!("search", group = self.header.group_id)).entered();
        let slots = Some(slot_set(&request.slots)).filter(|slots| !slots.is_empty());
        let (mut hits, mut budget) = (Vec::new(), ResponseBudget::new(&self.node, request.client));
        for query in request.queries {
            let found = self.answer(query, slots.as_ref(), request.include_attributes)?;
            budget.take(&found)?;
            hits.push(found);
        }
        let (applied_index, unseen_counts) = (self.applied_index, self.unseen_counts());
        Ok(budget.attach_to(SearchGroupResponse { hits, applied_index, unseen_counts }))
    }

    /// How many images lack each vector, where any do.
    fn unseen_counts(&self) -> BTreeMap<VectorId, u64> {
        let stored = self.state.collection(self.header.collection_uid).unwrap_or_default();
        let unseen = |id| stored.image_count.saturating_sub(stored.vectors.get(&id).map_or(0, |v| v.image_count));
        self.header
            .vectors
            .iter()
            .map(|vector| (vector.id, unseen(vector.id)))
            .filter(|(_, count)| *count > 0)
            .collect()
    }

    fn term(&self, query: VectorQuery) -> ApiResult<VectorTerm> {
        let VectorQuery { vector_id: id, embedding, weight, missing_score, regions_id } = query;
        let vector = self.header.vectors.iter().find(|vector| vector.id == id).ok_or(StateError::VectorDropped)?;
        let mut embedding = vector::from_bytes(&embedding).map_err(|e| ApiError::field("queries", e))?;
        vector::normalise(&mut embedding, dimension(vector))
            .map_err(|e| ApiError::bad_field(Reason::InvalidEmbedding, "queries", e))?;
        Ok(VectorTerm { id, embedding, weight, missing_score, regions: Some(regions_id).filter(|id| *id != 0) })
    }

    /// Answers one of the queries.
    fn answer(&self, query: GroupQuery, slots: Option<&SlotSet>, attributes: bool) -> ApiResult<GroupHits> {
        self.check_deadline()?;
        let (uid, begun) = (self.header.collection_uid, Instant::now());
        let vectors = query.vectors.into_iter().map(|term| self.term(term)).collect::<ApiResult<Vec<_>>>()?;
        let filter = self.without_expired(query.filter.filter(|filter| filter.condition.is_some()));
        let filter = if query.include_hidden { filter } else { self.state.without_hidden(uid, filter) };
        let by = query.group_by.as_ref().filter(|by| !by.attribute.is_empty());
        let (k, accuracy) = (query.k as usize, query.accuracy.unwrap_or(1.0));
        let filter = filter.as_ref();
        let query = ImageQuery { vectors: &vectors, k, accuracy, filter, slots, attributes };
        let found = match by {
            None => self.state.search_in(uid, &query),
            Some(by) => self.state.search_per_value(uid, &query, by),
        };
        let mut hits = found.map_err(|e| self.error(e))?;
        SEARCH_SECONDS.observe_duration(begun.elapsed());
        if let Some(by) = by.filter(|_| !attributes) {
            hits.iter_mut().for_each(|hit| hit.attributes.retain(|name, _| *name == by.attribute));
        }
        // While slots move, the exact search would include images of other groups.
        if filter.is_none()
            && by.is_none()
            && self.state.slot_move().0.is_none()
            && let [term @ VectorTerm { regions: None, .. }] = &vectors[..]
        {
            let (hits, applied) = (&hits, self.applied_index);
            let answered = || AnsweredQuery {
                uid,
                vector: term.id,
                query: term.embedding.clone(),
                k,
                hits: hits.clone(),
                applied,
            };
            self.node.recall.offer(&self.state, answered);
        }
        Ok(GroupHits { hits })
    }

    /// `filter`, and not expired.
    pub(super) fn without_expired(&self, filter: Option<Filter>) -> Option<Filter> {
        self.state.without_expired(self.header.collection_uid, filter, Expiry::of(&self.header).as_ref())
    }

    /// Fails if the deadline has passed, so that abandoned work ends.
    pub(super) fn check_deadline(&self) -> ApiResult<()> {
        let late = || ApiError::new(Reason::DeadlineExceeded, "the deadline passed before the read was done");
        if self.deadline.passed() { Err(late()) } else { Ok(()) }
    }

    /// The error of a failed read. If this replica is damaged, another one may answer, and this one is rebuilt from it.
    pub(super) fn error(&self, error: StateError) -> ApiError {
        let is_damage = matches!(error, StateError::Damaged { .. } | StateError::Store(StoreError::Damaged { .. }));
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
        Self { left: MAX_MESSAGE_BYTES - (64 << 10), memory: node.response_memory.guard(client) }
    }

    /// Reserves space for a part, its length and its tag.
    pub(super) fn take(&mut self, part: &impl Message) -> ApiResult<()> {
        let bytes = part.encoded_len() + 8;
        self.left = self.left.checked_sub(bytes).ok_or_else(errors::answer_too_large)?;
        if !self.memory.grow(bytes) {
            REFUSED.with(&["answers"]).inc();
            return Err(ApiError::new(Reason::Overloaded, "the memory for answers is in use: try again later"));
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
