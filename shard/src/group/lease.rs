//! The leader's lease: when a leader may answer a linearizable read without asking other replicas or its own Raft task.
//!
//! Replicas that accepted a message of the leader elect no other until the lease expires. So everything acknowledged until
//! then was applied here first. Old metrics do no harm, because the lease counts from when the message was sent. The leader
//! itself has made no such promise, so it may vote for another replica only once [`Lease::read_index`] returns `None`.
//! (Raft's dissertation, 6.4.1.)
//!
//! This file also tracks when messages were sent. The network knows which message an answer belongs to, whereas openraft
//! infers that from log ids.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use omma_common::ids::NodeId;
use openraft::RaftMetrics;
use parking_lot::Mutex;

use super::timings::RaftTimings;
use super::types::{Config, Instant};

/// The lease that one replica has while it leads.
#[derive(Debug)]
pub(super) struct Lease {
    /// How long the lease lasts, counted from a message that a majority accepted.
    pub(super) duration: Duration,
    /// The last term in which this replica began to hand over the leadership; 0: never.
    revoked_term: AtomicU64,
    /// Whether a change of members ever began here. From then on only the Raft task knows whether the replica is the only
    /// voter.
    members_changed: AtomicBool,
    /// Index of the last entry whose proposer may have its answer. The Raft task learns of this index later.
    answered: AtomicU64,
    heard: Mutex<QuorumContacts>,
}

/// When the leader sent the newest message that each other replica accepted.
#[derive(Debug, Default)]
struct QuorumContacts {
    term: u64,
    sent: BTreeMap<NodeId, Instant>,
}

impl Lease {
    /// The lease is shorter than the followers' promise, because their clocks may run faster.
    pub(super) fn new(timings: &RaftTimings) -> Self {
        Self {
            duration: timings.election_max.saturating_sub(2 * timings.heartbeat),
            revoked_term: AtomicU64::new(0),
            members_changed: AtomicBool::new(false),
            answered: AtomicU64::new(0),
            heard: Mutex::default(),
        }
    }

    /// Ends the lease of `term`. Call this before asking another replica to take over: it is elected although the lease
    /// lasts.
    pub(super) fn revoke(&self, term: u64) {
        self.revoked_term.fetch_max(term, Ordering::SeqCst);
    }

    /// Whether this replica is handing over the leadership of `term`, or has done so.
    pub(super) fn is_revoked(&self, term: u64) -> bool {
        self.revoked_term.load(Ordering::SeqCst) >= term
    }

    /// Call this before members change.
    pub(super) fn note_membership_change(&self) {
        self.members_changed.store(true, Ordering::SeqCst);
    }

    /// Call this once entries up to `index` are applied, before their proposers get answers.
    pub(super) fn record_answered(&self, index: u64) {
        self.answered.fetch_max(index, Ordering::SeqCst);
    }

    /// Notes that `node` accepted a message that this replica sent at `sent`, as the leader of `term`.
    pub(super) fn record_contact(&self, node: NodeId, term: u64, sent: Instant) {
        let mut heard = self.heard.lock();
        if term > heard.term {
            *heard = QuorumContacts {
                term,
                ..QuorumContacts::default()
            };
        }
        if term == heard.term {
            let newest = heard.sent.entry(node).or_insert(sent);
            *newest = sent.max(*newest);
        }
    }

    /// Whether a majority accepted a message that was sent at most `within` before `now`. During a change of members, both
    /// majorities must have.
    pub(super) fn has_quorum_contact(&self, metrics: &RaftMetrics<Config>, now: Instant, within: Duration) -> bool {
        let heard = self.heard.lock();
        let has_accepted = |node: &NodeId| {
            *node == metrics.id
                || heard.term == metrics.current_term && heard.sent.get(node).is_some_and(|sent| now <= *sent + within)
        };
        let sets = metrics.membership_config.membership().get_joint_config();
        sets.iter()
            .all(|voters| 2 * voters.iter().filter(|node| has_accepted(node)).count() > voters.len())
    }

    /// The applied index, if no other replica led at `now` and everything acknowledged by then is applied. `now` must be
    /// before `metrics` were read.
    pub(super) fn read_index(&self, metrics: &RaftMetrics<Config>, now: Instant) -> Option<u64> {
        let applied = metrics.last_applied.as_ref()?;
        // Once the first entry of its term is applied, all entries of earlier terms are.
        let leads = metrics.state.is_leader() && applied.leader_id.term == metrics.current_term;
        let leased = || {
            let raft_heard = metrics
                .last_quorum_acked
                .is_some_and(|at| now < at.into_inner() + self.duration);
            raft_heard && self.has_quorum_contact(metrics, now, self.duration)
        };
        let alone =
            || metrics.membership_config.voter_ids().eq([metrics.id]) && !self.members_changed.load(Ordering::SeqCst);
        let is_proved =
            leads && metrics.running_state.is_ok() && (leased() || alone()) && !self.is_revoked(metrics.current_term);
        is_proved.then(|| applied.index.max(self.answered.load(Ordering::SeqCst)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::{BasicNode, Instant as _, ServerState};

    use super::super::types::{Leader, LogId, Membership, StoredMembership};
    use super::*;

    /// Metrics of node 1, which leads `voters` in term 5 and has applied an entry of term `applied`.
    fn leading(voters: &[u64], applied: u64, heard: Option<Instant>) -> RaftMetrics<Config> {
        let nodes = voters
            .iter()
            .map(|id| (*id, BasicNode::new("")))
            .collect::<std::collections::BTreeMap<_, _>>();
        let members = Membership::new(vec![voters.iter().copied().collect()], nodes).unwrap();
        let mut metrics = RaftMetrics::new_initial(1);
        metrics.current_term = 5;
        metrics.state = ServerState::Leader;
        metrics.last_applied = Some(LogId {
            leader_id: Leader {
                term: applied,
                node_id: 1,
            },
            index: 40,
        });
        metrics.membership_config = Arc::new(StoredMembership::new(None, members));
        metrics.last_quorum_acked = heard.map(Into::into);
        metrics
    }

    #[test]
    fn a_lease_is_valid_until_it_expires() {
        let (lease, now) = (Lease::new(&RaftTimings::default()), Instant::now());
        let heard = leading(&[1, 2, 3], 5, Some(now));
        lease.record_contact(3, 4, now);
        assert_eq!(lease.read_index(&heard, now), None, "that was in an earlier term");
        lease.record_contact(3, 5, now);
        assert_eq!(lease.read_index(&heard, now), Some(40));
        assert_eq!(lease.read_index(&heard, now + lease.duration), None);
        lease.record_answered(41);
        assert_eq!(lease.read_index(&heard, now), Some(41), "its writer may ask for it");
        assert_eq!(lease.read_index(&leading(&[1, 2, 3], 5, None), now), None);
        assert_eq!(
            lease.read_index(&leading(&[1, 2, 3], 4, Some(now)), now),
            None,
            "entries of earlier terms may be missing"
        );
        let follows = RaftMetrics {
            state: ServerState::Follower,
            ..heard.clone()
        };
        assert_eq!(lease.read_index(&follows, now), None);
        lease.revoke(4);
        assert_eq!(lease.read_index(&heard, now), Some(41), "it was elected again since");
        lease.revoke(5);
        assert_eq!(lease.read_index(&heard, now), None);
    }

    /// Even if openraft counted a late answer as one to a message that no replica received.
    #[test]
    fn the_lease_counts_from_the_message_that_a_majority_accepted() {
        let (lease, sent) = (Lease::new(&RaftTimings::default()), Instant::now());
        let late = sent + lease.duration * 3 / 4;
        let heard = leading(&[1, 2, 3], 5, Some(late));
        lease.record_contact(2, 5, sent);
        assert_eq!(lease.read_index(&heard, late), Some(40));
        assert_eq!(lease.read_index(&heard, sent + lease.duration * 5 / 4), None);
        lease.record_contact(2, 5, late);
        lease.record_contact(2, 5, sent);
        assert_eq!(lease.read_index(&heard, sent + lease.duration * 5 / 4), Some(40));
    }

    #[test]
    fn a_change_of_members_needs_both_majorities() {
        let (lease, now) = (Lease::new(&RaftTimings::default()), Instant::now());
        let nodes = (1..=5)
            .map(|id| (id, BasicNode::new("")))
            .collect::<std::collections::BTreeMap<_, _>>();
        let sets = vec![[1, 2, 3].into(), [3, 4, 5].into()];
        let mut changing = leading(&[1], 5, Some(now));
        let members = Membership::new(sets, nodes).unwrap();
        changing.membership_config = Arc::new(StoredMembership::new(None, members));
        [2, 3].into_iter().for_each(|node| lease.record_contact(node, 5, now));
        assert_eq!(lease.read_index(&changing, now), None);
        lease.record_contact(4, 5, now);
        assert_eq!(lease.read_index(&changing, now), Some(40));
    }

    #[test]
    fn a_single_voter_needs_no_lease_until_members_change() {
        let (lease, now) = (Lease::new(&RaftTimings::default()), Instant::now());
        let alone = leading(&[1], 5, None);
        assert_eq!(lease.read_index(&alone, now), Some(40));
        assert_eq!(lease.read_index(&leading(&[2], 5, None), now), None);
        lease.note_membership_change();
        assert_eq!(lease.read_index(&alone, now), None);
    }
}
