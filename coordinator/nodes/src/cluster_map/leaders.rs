//! Tracks the last known leader of each Raft group. Leaders are learned by polling the nodes, and from leader hints: a
//! follower that rejects a request names the leader in its error.

use std::collections::BTreeMap;

use omma_common::ids::{GroupId, NodeId};

use crate::error::LeaderAddress;

/// The last known leader of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leader {
    /// `None` if the leader of this term is unknown or unreachable.
    pub node_id: Option<NodeId>,
    /// The `host:port` from a leader hint, for a node that may not be in the cluster map yet.
    pub address: Option<String>,
    /// Raft term.
    pub term: u64,
}

/// The last known leader of each group.
#[derive(Debug, Clone, Default)]
pub struct Leaders(BTreeMap<GroupId, Leader>);

impl Leaders {
    /// Returns what is known about the leader of `group`.
    pub fn get(&self, group: GroupId) -> Leader {
        self.0.get(&group).cloned().unwrap_or_default()
    }

    /// Records that `node_id` leads `group` in `term`, if the term is newer or its leader was unknown. Returns whether
    /// anything changed. A `node_id` of 0 means that the sender knows no leader, and is ignored.
    pub(crate) fn observe_term(&mut self, group: GroupId, node_id: NodeId, term: u64) -> bool {
        let leader = self.0.entry(group).or_default();
        let is_newer = node_id != 0 && (term > leader.term || (term == leader.term && leader.node_id.is_none()));
        if is_newer {
            *leader = Leader {
                node_id: Some(node_id),
                address: None,
                term,
            };
        }
        is_newer
    }

    /// Records the leader that a follower redirected to. A hint has no term, so the known term stays unchanged.
    pub(crate) fn set_leader_hint(&mut self, group: GroupId, hint: &LeaderAddress) {
        let leader = self.0.entry(group).or_default();
        leader.node_id = Some(hint.node_id);
        leader.address = hint.address.clone();
    }

    /// Forgets the leader of `group` if it is `node_id`, which turned out to be unreachable or a follower.
    pub(crate) fn invalidate_leader(&mut self, group: GroupId, node_id: NodeId) {
        let leader = self.0.entry(group).or_default();
        if leader.node_id == Some(node_id) {
            *leader = Leader {
                term: leader.term,
                ..Leader::default()
            };
        }
    }
}

/// Returns the next node to try: the leader, or otherwise the first replica that is not in `failed_nodes`.
pub(crate) fn next_node(leader: Option<NodeId>, replicas: &[NodeId], failed_nodes: &[NodeId]) -> Option<NodeId> {
    leader
        .filter(|leader| !failed_nodes.contains(leader))
        .or_else(|| replicas.iter().copied().find(|replica| !failed_nodes.contains(replica)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leader_id(leaders: &Leaders) -> Option<NodeId> {
        leaders.get(1).node_id
    }

    #[test]
    fn the_highest_term_wins() {
        let mut leaders = Leaders::default();
        assert!(leaders.observe_term(1, 10, 5));
        assert!(!leaders.observe_term(1, 11, 4));
        assert!(!leaders.observe_term(1, 11, 5));
        assert!(!leaders.observe_term(1, 0, 9));
        assert_eq!(leader_id(&leaders), Some(10));
        assert!(leaders.observe_term(1, 11, 6));
        assert_eq!(leader_id(&leaders), Some(11));
    }

    #[test]
    fn a_hint_replaces_the_leader_until_a_later_term() {
        let mut leaders = Leaders::default();
        leaders.observe_term(1, 10, 5);
        leaders.set_leader_hint(
            1,
            &LeaderAddress {
                node_id: 12,
                address: Some("c:1".into()),
            },
        );
        assert_eq!(leaders.get(1).address.as_deref(), Some("c:1"));
        assert!(!leaders.observe_term(1, 10, 5));
        assert_eq!(leader_id(&leaders), Some(12));
        assert!(leaders.observe_term(1, 10, 6));
        assert_eq!(leader_id(&leaders), Some(10));
    }

    #[test]
    fn an_invalidated_leader_is_forgotten() {
        let mut leaders = Leaders::default();
        leaders.observe_term(1, 10, 5);
        leaders.invalidate_leader(1, 11);
        assert_eq!(leader_id(&leaders), Some(10));
        leaders.invalidate_leader(1, 10);
        assert_eq!(leader_id(&leaders), None);
        assert!(!leaders.observe_term(1, 10, 4));
        assert!(leaders.observe_term(1, 10, 5));
    }

    #[test]
    fn replicas_are_tried_in_order_when_the_leader_fails() {
        let replicas = [1, 2, 3];
        assert_eq!(next_node(Some(2), &replicas, &[]), Some(2));
        assert_eq!(next_node(Some(2), &replicas, &[2]), Some(1));
        assert_eq!(next_node(None, &replicas, &[1, 2]), Some(3));
        assert_eq!(next_node(Some(2), &replicas, &[1, 2, 3]), None);
        // A leader that is not in the map yet.
        assert_eq!(next_node(Some(9), &replicas, &[]), Some(9));
    }
}
