//! Searches several groups of this node in one call. Each group only looks for hits that beat those of the groups before it, so that
//! all of them together read little more than one would.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use omma_common::deadline::Deadline;
use omma_proto::internal::v1::{
    GroupQuery, GroupRequestHeader, RequestedGroup, SearchGroupRequest, SearchGroupResponse, SearchGroupsRequest,
    SearchGroupsResponse, SlotRange,
};
use parking_lot::Mutex;

use super::read::{Fresh, GroupRead, ResponseBudget, barrier};
use super::shard_api::{BudgetedResult, ShardApi};
use crate::node::blocking;
use crate::runtime::cores;

/// A group that is not fresh enough by then is left out, so that it does not hold the others up.
const MAX_WAIT: Duration = Duration::from_millis(50);
/// So many images take about as long to search as another thread takes to begin.
const IMAGES_PER_THREAD: u64 = 100_000;

/// What the threads of one call share.
struct Joint {
    answers: BTreeMap<u32, SearchGroupResponse>,
    /// For each query the best scores in these, the highest first.
    best: Vec<Vec<f32>>,
    budget: ResponseBudget,
}

impl ShardApi {
    pub(super) async fn search_together(
        &self,
        request: SearchGroupsRequest,
        deadline: Deadline,
    ) -> BudgetedResult<SearchGroupsResponse> {
        let SearchGroupsRequest {
            header,
            queries,
            consistency,
            field_ids,
            client,
            groups,
        } = request;
        let fresh = groups.into_iter().map(
            async |RequestedGroup {
                       group_id,
                       slots_index,
                       slots,
                       min_applied_index,
                   }| {
                let header = header.clone().map(|header| GroupRequestHeader {
                    group_id,
                    slots_index,
                    ..header
                });
                let fresh = self.fresh(
                    header,
                    Some(barrier(consistency, min_applied_index)),
                    deadline.within(MAX_WAIT),
                );
                Some((fresh.await.ok()?, slots))
            },
        );
        let mut groups = Vec::from_iter(join_all(fresh).await.into_iter().flatten());
        let images = |(Fresh { state, header, .. }, _): &_| {
            state.collection(header.collection_uid).map_or(0, |own| own.image_count)
        };
        let work = groups
            .iter()
            .map(images)
            .sum::<u64>()
            .saturating_mul(queries.len() as u64);
        let per_thread = groups
            .len()
            .div_ceil(((work / IMAGES_PER_THREAD) as usize).clamp(1, cores()))
            .max(1);
        let best = vec![Vec::new(); queries.len()];
        let budget = ResponseBudget::new(&self.node, client);
        let joint = Arc::new(Mutex::new(Joint {
            answers: BTreeMap::new(),
            best,
            budget,
        }));
        let request = SearchGroupRequest {
            queries,
            field_ids,
            ..SearchGroupRequest::default()
        };
        let parts = std::iter::from_fn(|| {
            Some(groups.split_off(groups.len().saturating_sub(per_thread))).filter(|part| !part.is_empty())
        });
        let threads = parts.map(async |part| {
            let Ok(permit) = self.node.admit_read(client, deadline).await.map(Arc::new) else {
                return;
            };
            let reads = Vec::from_iter(
                part.into_iter()
                    .map(|(fresh, slots)| (self.read(fresh, permit.clone(), deadline), slots)),
            );
            let request = request.clone();
            let joint = joint.clone();
            blocking(move || search(&reads, request, &joint)).await;
        });
        // A slow group must leave time to ask for those behind it.
        let in_time = deadline.within(deadline.left() * 4 / 5);
        drop(tokio::time::timeout_at(in_time.instant(), join_all(Vec::from_iter(threads))).await);
        let mut joint = joint.lock();
        let budget = std::mem::replace(&mut joint.budget, ResponseBudget::new(&self.node, client));
        let answers = std::mem::take(&mut joint.answers);
        Ok(budget.attach_to(SearchGroupsResponse { responses: answers }))
    }
}

/// Searches one group after the other. One that fails is left out: the coordinator asks for it again, and then gets its error.
fn search(reads: &[(GroupRead, Vec<SlotRange>)], mut request: SearchGroupRequest, joint: &Mutex<Joint>) {
    if reads
        .first()
        .is_none_or(|(first, _)| first.check_all(&mut request.queries).is_err())
    {
        return;
    }
    for (read, slots) in reads {
        let floors = joint.lock().floors(&request.queries);
        if let Ok(answer) = read.search(&request, slots, &floors, |hits| joint.lock().budget.take(hits)) {
            joint.lock().add(read.header.group_id, answer, &request.queries);
        }
    }
}

impl Joint {
    fn add(&mut self, group: u32, answer: SearchGroupResponse, queries: &[GroupQuery]) {
        for ((best, found), query) in self.best.iter_mut().zip(&answer.hits).zip(queries) {
            best.extend(found.hits.iter().map(|hit| hit.score));
            best.sort_by(|a, b| b.total_cmp(a));
            best.truncate(query.limit as usize);
        }
        self.answers.insert(group, answer);
    }

    /// The score that a hit of each query needs by now. Hits that are collapsed may yet be refused, and so set none.
    fn floors(&self, queries: &[GroupQuery]) -> Vec<Option<f32>> {
        let floor = |(best, query): (&Vec<f32>, &GroupQuery)| {
            best.last()
                .copied()
                .filter(|_| best.len() == query.limit as usize && query.collapse.is_none())
        };
        self.best.iter().zip(queries).map(floor).collect()
    }
}
