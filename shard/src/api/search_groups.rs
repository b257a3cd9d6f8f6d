//! Searches several shard groups on this node in one request. The hits found so far set a minimum score for the next
//! group, so searching all groups costs little more than searching one.
//!
//! A *read barrier* waits until the replica has applied enough of the Raft log for the requested consistency level. If
//! the response omits a group, the coordinator queries that group separately.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use omma_cluster::uid::HasUid;
use omma_common::cpu::core_count;
use omma_common::deadline::Deadline;
use omma_proto_internal::v1::{
    GroupQuery, GroupRequestHeader, RequestedGroup, SearchGroupRequest, SearchGroupResponse, SearchGroupsRequest,
    SearchGroupsResponse, SlotRange,
};
use omma_server::threads::blocking;
use parking_lot::Mutex;

use super::read::{GroupRead, ResponseBudget, barrier_for_consistency};
use super::shard_api::{BudgetedResult, ShardApi};

/// A group that has not passed its read barrier within this time is omitted, so that it does not delay the others.
const BARRIER_TIMEOUT: Duration = Duration::from_millis(50);
/// Searching this many images takes about as long as handing work to another thread.
const IMAGES_PER_THREAD: u64 = 100_000;

/// The results that the threads of one request share.
struct SharedResults {
    /// The response of each group that has been searched, by group ID.
    responses: BTreeMap<u32, SearchGroupResponse>,
    /// The top scores in `responses` for each query, in descending order.
    top_scores: Vec<Vec<f32>>,
    /// Limits the size and the memory of the combined response.
    budget: ResponseBudget,
}

impl ShardApi {
    pub(super) async fn search_groups(
        &self,
        request: SearchGroupsRequest,
        deadline: Deadline,
    ) -> BudgetedResult<SearchGroupsResponse> {
        let SearchGroupsRequest {
            header,
            queries,
            keyword_queries,
            consistency,
            field_ids,
            client,
            groups,
        } = request;

        let barrier_waits = groups.into_iter().map(async |group: RequestedGroup| {
            let header = header.clone().map(|header| GroupRequestHeader {
                group_id: group.group_id,
                slot_assignment_log_index: group.slot_assignment_log_index,
                ..header
            });
            let barrier = barrier_for_consistency(consistency, group.min_applied_index);
            let replica = self
                .wait_for_barrier(header, Some(barrier), deadline.capped_at(BARRIER_TIMEOUT))
                .await
                .ok()?;
            Some((replica, group.slots))
        });
        let mut groups: Vec<_> = join_all(barrier_waits).await.into_iter().flatten().collect();

        // Split the groups into one batch for each thread. Use several threads only if there is enough work.
        let image_count: u64 = groups
            .iter()
            .filter_map(|(replica, _)| replica.state.collection(replica.header.uid()))
            .map(|collection| collection.image_count)
            .sum();
        let images_to_search = image_count.saturating_mul((queries.len() + keyword_queries.len()) as u64);
        let thread_count = ((images_to_search / IMAGES_PER_THREAD) as usize).clamp(1, core_count());
        let groups_per_thread = groups.len().div_ceil(thread_count).max(1);
        let mut batches = Vec::new();
        while !groups.is_empty() {
            batches.push(groups.split_off(groups.len().saturating_sub(groups_per_thread)));
        }

        let top_scores = vec![Vec::new(); queries.len()];
        let budget = ResponseBudget::new(&self.node.admission.limiters, client);
        let results = Arc::new(Mutex::new(SharedResults {
            responses: BTreeMap::new(),
            top_scores,
            budget,
        }));
        let request = SearchGroupRequest {
            queries,
            keyword_queries,
            field_ids,
            ..SearchGroupRequest::default()
        };
        let searches = batches.into_iter().map(async |batch| {
            let Ok(permit) = self.node.admission.admit_read(client, deadline).await.map(Arc::new) else {
                return;
            };
            let reads: Vec<_> = batch
                .into_iter()
                .map(|(replica, slots)| (self.read_with_permit(replica, permit.clone(), deadline), slots))
                .collect();
            let request = request.clone();
            let results = results.clone();
            blocking(move || search(&reads, request, &results)).await;
        });

        // Stop waiting for slow groups after 80% of the time, so that the coordinator can still query them separately.
        let search_deadline = deadline.capped_at(deadline.remaining() * 4 / 5);
        let _ = tokio::time::timeout_at(search_deadline.instant(), join_all(searches)).await;

        // Searches that timed out may still hold the shared results, so swap the contents out instead of unwrapping
        // them.
        let mut results = results.lock();
        let budget = std::mem::replace(
            &mut results.budget,
            ResponseBudget::new(&self.node.admission.limiters, client),
        );
        let responses = std::mem::take(&mut results.responses);
        Ok(budget.attach_to(SearchGroupsResponse { responses }))
    }
}

/// Searches the groups sequentially. A group that fails is omitted: the coordinator then queries it separately, and
/// gets the error. Each group is paired with the ranges of slots (hash partitions of the image IDs) to search in it.
fn search(reads: &[(GroupRead, Vec<SlotRange>)], mut request: SearchGroupRequest, results: &Mutex<SharedResults>) {
    // All groups belong to the same collection, so it is enough to validate the queries against the first one.
    if reads
        .first()
        .is_none_or(|(first, _)| first.validate_queries(&mut request.queries).is_err())
    {
        return;
    }

    for (read, slots) in reads {
        let min_scores = results.lock().min_scores(&request.queries);
        if let Ok(response) = read.search(&request, slots, &min_scores, |hits| results.lock().budget.reserve(hits)) {
            results.lock().add(read.header.group_id, response, &request.queries);
        }
    }
}

impl SharedResults {
    fn add(&mut self, group: u32, response: SearchGroupResponse, queries: &[GroupQuery]) {
        for ((top_scores, result), query) in self.top_scores.iter_mut().zip(&response.hits).zip(queries) {
            top_scores.extend(result.hits.iter().map(|hit| hit.score));
            top_scores.sort_by(|a, b| b.total_cmp(a));
            top_scores.truncate(query.limit as usize);
        }
        self.responses.insert(group, response);
    }

    /// Returns the score that a new hit must reach for each query: the lowest top score, once `limit` hits are known. A
    /// query that collapses hits with the same attribute value has no such bound, because the coordinator may still
    /// drop some of the hits found so far.
    fn min_scores(&self, queries: &[GroupQuery]) -> Vec<Option<f32>> {
        let min_score = |(top_scores, query): (&Vec<f32>, &GroupQuery)| {
            if top_scores.len() == query.limit as usize && query.collapse.is_none() {
                top_scores.last().copied()
            } else {
                None
            }
        };
        self.top_scores.iter().zip(queries).map(min_score).collect()
    }
}
