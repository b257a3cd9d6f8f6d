//! How fast a group reacts, and how much log it keeps.

use std::time::Duration;

use openraft::SnapshotPolicy;

/// Timings and log sizes of all groups of a process. Every node of a cluster should have the same.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftTimings {
    /// Time between two heartbeats of a leader to a follower that does not answer. Others get half as many.
    pub heartbeat: Duration,
    /// Shortest time before a failed election is repeated; also the time limit for the answer to a request for a vote. Each replica
    /// draws a new time before each election, so that two candidates do not split the votes forever.
    pub election_min: Duration,
    /// Longest such time. It is also the leader's lease: the silence after which its followers elect another one.
    pub election_max: Duration,
    /// Entries after which a replica flushes its state and may purge its log.
    pub snapshot_every: u64,
    /// Entries that stay for slow followers although the flushed state covers them.
    pub keep_logs: u64,
    /// Bytes of entries above which the state is flushed and the log purged, whatever the number of entries.
    pub keep_log_bytes: u64,
}

impl Default for RaftTimings {
    fn default() -> Self {
        Self::with_election_timeout(Duration::from_millis(DEFAULT_ELECTION_MILLIS))
    }
}

/// With this election timeout, writes resume about a second after a leader's death.
pub(crate) const DEFAULT_ELECTION_MILLIS: u64 = 700;
/// Most entries per append message. The log's reader limits their bytes.
const MAX_ENTRIES_PER_MESSAGE: u64 = 512;
/// Time limit for sending and installing a snapshot of any size. A transfer that stalls is aborted long before.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
/// Capacity of the queues between the tasks of one replica.
const CHANNEL_SIZE: u64 = 4096;

impl RaftTimings {
    /// Default timings for an election timeout of at most `longest`.
    pub fn with_election_timeout(longest: Duration) -> Self {
        Self {
            // Also the time limit for a heartbeat's answer.
            heartbeat: (longest / 7).min(Duration::from_millis(100)),
            election_min: longest / 2,
            election_max: longest,
            snapshot_every: 5_000,
            keep_logs: 4_000,
            keep_log_bytes: 256 << 20,
        }
    }

    /// openraft's configuration for a replica of `group`.
    pub(super) fn config(&self, group: omma_common::ids::GroupId) -> openraft::Config {
        let millis = |d: Duration| d.as_millis() as u64;
        openraft::Config {
            cluster_name: format!("group {group}"),
            heartbeat_interval: millis(self.heartbeat),
            // A follower that has just answered needs no heartbeat. So an idle group sends every other one, and each after a loss.
            heartbeat_min_interval: Some(millis(self.heartbeat * 3 / 2)),
            election_timeout_min: millis(self.election_min),
            election_timeout_max: millis(self.election_max),
            install_snapshot_timeout: millis(SNAPSHOT_TIMEOUT),
            max_payload_entries: MAX_ENTRIES_PER_MESSAGE,
            max_append_entries: Some(MAX_ENTRIES_PER_MESSAGE),
            replication_lag_threshold: self.snapshot_every + self.keep_logs,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            // `purging` decides what is purged, and when.
            max_in_snapshot_log_to_keep: u64::MAX,
            api_channel_size: Some(CHANNEL_SIZE),
            notification_channel_size: Some(CHANNEL_SIZE),
            state_machine_channel_size: Some(256),
            enable_pre_vote: Some(true),
            // The state is flushed later than it is applied, so a restarted leader must be elected again.
            enable_leader_restore: Some(false),
            // Wait between attempts to reach a peer. It is short, so that a returning peer is found at once.
            backoff: Some("100ms ...100ms".to_owned()),
            // A damaged replica starts again with an empty log. It votes only once it has all the entries that it had
            // before.
            allow_log_reversion: Some(true),
            ..openraft::Config::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All values that `--election-timeout` accepts.
    #[test]
    fn every_election_timeout_is_valid() {
        for millis in (100..1_000).chain([60_000]) {
            let timings = RaftTimings::with_election_timeout(Duration::from_millis(millis));
            assert!(timings.config(1).validate().is_ok(), "{millis}: {timings:?}");
        }
    }
}
