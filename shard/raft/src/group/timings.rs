//! Raft timeouts and log retention, and the openraft configuration that is derived from them.

use std::time::Duration;

use omma_common::ids::GroupId;
use openraft::SnapshotPolicy;

/// Default for [`RaftTimings::election_max`]. With it, writes resume about a second after a leader fails.
pub const DEFAULT_ELECTION_MILLIS: u64 = 700;
/// Default for [`RaftTimings::snapshot_bytes_per_second`], in MiB.
pub const DEFAULT_SNAPSHOT_MIB_PER_SECOND: u64 = 100;
/// Maximum number of entries in one AppendEntries request. The log reader separately limits their total size.
const MAX_ENTRIES_PER_MESSAGE: u64 = 512;
/// Overall timeout for sending and installing a snapshot. It must suffice for any size; a stalled transfer is aborted
/// much earlier, by its own timeout.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
/// Capacity of the channels into a replica's Raft task.
const CHANNEL_CAPACITY: u64 = 4096;
/// Capacity of the channel from a replica's Raft task to its state machine.
const STATE_MACHINE_CHANNEL_CAPACITY: u64 = 256;
/// The heartbeat interval is short enough for this many heartbeats to fit into the maximum election timeout.
const HEARTBEATS_PER_ELECTION_TIMEOUT: u32 = 7;
const MAX_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

/// Timeouts and log retention for all groups of a node. All nodes of a cluster should use the same values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftTimings {
    /// Interval between heartbeats to a follower that is unreachable. A responsive follower gets heartbeats half as
    /// often.
    pub heartbeat: Duration,
    /// Minimum election timeout, which is also the timeout for vote requests. Each replica draws a new random timeout
    /// before each election, so that split votes do not repeat.
    pub election_min: Duration,
    /// Maximum election timeout. It also bounds the leader lease: after hearing from the leader, a follower votes for
    /// nobody else for this long. The leader waits equally long for the response to a heartbeat.
    pub election_max: Duration,
    /// Number of applied entries after which a replica flushes its state machine, which allows it to purge its log.
    pub entries_per_flush: u64,
    /// Number of entries that are kept for slow followers, although the flushed state machine already contains them.
    pub retained_entries: u64,
    /// Size of a group's log, in bytes, above which the state machine is flushed and the log purged regardless of the
    /// number of entries.
    pub max_log_bytes: u64,
    /// Maximum rate at which the node sends snapshots, for all its groups together. 0 means no limit.
    pub snapshot_bytes_per_second: u64,
}

impl Default for RaftTimings {
    fn default() -> Self {
        Self::with_election_timeout(Duration::from_millis(DEFAULT_ELECTION_MILLIS))
    }
}

impl RaftTimings {
    /// Derives all timeouts from the maximum election timeout, and uses the default log retention.
    pub fn with_election_timeout(election_max: Duration) -> Self {
        Self {
            heartbeat: (election_max / HEARTBEATS_PER_ELECTION_TIMEOUT).min(MAX_HEARTBEAT_INTERVAL),
            election_min: election_max / 2,
            election_max,
            entries_per_flush: 5_000,
            retained_entries: 4_000,
            max_log_bytes: 256 << 20,
            snapshot_bytes_per_second: DEFAULT_SNAPSHOT_MIB_PER_SECOND << 20,
        }
    }

    /// Returns openraft's configuration for a replica of `group`.
    pub(super) fn raft_config(&self, group: GroupId) -> openraft::Config {
        let millis = |duration: Duration| duration.as_millis() as u64;
        openraft::Config {
            cluster_name: format!("group {group}"),
            heartbeat_interval: millis(self.heartbeat),
            // Skip the heartbeat to a follower that has just responded. In an idle group, a responsive follower thus
            // gets a heartbeat every two intervals, while a failed heartbeat is repeated after one interval.
            heartbeat_min_interval: Some(millis(self.heartbeat * 3 / 2)),
            election_timeout_min: millis(self.election_min),
            election_timeout_max: millis(self.election_max),
            install_snapshot_timeout: millis(SNAPSHOT_TIMEOUT),
            max_payload_entries: MAX_ENTRIES_PER_MESSAGE,
            max_append_entries: Some(MAX_ENTRIES_PER_MESSAGE),
            replication_lag_threshold: self.entries_per_flush + self.retained_entries,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.entries_per_flush),
            // Disable openraft's own purging in favor of `storage::purging`.
            max_in_snapshot_log_to_keep: u64::MAX,
            api_channel_size: Some(CHANNEL_CAPACITY),
            notification_channel_size: Some(CHANNEL_CAPACITY),
            state_machine_channel_size: Some(STATE_MACHINE_CHANNEL_CAPACITY),
            enable_pre_vote: Some(true),
            // A restart can roll the state machine back to its last flush, so a restarted leader must win a new
            // election.
            enable_leader_restore: Some(false),
            // Retry an unreachable peer at a short, constant interval, so that it is found as soon as it returns.
            backoff: Some("100ms ...100ms".to_owned()),
            // A damaged replica restarts with an empty log. That is safe because it remembers where its old log ended,
            // and rejects candidates with a less recent log; see `LogStore::may_vote_for`.
            allow_log_reversion: Some(true),
            ..openraft::Config::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers the low end of the range that `--election-timeout` accepts, where rounding matters, and its maximum.
    #[test]
    fn openraft_accepts_every_election_timeout() {
        for millis in (100..1_000).chain([60_000]) {
            let timings = RaftTimings::with_election_timeout(Duration::from_millis(millis));
            assert!(timings.raft_config(1).validate().is_ok(), "{millis} ms: {timings:?}");
        }
    }
}
