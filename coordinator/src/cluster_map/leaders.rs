//! The known leader of each group (pure).

use std::collections::BTreeMap;

use omma_common::ids::{GroupId, NodeId};

use crate::error::LeaderAddress;

/// The leader of a group, as far as it is known.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Leader {
    /// `None`: the leader of this term is unknown or could not be reached.
    pub(crate) node_id: Option<NodeId>,
    /// `host:port` if the hint had it; otherwise the cluster map has it.
    pub(crate) address: Option<String>,
    /// Raft term.
    pub(crate) term: u64,
}

/// The newest leader of each group.
#[derive(Debug, Clone, Default)]
pub(crate) struct Leaders(BTreeMap<GroupId, Leader>);

impl Leaders {
    pub(crate) fn of(&self, group: GroupId) -> Leader {
        self.0.get(&group).cloned().unwrap_or_default()
    }

    /// A node reports that `node_id` leads `group` in `term`. Accepted if the term is newer, or if this term's leader
    /// is unknown. Returns whether it was accepted.
    pub(crate) fn observe_term(&mut self, group: GroupId, node_id: NodeId, term: u64) -> bool {
        let known = self.0.entry(group).or_default();
        let news = node_id != 0 && (term > known.term || (term == known.term && known.node_id.is_none()));
        if news {
            *known = Leader {
                node_id: Some(node_id),
                address: None,
                term,
            };
        }
        news
    }

    /// A replica that does not lead named another one. It gave no term, so any later report may correct this.
    pub(crate) fn set_leader_hint(&mut self, group: GroupId, to: &LeaderAddress) {
        let known = self.0.entry(group).or_default();
        (known.node_id, known.address) = (Some(to.node_id), to.address.clone());
    }

    /// `node_id` could not be reached or does not lead. Forgets it if it was the known leader.
    pub(crate) fn invalidate_leader(&mut self, group: GroupId, node_id: NodeId) {
        let known = self.0.entry(group).or_default();
        if known.node_id == Some(node_id) {
            *known = Leader {
                term: known.term,
                ..Leader::default()
            };
        }
    }
}

/// The next node to call: the known leader unless it has just failed, otherwise the next replica.
pub(crate) fn next_node(leader: Option<NodeId>, replicas: &[NodeId], failed: &[NodeId]) -> Option<NodeId> {
    leader
        .filter(|l| !failed.contains(l))
        .or_else(|| replicas.iter().copied().find(|replica| !failed.contains(replica)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(leaders: &Leaders) -> Option<NodeId> {
        leaders.of(1).node_id
    }

    #[test]
    fn the_highest_term_wins() {
        let mut leaders = Leaders::default();
        assert!(leaders.observe_term(1, 10, 5));
        assert!(!leaders.observe_term(1, 11, 4));
        assert!(!leaders.observe_term(1, 11, 5));
        assert!(!leaders.observe_term(1, 0, 9));
        assert_eq!(node(&leaders), Some(10));
        assert!(leaders.observe_term(1, 11, 6));
        assert_eq!(node(&leaders), Some(11));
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
        assert_eq!(leaders.of(1).address.as_deref(), Some("c:1"));
        assert!(!leaders.observe_term(1, 10, 5));
        assert_eq!(node(&leaders), Some(12));
        assert!(leaders.observe_term(1, 10, 6));
        assert_eq!(node(&leaders), Some(10));
    }

    #[test]
    fn an_invalidated_leader_is_forgotten() {
        let mut leaders = Leaders::default();
        leaders.observe_term(1, 10, 5);
        leaders.invalidate_leader(1, 11);
        assert_eq!(node(&leaders), Some(10));
        leaders.invalidate_leader(1, 10);
        assert_eq!(node(&leaders), None);
        assert!(!leaders.observe_term(1, 10, 4));
        assert!(leaders.observe_term(1, 10, 5));
    }

    #[test]
    fn replicas_are_asked_in_turn_when_the_leader_fails() {
        let replicas = [1, 2, 3];
        assert_eq!(next_node(Some(2), &replicas, &[]), Some(2));
        assert_eq!(next_node(Some(2), &replicas, &[2]), Some(1));
        assert_eq!(next_node(None, &replicas, &[1, 2]), Some(3));
        assert_eq!(next_node(Some(2), &replicas, &[1, 2, 3]), None);
        // A leader that is not in the map yet.
        assert_eq!(next_node(Some(9), &replicas, &[]), Some(9));
    }
}
