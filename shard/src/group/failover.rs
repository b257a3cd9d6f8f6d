//! A follower stands for election as soon as the lease of its silent leader has ended.
//!
//! openraft alone would wait for up to another election timeout. Halving that timeout instead would also halve the silence that a
//! busy leader may keep, and the time that a vote has for its fsync.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::storage::log_store::LogStore;
use super::timings::RaftTimings;
use super::types::Raft;

/// Pre-votes after one silence. The first ones fail if other followers have heard from the leader later than this one.
const ATTEMPTS: u32 = 5;

/// When the latest message of a leader arrived, or else when the replica started. Clones share it.
#[derive(Clone)]
pub(super) struct LeaderContact(Arc<Mutex<Instant>>);

impl LeaderContact {
    pub(super) fn now() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    pub(super) fn renew(&self) {
        *self.0.lock() = Instant::now();
    }

    fn latest(&self) -> Instant {
        *self.0.lock()
    }
}

/// Runs until the replica ends. Safety does not depend on it: no replica grants a pre-vote or a vote during a lease.
pub(super) async fn watch_leader(raft: Raft, log: LogStore, contact: LeaderContact, timings: RaftTimings) {
    let mut metrics = raft.server_metrics();
    // The silence whose attempts are used up. openraft's own timer goes on.
    let mut tried = None;
    loop {
        let (before, heard) = (metrics.borrow_and_update().clone(), contact.latest());
        let follows = before.state == ServerState::Follower && before.vote.committed;
        let campaign = async {
            if tried == Some(heard) {
                return sleep(timings.election_max / 2).await;
            }
            sleep_until(heard + timings.election_max).await;
            // If this process was held up, the leader's messages may still be unread.
            let mut grace = heard
                .elapsed()
                .saturating_sub(timings.election_max)
                .min(timings.election_max);
            for _ in 0..ATTEMPTS {
                sleep(std::mem::take(&mut grace) + jitter(&timings)).await;
                if contact.latest() != heard || !log.may_vote_for(None) || raft.trigger().elect(true).await.is_err() {
                    break;
                }
            }
            tried = Some(heard);
        };
        tokio::select! {
            biased;
            changed = metrics.changed() => if changed.is_err() { return },
            () = campaign, if follows => {}
        }
    }
}

/// Random, so that two followers seldom stand at once.
fn jitter(timings: &RaftTimings) -> Duration {
    timings.heartbeat.mul_f64(rand::random_range(0.1..0.7))
}
