//! The leader lease, which lets a leader serve linearizable reads without contacting other replicas or its own Raft
//! task.
//!
//! A follower that accepts a message from the leader promises not to vote for anyone else for one election timeout.
//! While a quorum is bound by that promise, no other leader can exist, so every acknowledged write has been applied on
//! this leader. The lease is counted from when the message was *sent*. It is checked against openraft's metrics, a copy
//! of the Raft state that may lag. Lagging metrics show an earlier send time, which only makes the lease appear
//! shorter. See section 6.4.1 of Ongaro, "Consensus: Bridging Theory and Practice".
//!
//! The leader itself makes no such promise, so it could help to elect a new leader. Before it votes for another
//! replica, it must therefore stop serving lease reads: [`Lease::read_index`] must return `None`.
//!
//! This module tracks the send times itself, in addition to openraft. The network layer knows exactly which request a
//! response belongs to, whereas openraft infers that from log IDs and can credit a response to a later request.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use omma_common::ids::NodeId;
use openraft::RaftMetrics;
use parking_lot::Mutex;

use super::timings::RaftTimings;
use super::types::{Instant, TypeConfig};

/// The lease state of one replica. It matters only while the replica is the leader.
#[derive(Debug)]
pub(super) struct Lease {
    /// How long the lease lasts, counted from the sending of a message that a quorum accepted.
    pub(super) duration: Duration,
    /// The highest term in which this replica has given up its lease, or 0 if it never has.
    revoked_term: AtomicU64,
    /// Whether this replica has ever started a membership change. From then on, the metrics may be too stale to prove
    /// that it is the only voter.
    membership_changed: AtomicBool,
    /// The highest log index that may have been acknowledged to a client. The applied index in the metrics can lag
    /// behind it.
    acknowledged_index: AtomicU64,
    /// The highest log index that this replica has begun to apply.
    applying_index: AtomicU64,
    /// The highest commit index that this replica has sent to another one, which may have applied it since.
    announced_index: AtomicU64,
    contacts: Mutex<FollowerContacts>,
}

/// The followers' latest acknowledgments in one term.
#[derive(Debug, Default)]
struct FollowerContacts {
    term: u64,
    /// For each follower, the time at which the leader sent the latest message that the follower accepted.
    sent_at: BTreeMap<NodeId, Instant>,
}

impl Lease {
    pub(super) fn new(timings: &RaftTimings) -> Self {
        // The lease is shorter than the followers' promise, because their clocks may run faster than the leader's.
        let clock_drift_margin = 2 * timings.heartbeat;
        Self {
            duration: timings.election_max.saturating_sub(clock_drift_margin),
            revoked_term: AtomicU64::new(0),
            membership_changed: AtomicBool::new(false),
            acknowledged_index: AtomicU64::new(0),
            applying_index: AtomicU64::new(0),
            announced_index: AtomicU64::new(0),
            contacts: Mutex::default(),
        }
    }

    /// Gives up the lease for the rest of `term`. Call this before a leadership transfer, because the new leader is
    /// elected without waiting for the lease to expire.
    pub(super) fn revoke(&self, term: u64) {
        self.revoked_term.fetch_max(term, Ordering::SeqCst);
    }

    /// Returns whether the lease of `term` has been given up.
    pub(super) fn is_revoked(&self, term: u64) -> bool {
        self.revoked_term.load(Ordering::SeqCst) >= term
    }

    /// Makes reads require a lease from now on, even if the metrics show this replica as the only voter. Call this
    /// before starting a membership change.
    pub(super) fn record_membership_change(&self) {
        self.membership_changed.store(true, Ordering::SeqCst);
    }

    /// Records that the entries up to `index` have been applied. Call this before acknowledging them to clients.
    pub(super) fn record_acknowledged(&self, index: u64) {
        self.acknowledged_index.fetch_max(index, Ordering::SeqCst);
    }

    /// Records that the entries up to `index` are about to become visible on this replica.
    pub(super) fn record_applying(&self, index: u64) {
        self.applying_index.fetch_max(index, Ordering::SeqCst);
    }

    /// Records that another replica is about to be told that the entries up to `index` are committed.
    pub(super) fn record_announced(&self, index: u64) {
        self.announced_index.fetch_max(index, Ordering::SeqCst);
    }

    /// Returns the highest log index that another replica may have applied because of this leader.
    pub(super) fn announced_index(&self) -> u64 {
        self.announced_index.load(Ordering::SeqCst)
    }

    /// Returns the highest log index that a read may have seen on this leader, or on another replica because of it.
    pub(super) fn visible_index(&self) -> u64 {
        self.announced_index().max(self.applying_index.load(Ordering::SeqCst))
    }

    /// Records that `node` accepted a message that this replica sent at `sent_at`, as the leader of `term`.
    pub(super) fn record_contact(&self, node: NodeId, term: u64, sent_at: Instant) {
        let mut contacts = self.contacts.lock();
        if term > contacts.term {
            *contacts = FollowerContacts {
                term,
                ..FollowerContacts::default()
            };
        }

        if term == contacts.term {
            let latest_sent_at = contacts.sent_at.entry(node).or_insert(sent_at);
            *latest_sent_at = sent_at.max(*latest_sent_at);
        }
    }

    /// Returns whether a quorum has accepted messages that were sent at most `max_age` before `now`. During joint
    /// consensus, this requires a majority of both configurations.
    pub(super) fn has_quorum_contact(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        now: Instant,
        max_age: Duration,
    ) -> bool {
        let contacts = self.contacts.lock();
        let is_in_contact = |node: &NodeId| {
            if *node == metrics.id {
                return true;
            }
            let sent_at = contacts.sent_at.get(node);
            contacts.term == metrics.current_term && sent_at.is_some_and(|sent_at| now <= *sent_at + max_age)
        };

        let configurations = metrics.membership_config.membership().get_joint_config();
        configurations.iter().all(|voters| {
            let contacted_voter_count = voters.iter().filter(|node| is_in_contact(node)).count();
            2 * contacted_voter_count > voters.len()
        })
    }

    /// Returns the read index, an applied index that covers every write acknowledged before `now`. Returns `None`
    /// unless the lease proves that this replica was the only leader at `now`.
    ///
    /// The caller must take `now` before it reads `metrics`.
    pub(super) fn read_index(&self, metrics: &RaftMetrics<TypeConfig>, now: Instant) -> Option<u64> {
        let last_applied = metrics.last_applied.as_ref()?;
        if !metrics.state.is_leader() || metrics.running_state.is_err() {
            return None;
        }
        // A new leader must first apply an entry of its own term. Only then is it sure to have applied all entries of
        // earlier terms.
        if last_applied.leader_id.term != metrics.current_term {
            return None;
        }
        if !self.is_unexpired(metrics, now) && !self.is_only_voter(metrics) {
            return None;
        }
        if self.is_revoked(metrics.current_term) {
            return None;
        }

        Some(last_applied.index.max(self.acknowledged_index.load(Ordering::SeqCst)))
    }

    /// Returns whether the lease is still running at `now`, according to both openraft and this module's own records.
    fn is_unexpired(&self, metrics: &RaftMetrics<TypeConfig>, now: Instant) -> bool {
        let raft_has_quorum = metrics
            .last_quorum_acked
            .is_some_and(|acked_at| now < acked_at.into_inner() + self.duration);
        raft_has_quorum && self.has_quorum_contact(metrics, now, self.duration)
    }

    /// Returns whether this replica is certainly the only voter, in which case it needs no lease.
    fn is_only_voter(&self, metrics: &RaftMetrics<TypeConfig>) -> bool {
        metrics.membership_config.voter_ids().eq([metrics.id]) && !self.membership_changed.load(Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::{BasicNode, Instant as _, ServerState};

    use super::super::types::{LeaderId, LogId, Membership, StoredMembership};
    use super::*;

    /// Returns the metrics of node 1 as the leader of `voters` in term 5. Its last applied entry has index 40 and the
    /// term `applied_term`.
    fn leader_metrics(voters: &[u64], applied_term: u64, quorum_acked_at: Option<Instant>) -> RaftMetrics<TypeConfig> {
        let nodes: BTreeMap<NodeId, BasicNode> = voters.iter().map(|id| (*id, BasicNode::new(""))).collect();
        let membership = Membership::new(vec![voters.iter().copied().collect()], nodes).unwrap();

        let mut metrics = RaftMetrics::new_initial(1);
        metrics.current_term = 5;
        metrics.state = ServerState::Leader;
        metrics.last_applied = Some(LogId {
            leader_id: LeaderId {
                term: applied_term,
                node_id: 1,
            },
            index: 40,
        });
        metrics.membership_config = Arc::new(StoredMembership::new(None, membership));
        metrics.last_quorum_acked = quorum_acked_at.map(Into::into);
        metrics
    }

    #[test]
    fn lease_is_valid_until_it_expires_or_is_revoked() {
        let lease = Lease::new(&RaftTimings::default());
        let now = Instant::now();
        let metrics = leader_metrics(&[1, 2, 3], 5, Some(now));

        lease.record_contact(3, 4, now);
        assert_eq!(lease.read_index(&metrics, now), None, "contact in an earlier term");

        lease.record_contact(3, 5, now);
        assert_eq!(lease.read_index(&metrics, now), Some(40));
        assert_eq!(lease.read_index(&metrics, now + lease.duration), None);

        // The read index covers an acknowledged write even before the metrics do.
        lease.record_acknowledged(41);
        assert_eq!(lease.read_index(&metrics, now), Some(41));

        let without_quorum = leader_metrics(&[1, 2, 3], 5, None);
        assert_eq!(lease.read_index(&without_quorum, now), None);

        let nothing_applied_in_this_term = leader_metrics(&[1, 2, 3], 4, Some(now));
        assert_eq!(lease.read_index(&nothing_applied_in_this_term, now), None);

        let follower = RaftMetrics {
            state: ServerState::Follower,
            ..metrics.clone()
        };
        assert_eq!(lease.read_index(&follower, now), None);

        lease.revoke(4);
        assert_eq!(lease.read_index(&metrics, now), Some(41), "revoked in an earlier term");
        lease.revoke(5);
        assert_eq!(lease.read_index(&metrics, now), None);
    }

    /// openraft may credit a delayed response to a later message that no follower received. That must not extend the
    /// lease.
    #[test]
    fn lease_starts_when_the_accepted_message_was_sent() {
        let lease = Lease::new(&RaftTimings::default());
        let first_sent_at = Instant::now();
        let second_sent_at = first_sent_at + lease.duration * 3 / 4;
        let after_first_lease = first_sent_at + lease.duration * 5 / 4;
        let metrics = leader_metrics(&[1, 2, 3], 5, Some(second_sent_at));

        lease.record_contact(2, 5, first_sent_at);
        assert_eq!(lease.read_index(&metrics, second_sent_at), Some(40));
        assert_eq!(lease.read_index(&metrics, after_first_lease), None);

        // Responses that arrive out of order do not shorten the lease.
        lease.record_contact(2, 5, second_sent_at);
        lease.record_contact(2, 5, first_sent_at);
        assert_eq!(lease.read_index(&metrics, after_first_lease), Some(40));
    }

    #[test]
    fn joint_consensus_requires_a_majority_of_both_configurations() {
        let lease = Lease::new(&RaftTimings::default());
        let now = Instant::now();
        let nodes: BTreeMap<NodeId, BasicNode> = (1..=5).map(|id| (id, BasicNode::new(""))).collect();
        let configurations = vec![[1, 2, 3].into(), [3, 4, 5].into()];
        let membership = Membership::new(configurations, nodes).unwrap();
        let mut metrics = leader_metrics(&[1], 5, Some(now));
        metrics.membership_config = Arc::new(StoredMembership::new(None, membership));

        lease.record_contact(2, 5, now);
        lease.record_contact(3, 5, now);
        assert_eq!(lease.read_index(&metrics, now), None);

        lease.record_contact(4, 5, now);
        assert_eq!(lease.read_index(&metrics, now), Some(40));
    }

    #[test]
    fn single_voter_needs_no_lease_until_the_membership_changes() {
        let lease = Lease::new(&RaftTimings::default());
        let now = Instant::now();
        let only_voter = leader_metrics(&[1], 5, None);
        assert_eq!(lease.read_index(&only_voter, now), Some(40));
        assert_eq!(lease.read_index(&leader_metrics(&[2], 5, None), now), None);

        lease.record_membership_change();
        assert_eq!(lease.read_index(&only_voter, now), None);
    }
}
