//! Calls to a shard group: writes go to its leader, reads also to any replica that is fresh enough.
//!
//! Calls to a leader follow a leader hint once, then refresh the map and back off, until the deadline.

pub(crate) mod moves;
mod together;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::try_join_all;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, NodeId};
use omma_common::retry::Backoff;
use omma_proto::internal::v1::{CountGroupRequest, GetKeptCopiesRequest, Group, ListGroupRequest, SearchGroupRequest};
use tonic::Code;

use crate::cluster_map::leaders::{Leader, Leaders, next_node};
use crate::cluster_map::{ClusterCache, ClusterMap, Collection};
use crate::context::Context;
use crate::error::{CallError, RetryAction, group_removed};
use crate::node_client::{CallKind, NodeClient, NodeRequest};
use crate::scatter::freshness::Freshness;
use crate::scatter::replica::call_replica;
use crate::scatter::retry_budget::RetryBudget;

/// The failed tries of a call.
#[derive(Debug, Default)]
struct Attempts {
    /// Nodes that are skipped in this round.
    failed: Vec<NodeId>,
    /// Whether a leader hint was followed since the last wait.
    followed: bool,
    /// Whether a try may have taken effect.
    maybe_applied: bool,
    last: Option<CallError>,
}

/// What to do after a failed try.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Try again at once, at the node that a hint named.
    Now,
    /// Refresh the map, wait, then try again.
    Later,
    /// Return the error.
    End,
}

impl Attempts {
    /// Records a failed try at `node`, updates the known leader, and decides what to do next.
    fn failed(&mut self, node: NodeId, error: CallError, cluster: &ClusterCache, group: GroupId) -> Step {
        let step = match &error.next {
            RetryAction::Stop | RetryAction::Moved => Step::End,
            RetryAction::Leader(Some(leader)) if leader.node_id != node && !self.followed => {
                self.followed = true;
                self.failed.retain(|id| *id != leader.node_id);
                cluster
                    .leaders
                    .send_modify(|leaders| leaders.set_leader_hint(group, leader));
                Step::Now
            }
            RetryAction::Leader(_) | RetryAction::OtherReplica | RetryAction::Unknown => {
                cluster
                    .leaders
                    .send_modify(|leaders| leaders.invalidate_leader(group, node));
                Step::Later
            }
        };
        self.maybe_applied |= error.next == RetryAction::Unknown;
        self.failed.push(node);
        self.last = Some(error);
        step
    }

    /// Begins a new round. All nodes may be called again; the one that failed last only if no other is left.
    fn begin_round(&mut self, replicas: &[NodeId]) {
        self.followed = false;
        let last = self.failed.pop().filter(|last| replicas.iter().any(|id| id != last));
        self.failed = last.into_iter().collect();
    }

    fn outcome(self, group: GroupId, kind: CallKind) -> ApiError {
        let maybe_written = self.maybe_applied && kind == CallKind::Write;
        let last = self
            .last
            .map(|last| (matches!(last.next, RetryAction::Moved | RetryAction::Stop), last.error));
        let (moved, why) = match last {
            Some((true, error)) if !(maybe_written && is_transient(&error)) => return error,
            Some((_, error)) => (error.reason == Reason::SlotsMoved, error.message),
            None => (false, "no replica is known".to_owned()),
        };
        let (reason, text) = match maybe_written {
            true => (Reason::OutcomeUnknown, "may or may not have taken effect"),
            false => (Reason::GroupUnavailable, "could not be served"),
        };
        let text = format!("the request to shard group {group} {text}: {why}");
        let error = ApiError::new(reason, text).with("group_id", group);
        if moved { error.with(MOVED, true) } else { error }
    }
}

/// Whether a later try may succeed. Such an error says nothing about an earlier try, which may have taken effect. An
/// invalid request was already invalid in the first try.
fn is_transient(error: &ApiError) -> bool {
    !matches!(
        error.reason.code(),
        Code::InvalidArgument | Code::FailedPrecondition | Code::NotFound
    )
}

/// Key in an error's metadata. The last try failed because slots have moved, but an earlier one may have taken effect.
const MOVED: &str = "slots_moved";

/// Whether a call failed because slots have moved, and must be repeated with a newer map.
pub(crate) fn slots_moved(error: &ApiError) -> bool {
    error.reason == Reason::SlotsMoved || error.metadata.iter().any(|(key, _)| *key == MOVED)
}

/// Converts the error of a try that followed one with an unknown outcome.
pub(crate) fn outcome_unknown(error: ApiError) -> ApiError {
    match is_transient(&error) {
        true => ApiError {
            reason: Reason::OutcomeUnknown,
            ..error
        },
        false => error,
    }
}

/// Sends `request` to the leader of `group` until it answers, refuses permanently, or reports that slots have moved, or
/// until `deadline` is near.
///
/// Tries with an unknown outcome are repeated: a write must have a request id.
pub(crate) async fn call_leader<R: NodeRequest>(
    cluster: &ClusterCache,
    group: GroupId,
    deadline: Deadline,
    request: R,
) -> Result<R::Response, ApiError> {
    let mut attempts = Attempts::default();
    let mut backoff = Backoff::in_cluster();
    loop {
        let map = cluster.map().await?;
        let replicas = map.replicas(group);
        if replicas.is_empty() {
            attempts.last = Some(group_removed(group).into());
            return Err(attempts.outcome(group, R::KIND));
        }
        let leader = cluster.leaders.borrow().of(group);
        let mut step = Step::Later;
        if let Some(node) = next_node(leader.node_id, replicas, &attempts.failed) {
            let answer = match client_of(cluster, &map, node, &leader) {
                // A silent leader delays a call by no more than an election.
                Ok(client) => tokio::select! {
                    biased;
                    answer = client.call(deadline, map.for_attempt(&request)) => answer,
                    error = other_leader_elected(cluster, group, node, leader.term) => Err(error.into()),
                },
                Err(error) => Err(error.into()),
            };
            match answer {
                Ok(answer) => return Ok(answer),
                Err(error) => step = attempts.failed(node, error, cluster, group),
            }
        }
        if step == Step::Later && cluster.wait_for_new_map(&mut backoff, deadline).await {
            attempts.begin_round(replicas);
        } else if step != Step::Now {
            return Err(attempts.outcome(group, R::KIND));
        }
    }
}

/// The client of `node`. A leader hint may know its address before the map does.
fn client_of(
    cluster: &ClusterCache,
    map: &ClusterMap,
    node: NodeId,
    leader: &Leader,
) -> Result<Arc<NodeClient>, ApiError> {
    let hinted = leader.address.as_deref().filter(|_| leader.node_id == Some(node));
    let unknown = || {
        ApiError::new(
            Reason::NodeUnreachable,
            format!("the address of node {node} is not known"),
        )
    };
    cluster.nodes.get(map.address(node).or(hinted).ok_or_else(unknown)?)
}

/// Waits until another node than `node` leads `group`, in a later term than `term`.
async fn other_leader_elected(cluster: &ClusterCache, group: GroupId, node: NodeId, term: u64) -> ApiError {
    let is_replaced = |leaders: &Leaders| {
        let now = leaders.of(group);
        now.term > term && now.node_id.is_some_and(|id| id != node)
    };
    // This cannot fail, because `cluster` has the sender.
    drop(cluster.leaders.subscribe().wait_for(is_replaced).await);
    ApiError::new(
        Reason::OutcomeUnknown,
        format!("node {node} did not answer before another leader was elected"),
    )
}

/// A read that is sent to all groups, each of which answers for its slots.
pub(crate) trait ScatterRequest: NodeRequest {
    /// A copy with the fields that `reader` knows for `group`.
    fn for_group(&self, reader: &GroupReader<'_>, group: &Group) -> Self;

    /// The answers of those `groups` for which one call of their `node` will do.
    fn together(
        &self,
        _reader: GroupReader<'_>,
        _map: &ClusterMap,
        _node: &NodeClient,
        _groups: &[&Group],
    ) -> impl Future<Output = BTreeMap<GroupId, Self::Response>> + Send {
        async { BTreeMap::new() }
    }
}

macro_rules! scatter_requests {
    ($($request:ty $({ $($more:tt)* })?),*) => {
        $(impl ScatterRequest for $request {
            #[allow(clippy::needless_update, reason = "one request has nothing else")]
            fn for_group(&self, reader: &GroupReader<'_>, group: &Group) -> Self {
                Self {
                    header: Some(reader.collection.header(group.group_id)),
                    slots: group.slots.clone(),
                    consistency: reader.freshness.consistency as i32,
                    min_applied_index: reader.freshness.min_applied_index(group.group_id),
                    client: reader.context.client.0,
                    ..self.clone()
                }
            }

            $($($more)*)?
        })*
    };
}

scatter_requests!(ListGroupRequest, CountGroupRequest, GetKeptCopiesRequest, SearchGroupRequest {
    async fn together(
        &self,
        reader: GroupReader<'_>,
        map: &ClusterMap,
        node: &NodeClient,
        groups: &[&Group],
    ) -> BTreeMap<GroupId, Self::Response> {
        together::search(reader, map, node, groups, self).await.unwrap_or_default()
    }
});

/// The answer of each group, or why there is none.
pub(crate) type Answers<T> = Vec<(GroupId, Result<T, ApiError>)>;

/// What the calls of one read have in common.
#[derive(Clone, Copy)]
pub(crate) struct GroupReader<'a> {
    pub(crate) context: &'a Context,
    pub(crate) collection: &'a Collection,
    pub(crate) freshness: &'a Freshness,
}

impl GroupReader<'_> {
    /// Sends `request` to one group: to its leader, or to any replica if that is fresh enough.
    pub(crate) async fn one<R: NodeRequest>(
        self,
        group: GroupId,
        budget: RetryBudget,
        request: R,
    ) -> Result<R::Response, ApiError> {
        let answer = match self.freshness.needs_leader() {
            true => call_leader(self.context.cluster(), group, budget.deadline, request).await?,
            false => call_replica(&self.context.coordinator, group, budget, request).await?,
        };
        self.context.reserve(&answer)?;
        Ok(answer)
    }

    /// Sends `request` to every group that has slots. The slots are those of one map, even if a retry uses a newer one, so
    /// that every image is in one answer only.
    pub(crate) async fn all<R: ScatterRequest>(
        self,
        request: &R,
        allow_partial: bool,
    ) -> Result<Answers<R::Response>, ApiError> {
        let deadline = self.context.deadline;
        let send = |map: Arc<ClusterMap>| async move {
            let asked: Vec<_> = map.groups.values().filter(|group| !group.slots.is_empty()).collect();
            let budgets = match allow_partial {
                true => RetryBudget::shared(deadline, asked.len()),
                false => asked.iter().map(|_| RetryBudget::independent(deadline)).collect(),
            };
            let map = &map;
            let nodes = together::by_node(self, map, asked.into_iter().zip(budgets));
            let calls = nodes
                .into_iter()
                .map(|(node, groups)| self.of_node(map, node, groups, request));
            // If slots have moved, all groups are asked again, so that nobody waits for the others.
            let mut answers = Vec::from_iter(try_join_all(calls).await?.into_iter().flatten());
            answers.sort_by_key(|(group, _)| *group);
            Ok(answers)
        };
        moves::repeat_if_moved(self.context, self.freshness.min_epoch(), send).await
    }

    /// Sends `request` to every group like [`GroupReader::all`], and returns all responses.
    ///
    /// # Errors
    /// Fails with the error of the first group that fails.
    pub(crate) async fn all_or_fail<R: ScatterRequest>(self, request: &R) -> Result<Vec<R::Response>, ApiError> {
        let results = self.all(request, false).await?;
        results.into_iter().map(|(_, result)| result).collect()
    }

    /// Asks `node` for all its `groups` together, and then each of those that it has left out.
    async fn of_node<R: ScatterRequest>(
        self,
        map: &ClusterMap,
        node: Option<Arc<NodeClient>>,
        groups: Vec<(&Group, RetryBudget)>,
        request: &R,
    ) -> Result<Answers<R::Response>, ApiError> {
        let mut known = match node.filter(|_| groups.len() > 1) {
            Some(node) => {
                request
                    .together(
                        self,
                        map,
                        &node,
                        &Vec::from_iter(groups.iter().map(|(group, _)| *group)),
                    )
                    .await
            }
            None => BTreeMap::new(),
        };
        let mut answers = Vec::new();
        let mut calls = Vec::new();
        for (group, budget) in groups {
            if let Some(answer) = known.remove(&group.group_id) {
                answers.push((group.group_id, Ok(answer)));
                continue;
            }
            calls.push(async move {
                let answer = self.one(group.group_id, budget, request.for_group(&self, group));
                match self
                    .context
                    .deadline
                    .run("the request to a shard group", answer)
                    .await
                    .flatten()
                {
                    Err(moved) if moved.reason == Reason::SlotsMoved => Err(moved),
                    answer => Ok((group.group_id, answer)),
                }
            });
        }
        answers.extend(try_join_all(calls).await?);
        Ok(answers)
    }
}

#[cfg(test)]
mod tests;
