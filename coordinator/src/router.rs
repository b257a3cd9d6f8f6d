//! Calls to a shard group: writes go to its leader, reads also to any replica that is fresh enough.
//!
//! Calls to a leader follow a leader hint once, then refresh the map and back off, until the deadline.

use std::sync::Arc;

use futures::future::try_join_all;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, NodeId};
use omma_common::retry::Backoff;
use omma_proto::internal::v1::Group;
use prost::Message;
use tonic::Code;

use crate::cluster_map::leaders::{Leader, Leaders, next_node};
use crate::cluster_map::{ClusterCache, ClusterMap};
use crate::context::Context;
use crate::error::{CallError, RetryAction, group_removed};
use crate::node_client::NodeClient;
use crate::scatter::freshness::Freshness;
use crate::scatter::hedge::HedgeDelay;
use crate::scatter::merge::Answers;
use crate::scatter::replica::call_replica;
use crate::scatter::retry_budget::RetryBudget;

/// Whether a call changes anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// A read, which can be repeated freely.
    Read,
    /// A write. It carries a request id, so that it can be repeated. If it ends without an answer, the error says that
    /// its outcome is unknown.
    Write,
}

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
                cluster.leaders.send_modify(|leaders| leaders.set_leader_hint(group, leader));
                Step::Now
            }
            RetryAction::Leader(_) | RetryAction::OtherReplica | RetryAction::Unknown => {
                cluster.leaders.send_modify(|leaders| leaders.invalidate_leader(group, node));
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
        let last = self.last.map(|last| (matches!(last.next, RetryAction::Moved | RetryAction::Stop), last.error));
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
    !matches!(error.reason.code(), Code::InvalidArgument | Code::FailedPrecondition | Code::NotFound)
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
        true => ApiError { reason: Reason::OutcomeUnknown, ..error },
        false => error,
    }
}

/// What the calls of one read have in common.
pub(crate) struct GroupReader<'a> {
    pub(crate) context: &'a Context,
    pub(crate) freshness: &'a Freshness,
    /// When a second replica is asked.
    pub(crate) hedge: &'a HedgeDelay,
}

impl<'a> GroupReader<'a> {
    /// For reads that take as long as searches.
    pub(crate) fn new(context: &'a Context, freshness: &'a Freshness) -> Self {
        Self { context, freshness, hedge: &context.coordinator.search_hedge }
    }

    /// Calls one group with `call(node, map)`: its leader, or any replica if that is fresh enough.
    pub(crate) async fn one<T, F, Fut>(&self, group: GroupId, budget: RetryBudget, call: F) -> Result<T, ApiError>
    where
        T: Message,
        F: Fn(Arc<NodeClient>, &ClusterMap) -> Fut,
        Fut: Future<Output = Result<T, CallError>>,
    {
        let cluster = self.context.cluster();
        let answer = match self.freshness.needs_leader() {
            true => call_leader(cluster, group, CallKind::Read, budget.deadline, call).await?,
            false => call_replica(cluster, group, budget, self.hedge, call).await?,
        };
        self.context.reserve(&answer)?;
        Ok(answer)
    }

    /// Asks every group that has slots with `call(node, map, group)`. `group` is of one map, even if a retry uses a newer
    /// one: each call must ask for its slots, so that every image is in one answer only.
    pub(crate) async fn all<T, F, Fut>(self, allow_partial: bool, call: F) -> Result<Answers<T>, ApiError>
    where
        T: Message,
        F: Fn(Arc<NodeClient>, &ClusterMap, &Group) -> Fut,
        Fut: Future<Output = Result<T, CallError>>,
    {
        let (reader, cluster, deadline, call) = (&self, self.context.cluster(), self.context.deadline, &call);
        let mut backoff = Backoff::in_cluster();
        loop {
            let map = cluster.map_since(self.freshness.min_epoch(), deadline).await?;
            let asked: Vec<_> = map.groups.values().filter(|group| !group.slots.is_empty()).collect();
            let budgets = match allow_partial {
                true => RetryBudget::shared(deadline, asked.len()),
                false => asked.iter().map(|_| RetryBudget::independent(deadline)).collect(),
            };
            let calls = asked.into_iter().zip(budgets).map(|(group, budget)| async move {
                let answer = reader.one(group.group_id, budget, |node, map| call(node, map, group));
                match deadline.run("the request to a shard group", answer).await.flatten() {
                    Err(moved) if moved.reason == Reason::SlotsMoved => Err(moved),
                    answer => Ok((group.group_id, answer)),
                }
            });
            // If slots have moved, all groups are asked again, so that nobody waits for the others.
            let answers = try_join_all(calls).await;
            if answers.is_ok() || !cluster.wait_for_new_map(&mut backoff, deadline).await {
                return answers;
            }
        }
    }
}

/// Calls the leader of `group` with `call(node, map)` until it answers, refuses permanently, or reports that slots have
/// moved, or until `deadline` is near.
///
/// Tries with an unknown outcome are repeated: a write must have a request id, the same for each try.
pub(crate) async fn call_leader<T, F, Fut>(
    cluster: &ClusterCache,
    group: GroupId,
    kind: CallKind,
    deadline: Deadline,
    call: F,
) -> Result<T, ApiError>
where
    F: Fn(Arc<NodeClient>, &ClusterMap) -> Fut,
    Fut: Future<Output = Result<T, CallError>>,
{
    let (mut attempts, mut backoff) = (Attempts::default(), Backoff::in_cluster());
    loop {
        let map = cluster.map().await?;
        let replicas = map.replicas(group);
        if replicas.is_empty() {
            attempts.last = Some(group_removed(group).into());
            return Err(attempts.outcome(group, kind));
        }
        let leader = cluster.leaders.borrow().of(group);
        let step = match next_node(leader.node_id, replicas, &attempts.failed) {
            None => Step::Later,
            Some(node) => match attempt(cluster, &map, group, node, leader, &call).await {
                Ok(answer) => return Ok(answer),
                Err(error) => attempts.failed(node, error, cluster, group),
            },
        };
        if step == Step::Later && cluster.wait_for_new_map(&mut backoff, deadline).await {
            attempts.begin_round(replicas);
        } else if step != Step::Now {
            return Err(attempts.outcome(group, kind));
        }
    }
}

/// One try at `node`. It ends when another node is elected in a later term than that of the known `leader`, so that a
/// silent leader delays a call by no more than an election.
async fn attempt<T, F, Fut>(
    cluster: &ClusterCache,
    map: &ClusterMap,
    group: GroupId,
    node: NodeId,
    leader: Leader,
    call: &F,
) -> Result<T, CallError>
where
    F: Fn(Arc<NodeClient>, &ClusterMap) -> Fut,
    Fut: Future<Output = Result<T, CallError>>,
{
    let hinted = leader.address.as_deref().filter(|_| leader.node_id == Some(node));
    let Some(address) = map.address(node).or(hinted) else {
        let error = ApiError::new(Reason::NodeUnreachable, format!("the address of node {node} is not known"));
        return Err(error.into());
    };
    let client = cluster.nodes.get(address)?;
    let mut leaders = cluster.leaders.subscribe();
    let is_replaced = |leaders: &Leaders| {
        let now = leaders.of(group);
        now.term > leader.term && now.node_id.is_some_and(|id| id != node)
    };
    tokio::select! {
        biased;
        answer = call(client, map) => answer,
        Ok(_) = leaders.wait_for(is_replaced) => {
            let text = format!("node {node} did not answer before another leader was elected");
            Err(ApiError::new(Reason::OutcomeUnknown, text).into())
        }
    }
}

#[cfg(test)]
mod tests;
