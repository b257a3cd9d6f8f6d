//! Fast failover: a follower starts an election as soon as the lease of an unresponsive leader has expired.
//!
//! The lease is the follower's promise not to vote for anyone else for one election timeout after it has heard from the
//! leader. Once the lease has expired, openraft on its own would wait for up to another election timeout. Halving that
//! timeout would speed up failover too, but it would also halve how long a busy leader may stay silent, and how long a
//! voter may take to fsync its vote.
//!
//! Safety does not depend on this module, because no replica grants a pre-vote or a vote while a lease is valid.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::storage::log_store::LogStore;
use super::timings::RaftTimings;
use super::types::Raft;

/// Number of pre-vote rounds to try after losing contact with the leader. Early rounds can fail, because a follower
/// that heard from the leader more recently still honors its lease.
const MAX_PRE_VOTE_ATTEMPTS: u32 = 5;

/// The time when the replica last received a message from a leader; initially, the time when it started. Clones share
/// the value.
#[derive(Clone)]
pub(super) struct LeaderContact(Arc<Mutex<Instant>>);

impl LeaderContact {
    pub(super) fn now() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    /// Records that a message from a leader has just arrived.
    pub(super) fn renew(&self) {
        *self.0.lock() = Instant::now();
    }

    pub(super) fn latest(&self) -> Instant {
        *self.0.lock()
    }
}

/// Starts an election whenever this replica is a follower and its leader's lease has expired. Returns when the replica
/// stops.
pub(super) async fn watch_leader(raft: Raft, log: LogStore, contact: LeaderContact, timings: RaftTimings) {
    let mut metrics = raft.server_metrics();
    // This task campaigns only once for each loss of contact, which it identifies by the time of the last contact. If
    // that campaign fails, openraft's own election timer takes over.
    let mut handled_contact_time = None;
    loop {
        let current_metrics = metrics.borrow_and_update().clone();
        let last_contact = contact.latest();
        // In openraft, a vote is "committed" once its candidate has won the election.
        let follows_a_leader = current_metrics.state == ServerState::Follower && current_metrics.vote.committed;

        let wait_and_campaign = async {
            if handled_contact_time == Some(last_contact) {
                // This loss of contact has been handled. Check again later whether a leader has been heard from.
                sleep(timings.election_max / 2).await;
            } else {
                campaign_when_lease_expires(&raft, &log, &contact, last_contact, &timings).await;
                handled_contact_time = Some(last_contact);
            }
        };
        // Start over whenever the role, the vote or the membership changes.
        tokio::select! {
            biased;
            changed = metrics.changed() => {
                if changed.is_err() {
                    return;
                }
            }
            () = wait_and_campaign, if follows_a_leader => {}
        }
    }
}

/// Waits until the lease that was granted at `last_contact` expires, and then triggers pre-votes until a leader is
/// heard from or the attempts are used up.
async fn campaign_when_lease_expires(
    raft: &Raft,
    log: &LogStore,
    contact: &LeaderContact,
    last_contact: Instant,
    timings: &RaftTimings,
) {
    sleep_until(last_contact + timings.election_max).await;

    // If the timer fired late, this process was stalled, and the leader's messages may still be unread. Allow time to
    // read them before the first attempt.
    let timer_delay = last_contact.elapsed().saturating_sub(timings.election_max);
    let mut grace_period = timer_delay.min(timings.election_max);

    for _ in 0..MAX_PRE_VOTE_ATTEMPTS {
        sleep(grace_period + jitter(timings)).await;
        grace_period = Duration::ZERO;

        let heard_from_leader = contact.latest() != last_contact;
        // A replica whose log was erased may not vote for itself until it has caught up again.
        if heard_from_leader || !log.may_vote_for_self() {
            return;
        }

        let with_pre_vote = true;
        if raft.trigger().elect(with_pre_vote).await.is_err() {
            return;
        }
    }
}

/// Returns a random delay of 10 % to 70 % of a heartbeat interval, so that two followers rarely campaign at the same
/// time.
fn jitter(timings: &RaftTimings) -> Duration {
    timings.heartbeat.mul_f64(rand::random_range(0.1..0.7))
}
