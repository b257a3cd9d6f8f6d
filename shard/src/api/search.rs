//! Searches: the embedding of a query, then the nearest images of one group. Also the permits, limits and freshness checks of
//! all reads.

use std::time::Instant;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::fair::QuotaGuard;
use omma_common::ids::GroupId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::slot::SlotSet;
use omma_common::{telemetry, vector};
use omma_proto::internal::v1::*;
use omma_proto::v1::Consistency;
use prost::Message;
use tracing::Instrument;

use super::write::{check_space, encode};
use super::{ApiResult, ShardApi, errors};
use crate::group::Barrier;
use crate::group::state_machine::StateError;
use crate::images::recall::AnsweredQuery;
use crate::images::slots::slot_set;
use crate::images::{Expiry, ImageQuery, ImageState, colours};
use crate::metrics::{REFUSED, SEARCH_SECONDS};
use crate::node::{LocalReplica, Node, blocking};
use crate::store::StoreError;
use omma_encoder::{Flow, TextEmbedding};

/// A running search: the queries of a request, and what they have in common.
struct GroupSearch {
    state: ImageState,
    target: Target,
    request: SearchGroupRequest,
    slots: Option<SlotSet>,
    expiry: Option<Expiry>,
    applied_index: u64,
    deadline: Deadline,
}

impl ShardApi {
    pub(super) async fn encode_query_picture(
        &self,
        request: EncodePictureRequest,
        deadline: Deadline,
    ) -> ApiResult<EncodePictureResponse> {
        check_space(&self.node, &request.vector_space_id)?;
        let flow = Flow { client: request.client, urgent: true };
        let encoded = encode(&self.node, request.picture, flow, deadline, false).await?;
        Ok(EncodePictureResponse {
            embedding: vector::to_bytes(&encoded.embedding),
            decode_micros: encoded.decode.as_micros() as u64,
            queue_micros: encoded.queue.as_micros() as u64,
            inference_micros: encoded.inference.as_micros() as u64,
        })
    }

    /// The encoder limits how many texts wait.
    pub(super) async fn encode_text(
        &self,
        request: EncodeTextRequest,
        deadline: Deadline,
    ) -> ApiResult<EncodeTextResponse> {
        check_space(&self.node, &request.vector_space_id)?;
        let TextEmbedding { embedding, unknown, colours } =
            self.node.encoder.embed_text(&request.text, deadline).await?;
        let preferred = colours::filter(&colours);
        Ok(EncodeTextResponse { embedding: vector::to_bytes(&embedding), unknown_words: unknown, preferred })
    }

    pub(super) async fn search(
        &self,
        request: SearchGroupRequest,
        deadline: Deadline,
    ) -> ApiResult<(SearchGroupResponse, ResponseBudget)> {
        let (shard, target) = self.shard(request.target.clone())?;
        let SearchGroupRequest { queries, k, filters, group_by, accuracy, .. } = &request;
        if queries.len() != k.len() {
            return Err(ApiError::field("k", "must be given for each query"));
        }
        for (field, given) in [("filters", filters.len()), ("group_by", group_by.len()), ("accuracy", accuracy.len())] {
            if given != 0 && given != queries.len() {
                return Err(ApiError::field(field, "must be given for each query or for none"));
            }
        }
        let slots = Some(slot_set(&request.slots)).filter(|slots| !slots.is_empty());
        let span = telemetry::child(|| tracing::debug_span!("read barrier", group = target.group_id));
        let (consistency, least) = (request.consistency, request.min_applied_index);
        let applied_index = wait_until_fresh(&shard, &target, consistency, least, deadline).instrument(span).await?;
        let (client, count, expiry) = (request.client, queries.len(), Expiry::of(&target));
        let mut search = GroupSearch { state: shard.state, target, request, slots, expiry, applied_index, deadline };
        let read = move |node: &Node| {
            let _span = telemetry::child(|| tracing::debug_span!("search", group = search.target.group_id)).entered();
            let (mut hits, mut budget) = (Vec::with_capacity(count), ResponseBudget::new(node, client));
            for nth in 0..count {
                let found = search.answer(node, nth)?;
                budget.take(&found)?;
                hits.push(found);
            }
            Ok((SearchGroupResponse { hits, applied_index }, budget))
        };
        self.run_read(client, deadline, read).await
    }
}

impl GroupSearch {
    /// Answers one of the queries. Blocks.
    fn answer(&mut self, node: &Node, nth: usize) -> ApiResult<GroupHits> {
        check_deadline(self.deadline)?;
        let (uid, request, begun) = (self.target.collection_uid, &mut self.request, Instant::now());
        let mut embedding = vector::from_bytes(&request.queries[nth]).map_err(|e| ApiError::field("queries", e))?;
        vector::normalise(&mut embedding, self.target.dimension as usize)
            .map_err(|e| ApiError::bad_field(Reason::InvalidEmbedding, "queries", e))?;
        let filter = request.filters.get_mut(nth).map(std::mem::take).filter(|filter| filter.condition.is_some());
        let filter = self.state.without_expired(uid, filter, self.expiry.as_ref());
        let by = request.group_by.get(nth).filter(|by| !by.attribute.is_empty());
        let (k, attributes) = (request.k[nth] as usize, request.include_attributes);
        let accuracy = request.accuracy.get(nth).copied().unwrap_or(1.0);
        let (filter, slots) = (filter.as_ref(), self.slots.as_ref());
        let query = ImageQuery { embedding: &embedding, k, accuracy, filter, slots, attributes };
        let found = match by {
            None => self.state.search_in(uid, &query),
            Some(by) => self.state.search_per_value(uid, &query, by),
        };
        let mut hits = found.map_err(|e| node.read_error(self.target.group_id, e))?;
        SEARCH_SECONDS.observe_duration(begun.elapsed());
        if let Some(by) = by.filter(|_| !attributes) {
            hits.iter_mut().for_each(|hit| hit.attributes.retain(|name, _| *name == by.attribute));
        }
        // While slots move, the exact search would include images of other groups.
        if filter.is_none() && by.is_none() && self.state.slot_move().0.is_none() {
            let (hits, applied) = (&hits, self.applied_index);
            let answered = || AnsweredQuery { uid, query: embedding, k, hits: hits.clone(), applied };
            node.recall.offer(&self.state, answered);
        }
        Ok(GroupHits { hits })
    }
}

impl ShardApi {
    /// Runs `read` on a thread that may block, once it is `client`'s turn among the concurrent reads.
    pub(super) async fn run_read<T: Send + 'static>(
        &self,
        client: u64,
        deadline: Deadline,
        read: impl FnOnce(&Node) -> ApiResult<T> + Send + 'static,
    ) -> ApiResult<T> {
        let span = telemetry::child(|| tracing::debug_span!("wait for other reads"));
        let permit = deadline.run("waiting for other reads", self.node.reads.acquire(client)).instrument(span).await?;
        let Some(permit) = permit else {
            REFUSED.with(&["reads"]).inc();
            return Err(ApiError::new(Reason::Overloaded, "too many reads are waiting: try again later"));
        };
        let (node, parent) = (self.node.clone(), tracing::Span::current());
        blocking(move || {
            // Held until the work ends, even if the caller has given up before.
            let _permit = permit;
            parent.in_scope(|| read(&node))
        })
        .await
    }
}

impl Node {
    /// The error of a failed read. If this replica is damaged, another one may answer, and this one is rebuilt from it.
    pub(super) fn read_error(&self, group: GroupId, error: StateError) -> ApiError {
        let is_damage = matches!(error, StateError::Damaged { .. } | StateError::Store(StoreError::Damaged { .. }));
        if is_damage && self.note_read_damage(group, &error) {
            return ApiError::new(Reason::GroupUnavailable, format!("this replica is damaged: {error}"));
        }
        error.into()
    }
}

/// Limits the size and the memory of an answer while it is built.
pub(super) struct ResponseBudget {
    /// Bytes that still fit into the message.
    left: usize,
    pub(super) memory: QuotaGuard,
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
}

/// Fails if the deadline has passed, so that abandoned work ends.
pub(super) fn check_deadline(deadline: Deadline) -> ApiResult<()> {
    let late = || ApiError::new(Reason::DeadlineExceeded, "the deadline passed before the read was done");
    if deadline.passed() { Err(late()) } else { Ok(()) }
}

/// Waits until the replica's state is as fresh as the read requires, and includes the slot changes in the sender's
/// cluster map.
pub(super) async fn wait_until_fresh(
    shard: &LocalReplica,
    target: &Target,
    consistency: i32,
    min_applied_index: u64,
    deadline: Deadline,
) -> ApiResult<u64> {
    let barrier = match Consistency::try_from(consistency) {
        Ok(Consistency::Any) => Barrier::Any,
        Ok(Consistency::Session) => Barrier::AtLeast(min_applied_index.max(target.slots_index)),
        _ => Barrier::Linearizable,
    };
    let applied = shard.replica.read_barrier(barrier, deadline).await?;
    if applied < target.slots_index { Err(errors::slots_moved()) } else { Ok(applied) }
}
