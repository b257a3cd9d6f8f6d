//! Decides from the nodes' reports which nodes survive, and how each group regains a quorum. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use omma_cluster::generation::{append_generation, descends_from, generation_of};
use omma_common::ids::{GroupId, METADATA_GROUP, NodeId};
use omma_metadata::read_replicas;
use omma_metadata::recovery::INDEX_GAP;
use omma_proto::v1::{GroupRecovery, NodeState, RecoveryAction, RecoveryState};
use omma_proto_internal::v1::{
    ForceQuorumRequest, Group, InspectNodeResponse, InspectedReplica, Metadata, Node, NodeSet, RaftLogId,
    RaftMembership, RaftNode,
};

use crate::cluster::fence::are_on_same_branch;

/// What survives of a cluster.
pub(super) struct Survey {
    /// The newest surviving copy of the metadata.
    pub(super) metadata: Metadata,
    /// The highest generation of any survivor. A generation is a fencing token that each recovery increases.
    pub(super) generation: u64,
    pub(super) survivors: BTreeMap<NodeId, Node>,
    /// The surviving replicas of each group, by node.
    replicas: BTreeMap<GroupId, BTreeMap<NodeId, InspectedReplica>>,
}

/// Returns the key by which Raft compares how up to date two logs are.
fn log_order(log_id: Option<RaftLogId>) -> Option<[u64; 3]> {
    log_id.map(|id| [id.term, id.node_id, id.index])
}

fn last_index(replica: &InspectedReplica) -> u64 {
    replica.last_log_id.map_or(0, |id| id.index)
}

/// Returns the sets of voters in a replica's membership. During joint consensus there are two, and the new one is last.
fn voter_sets(replica: &InspectedReplica) -> &[NodeSet] {
    replica
        .membership
        .as_ref()
        .map_or(&[], |membership| &membership.configs)
}

fn latest_voters(replica: &InspectedReplica) -> &[NodeId] {
    voter_sets(replica).last().map_or(&[], |voters| &voters.node_ids)
}

fn cluster_id_of(report: &InspectNodeResponse) -> &str {
    report.metadata.as_ref().map_or("", |metadata| &metadata.cluster_id)
}

fn is_read_replica(report: &InspectNodeResponse) -> bool {
    let node_id = report.node.as_ref().map_or(0, |node| node.node_id);
    let metadata = report.metadata.as_ref();
    metadata.is_some_and(|metadata| read_replicas::is_listed(metadata, node_id))
}

fn entered_generation(report: &InspectNodeResponse) -> u64 {
    report.fence.as_ref().map_or(0, |fence| fence.generation)
}

impl Survey {
    /// Evaluates the reports of all reachable nodes. Ignores read replicas, the nodes of other clusters, nodes that
    /// have not joined yet, and nodes that an earlier recovery has fenced off, even if they were recovered separately.
    pub(super) fn new(cluster_id: &str, mut reports: Vec<InspectNodeResponse>) -> Self {
        reports.retain(|report| are_on_same_branch(cluster_id_of(report), cluster_id) && !is_read_replica(report));
        // A fence records a recovery's generation and survivors. Prefer nodes whose cluster ID is up to date: a node
        // that was declared lost may have a higher generation, from a separate recovery that did not finish.
        let latest_fence = reports
            .iter()
            .max_by_key(|report| {
                let has_current_id = descends_from(cluster_id_of(report), cluster_id);
                (has_current_id, entered_generation(report))
            })
            .and_then(|report| report.fence.clone())
            .unwrap_or_default();
        reports.retain(|report| {
            let node_id = report.node.as_ref().map_or(0, |node| node.node_id);
            entered_generation(report) == latest_fence.generation || latest_fence.survivor_ids.contains(&node_id)
        });

        let copies = reports.iter().filter_map(|report| report.metadata.as_ref());
        let mut survey = Self {
            metadata: copies.max_by_key(|copy| copy.version).cloned().unwrap_or_default(),
            generation: reports.iter().map(entered_generation).max().unwrap_or_default(),
            survivors: BTreeMap::new(),
            replicas: BTreeMap::new(),
        };
        for report in reports {
            let node = report.node.unwrap_or_default();
            let entry = survey.metadata.nodes.iter().find(|entry| entry.node_id == node.node_id);
            if entry.is_none_or(|entry| entry.state() == NodeState::Replaced) {
                continue;
            }
            for replica in report.replicas {
                survey
                    .replicas
                    .entry(replica.group_id)
                    .or_default()
                    .insert(node.node_id, replica);
            }
            survey.survivors.insert(node.node_id, node);
        }
        survey
    }

    /// Returns whether the survivors have taken part in the recoveries that produced `cluster_id`. Each completed
    /// recovery appends its generation to the ID, as in `UUID.5.9`.
    pub(super) fn belongs_to(&self, cluster_id: &str) -> bool {
        descends_from(&self.metadata.cluster_id, cluster_id) || self.generation == generation_of(cluster_id)
    }

    /// Returns the cluster ID that the next recovery must extend, given the ID that the coordinator knows.
    ///
    /// A recovery that the survivors entered may have completed on a node that is now lost. The result lists it in any
    /// case, because the next recovery would otherwise start a branch, and fail to fence off that node.
    pub(super) fn latest_cluster_id(&self, coordinator_id: &str) -> String {
        let mut cluster_id = self.metadata.cluster_id.as_str();
        if descends_from(coordinator_id, cluster_id) {
            cluster_id = coordinator_id;
        }

        if self.generation > generation_of(cluster_id) {
            append_generation(cluster_id, self.generation)
        } else {
            cluster_id.to_owned()
        }
    }

    /// Returns the IDs of all groups, beginning with the metadata group.
    pub(super) fn group_ids(&self) -> impl Iterator<Item = GroupId> {
        std::iter::once(METADATA_GROUP).chain(self.metadata.groups.iter().map(|group| group.group_id))
    }

    fn replicas_of(&self, group: GroupId) -> impl Iterator<Item = (NodeId, &InspectedReplica)> {
        let replicas = self.replicas.get(&group).into_iter().flatten();
        replicas.map(|(node_id, replica)| (*node_id, replica))
    }

    /// Returns the replica with the most up-to-date log, which may be a learner.
    fn best_replica(&self, group: GroupId) -> Option<(NodeId, &InspectedReplica)> {
        self.replicas_of(group)
            .filter(|(_, replica)| replica.last_log_id.is_some())
            .max_by_key(|(_, replica)| (log_order(replica.last_log_id), replica.applied_index))
    }

    pub(super) fn leader(&self, group: GroupId) -> Option<(&Node, &InspectedReplica)> {
        let leaders = self.replicas_of(group).filter(|(_, replica)| replica.is_leader);
        let (node_id, replica) = leaders.max_by_key(|(_, replica)| replica.term)?;
        Some((self.survivors.get(&node_id)?, replica))
    }

    /// Returns whether the survivors that could vote for `candidate` are a majority in each of its sets of voters.
    fn has_quorum(&self, candidate: &InspectedReplica) -> bool {
        let able_to_vote: BTreeSet<NodeId> = self
            .replicas_of(candidate.group_id)
            .filter(|(_, replica)| log_order(replica.erased_log_id) <= log_order(candidate.last_log_id))
            .map(|(node_id, _)| node_id)
            .collect();
        voter_sets(candidate).iter().all(|voters| {
            let vote_count = voters.node_ids.iter().filter(|id| able_to_vote.contains(id)).count();
            vote_count * 2 > voters.node_ids.len()
        })
    }

    /// Returns the members of the cluster, or of any of its groups, that do not survive. Omits read replicas.
    pub(super) fn lost_nodes(&self) -> Vec<Node> {
        let mut nodes: BTreeMap<NodeId, Node> = BTreeMap::new();
        for (_, replica) in self.group_ids().filter_map(|group| self.best_replica(group)) {
            for member in replica.membership.iter().flat_map(|membership| &membership.nodes) {
                let node = Node {
                    node_id: member.node_id,
                    address: member.address.clone(),
                    ..Node::default()
                };
                nodes.insert(node.node_id, node);
            }
        }
        nodes.extend(self.metadata.nodes.iter().map(|node| (node.node_id, node.clone())));
        nodes.retain(|id, _| !self.survivors.contains_key(id) && !read_replicas::is_listed(&self.metadata, *id));
        nodes.into_values().collect()
    }

    pub(super) fn state(&self) -> RecoveryState {
        if self.generation > generation_of(&self.metadata.cluster_id) {
            RecoveryState::Interrupted
        } else if self.plan().iter().all(|plan| plan.action() == RecoveryAction::Keep) {
            RecoveryState::NotNeeded
        } else {
            RecoveryState::Needed
        }
    }

    /// Returns the action for each group, beginning with the metadata group.
    pub(super) fn plan(&self) -> Vec<GroupRecovery> {
        self.group_ids().map(|group| self.plan_group(group)).collect()
    }

    fn plan_group(&self, group_id: GroupId) -> GroupRecovery {
        let Some((node_id, replica)) = self.best_replica(group_id) else {
            let entry = self.metadata.groups.iter().find(|group| group.group_id == group_id);
            // Spread recreated groups over the survivors.
            let host = self
                .survivors
                .keys()
                .nth(group_id as usize % self.survivors.len().max(1));
            return GroupRecovery {
                group_id,
                action: RecoveryAction::Recreate.into(),
                voter_count: entry.map_or(0, |group| group.replicas.len() as u32),
                node_id: host.copied().unwrap_or_default(),
                ..GroupRecovery::default()
            };
        };

        let action = if self.has_quorum(replica) {
            RecoveryAction::Keep
        } else {
            RecoveryAction::ForceQuorum
        };
        let voters = latest_voters(replica);
        GroupRecovery {
            group_id,
            action: action.into(),
            voter_count: voters.len() as u32,
            surviving_voter_count: self.replicas_of(group_id).filter(|(id, _)| voters.contains(id)).count() as u32,
            node_id,
            image_count: replica.image_count,
            unapplied_entry_count: last_index(replica).saturating_sub(replica.applied_index),
        }
    }

    /// Returns the request that gives a group a new quorum: the chosen replica, and the other surviving voters. In the
    /// metadata group, all remaining survivors become learners.
    pub(super) fn force_request(&self, plan: &GroupRecovery, generation: u64) -> ForceQuorumRequest {
        let group_id = plan.group_id;
        let former_voters = self
            .best_replica(group_id)
            .map_or(&[][..], |(_, best)| latest_voters(best));
        let mut voters = BTreeSet::from([plan.node_id]);
        let mut term = 0;
        // Each recovery also raises the cluster map's epoch by `INDEX_GAP`. Starting at the epoch therefore puts even a
        // recreated group, which has no log, above the log indexes that earlier recoveries gave it.
        let mut index = self.metadata.epoch;
        for (node_id, replica) in self.replicas_of(group_id) {
            term = term.max(replica.term);
            index = index.max(last_index(replica));
            if former_voters.contains(&node_id) {
                voters.insert(node_id);
            }
        }

        let nodes = self
            .survivors
            .values()
            .filter(|node| group_id == METADATA_GROUP || voters.contains(&node.node_id))
            .map(|node| RaftNode {
                node_id: node.node_id,
                address: node.address.clone(),
            })
            .collect();
        let node_ids = voters.into_iter().collect();
        ForceQuorumRequest {
            generation,
            group_id,
            log_id: Some(RaftLogId {
                term: term + 1,
                node_id: plan.node_id,
                index: index + INDEX_GAP,
            }),
            membership: Some(RaftMembership {
                configs: vec![NodeSet { node_ids }],
                nodes,
            }),
        }
    }

    /// Returns the cluster map's groups with their actual voters. Lost nodes fill each list up to the replication
    /// factor, so that the placement planner replaces them as soon as there are enough nodes.
    pub(super) fn placement(&self, lost_nodes: &[Node]) -> Vec<Group> {
        let mut groups = self.metadata.groups.clone();
        for group in &mut groups {
            let Some((_, replica)) = self.best_replica(group.group_id) else {
                continue;
            };
            let mut replicas = latest_voters(replica).to_vec();
            let mut placeholders: Vec<NodeId> = lost_nodes.iter().map(|node| node.node_id).collect();
            placeholders.retain(|id| !replicas.contains(id));
            placeholders.sort_by_key(|id| !group.replicas.contains(id));
            placeholders.truncate(group.replicas.len().saturating_sub(replicas.len()));
            replicas.extend(placeholders);

            // The first replica is the preferred leader. `false` sorts first.
            replicas.sort_by_key(|id| (!self.survivors.contains_key(id), group.replicas.first() != Some(id)));
            group.replicas = replicas;
            group.r#move = None;
            // An empty replica only initializes a group whose `finished_moves` is 0, so this prevents a second
            // initialization.
            group.finished_moves = group.finished_moves.saturating_add(1);
        }
        groups
    }
}

#[cfg(test)]
mod tests;
