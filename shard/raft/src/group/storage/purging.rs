//! Log compaction: purges the entries at the start of a group's log once the flushed state machine contains them.
//!
//! Some of these entries are retained, so that a slow follower can catch up without a snapshot. How many depends on the
//! group's [`Activity`]: more while a snapshot is being sent, and almost none once the group is idle and no follower
//! lags.
//!
//! A snapshot covers the log up to the point at which its transfer started, so the follower needs all later entries
//! afterwards. If these entries were purged, the leader would have to send another snapshot, and under constant writes
//! this would never end. They are therefore retained unless disk space runs low, because accepting writes is more
//! important.
//!
//! A new member must not replay the whole log, which holds images that have been deleted since: its node may already
//! have completed their erasure. The first entry is therefore purged once the membership has changed, so that every
//! new member starts from a snapshot. Until then, [`crate::group::network`] withholds that entry.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::ids::GroupId;
use omma_proto_internal::v1::DiskSpaceLevel;
use omma_server::threads::blocking;
use openraft::LogIdOptionExt;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;

use crate::disk_space::DiskSpace;
use crate::group::timings::RaftTimings;
use crate::group::types::Raft;
use crate::log::Reader;
use crate::state_machine::StateMachine;

/// During a snapshot transfer, the number of retained entries is multiplied by this factor.
const TRANSFER_RETENTION_FACTOR: u64 = 100;
/// How long the higher retention continues after a transfer, so that the follower can fetch the entries after its
/// snapshot.
const RETENTION_AFTER_TRANSFER: Duration = Duration::from_secs(60);
/// A group is idle once it has had no new entries for this long.
const IDLE_AFTER: Duration = Duration::from_secs(20);
/// Size limit for the log of an idle group.
const MAX_IDLE_LOG_BYTES: u64 = 256 << 10;
/// Minimum time between two checks of a group's log.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A purge must remove at least `1 / MIN_PURGE_DIVISOR` of the entries that are written between two flushes.
const MIN_PURGE_DIVISOR: u64 = 8;
/// While disk space is low, the size limit of the log is divided by this number.
const LOW_SPACE_DIVISOR: u64 = 4;

/// Tracks the outgoing snapshot transfers of one replica. Clones share the state.
#[derive(Debug, Clone, Default)]
pub(in crate::group) struct SnapshotTransfers {
    state: Arc<Mutex<TransferState>>,
}

#[derive(Debug, Default)]
struct TransferState {
    running_count: usize,
    last_ended_at: Option<Instant>,
}

impl SnapshotTransfers {
    /// Registers a transfer, which counts as running until the guard is dropped.
    pub(in crate::group) fn begin(&self) -> TransferGuard {
        self.state.lock().running_count += 1;
        TransferGuard {
            state: self.state.clone(),
        }
    }

    /// Returns whether a transfer is running, or ended less than [`RETENTION_AFTER_TRANSFER`] before `now`.
    fn is_running_or_recent(&self, now: Instant) -> bool {
        let state = self.state.lock();
        let ended_recently = state
            .last_ended_at
            .is_some_and(|ended_at| now.duration_since(ended_at) < RETENTION_AFTER_TRANSFER);
        state.running_count > 0 || ended_recently
    }
}

/// Marks a snapshot transfer as running until it is dropped.
pub(in crate::group) struct TransferGuard {
    state: Arc<Mutex<TransferState>>,
}

impl Drop for TransferGuard {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        state.running_count -= 1;
        state.last_ended_at = Some(Instant::now());
    }
}

/// Returns the index of the last entry to purge now, or `None` if no purge is due.
///
/// The result is never above `flushed_index`, the last entry whose effects the state machine has written to disk.
///
/// There are two rules, and the one that purges more wins:
///
/// - By count: retain `retained_entries` before `flushed_index`, and purge only if more than `min_purge_count`
///   entries can be removed at once.
/// - By size: if the log is too large, purge all entries before `first_index_to_keep`.
fn purge_target(
    flushed_index: Option<u64>,
    purged_index: Option<u64>,
    first_index_to_keep: Option<u64>,
    retained_entries: u64,
    min_purge_count: u64,
) -> Option<u64> {
    let flushed_index = flushed_index?;
    let first_index = purged_index.map_or(0, |purged| purged + 1);

    let by_count = flushed_index
        .checked_sub(retained_entries)
        .filter(|target| *target >= first_index + min_purge_count);
    let by_size = first_index_to_keep
        .and_then(|first_retained| first_retained.checked_sub(1))
        .map(|target| target.min(flushed_index))
        .filter(|target| *target >= first_index);
    by_count.max(by_size)
}

/// What a group is doing, which determines how many entries its followers may still need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Activity {
    /// A snapshot transfer is running, or has ended recently.
    SendingSnapshot,
    /// The group has new entries, or a follower lags.
    Replicating,
    /// The group has had no new entries for [`IDLE_AFTER`], and no follower is known to lag.
    Idle,
}

impl Activity {
    fn classify(is_sending_snapshot: bool, follower_lags: bool, since_last_entry: Duration) -> Self {
        if is_sending_snapshot {
            Self::SendingSnapshot
        } else if follower_lags || since_last_entry < IDLE_AFTER {
            Self::Replicating
        } else {
            Self::Idle
        }
    }
}

/// How much of a group's log to retain.
struct Retention {
    /// Number of entries to retain although the flushed state machine contains them.
    entries: u64,
    /// Size limit for the log. It takes precedence over `entries`.
    max_bytes: u64,
}

impl Retention {
    fn new(activity: Activity, disk_space: DiskSpaceLevel, timings: &RaftTimings) -> Self {
        let has_ample_space = disk_space == DiskSpaceLevel::Ample;
        let reduced_max_bytes = timings.max_log_bytes / LOW_SPACE_DIVISOR;
        match activity {
            Activity::Idle => Self {
                entries: timings.retained_entries,
                max_bytes: MAX_IDLE_LOG_BYTES.min(reduced_max_bytes),
            },
            Activity::SendingSnapshot if has_ample_space => Self {
                entries: timings.retained_entries.saturating_mul(TRANSFER_RETENTION_FACTOR),
                max_bytes: u64::MAX,
            },
            Activity::Replicating if has_ample_space => Self {
                entries: timings.retained_entries,
                max_bytes: timings.max_log_bytes,
            },
            Activity::SendingSnapshot | Activity::Replicating => Self {
                entries: timings.retained_entries,
                max_bytes: reduced_max_bytes,
            },
        }
    }
}

/// Purges the log of one replica whenever a purge is due. Returns when the replica stops.
pub(in crate::group) async fn run_purge_loop(
    group: GroupId,
    raft: Raft,
    state_machine: Arc<dyn StateMachine>,
    log_reader: Reader,
    snapshot_transfers: SnapshotTransfers,
    timings: RaftTimings,
    disk_space: DiskSpace,
) {
    // At startup, openraft replays the entries that the state machine lacks, and then reports all of them as part of
    // its snapshot. But until the state machine is flushed, the log is their only durable copy.
    if let Err(error) = blocking(move || state_machine.flush()).await {
        tracing::error!(%error, "cannot flush the state machine, so its Raft log will not be purged");
        return;
    }

    let mut metrics = raft.metrics();
    let min_purge_count = (timings.entries_per_flush / MIN_PURGE_DIVISOR).max(1);
    let mut last_log_index = None;
    let mut last_entry_at = Instant::now();
    loop {
        // Only a leader has replication metrics, so on any other replica no follower appears to lag.
        let follower_lags = {
            let current = metrics.borrow_watched();
            if current.last_log_index != last_log_index {
                last_log_index = current.last_log_index;
                last_entry_at = Instant::now();
            }
            current
                .replication
                .iter()
                .flatten()
                .any(|(_, matched)| matched.index() < last_log_index)
        };
        let is_sending_snapshot = snapshot_transfers.is_running_or_recent(Instant::now());
        let activity = Activity::classify(is_sending_snapshot, follower_lags, last_entry_at.elapsed());

        // Checking the free disk space and summing the sizes of all entries can block.
        let (retention, first_index_to_keep) = {
            let log_reader = log_reader.clone();
            let timings = timings.clone();
            let disk_space = disk_space.clone();
            blocking(move || {
                let retention = Retention::new(activity, disk_space.level(), &timings);
                let first_index_to_keep = log_reader.index().first_index_to_keep(group, retention.max_bytes);
                (retention, first_index_to_keep)
            })
            .await
        };

        // When openraft asks for a snapshot, the state machine only flushes itself to disk. The index of openraft's
        // latest snapshot is therefore the index of the latest flush.
        let (flushed_index, purged_index, has_changed_members) = {
            let current = metrics.borrow_watched();
            let has_changed_members = current.membership_config.log_id().index() > Some(0);
            (current.snapshot.index(), current.purged.index(), has_changed_members)
        };
        let first_index_to_keep = first_index_to_keep.max(has_changed_members.then_some(1));

        let mut has_stopped = false;
        if let Some(target) = purge_target(
            flushed_index,
            purged_index,
            first_index_to_keep,
            retention.entries,
            min_purge_count,
        ) {
            has_stopped = raft.trigger().purge_log(target).await.is_err();
        }

        // If entries that are not flushed yet must be purged, trigger a snapshot to flush them.
        // openraft ignores the trigger while it is already building a snapshot.
        let needs_flush =
            first_index_to_keep.is_some_and(|first_kept| flushed_index.is_none_or(|flushed| flushed + 1 < first_kept));
        if needs_flush {
            has_stopped |= raft.trigger().snapshot().await.is_err();
        }

        // The metrics of a stopped replica never change again, so do not wait for them.
        if has_stopped || metrics.changed().await.is_err() {
            return;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn purge_by_count_retains_entries_and_waits_for_a_full_batch() {
        let target_by_count = |flushed, purged| purge_target(flushed, purged, None, 10, 5);

        assert_eq!(target_by_count(None, None), None);
        assert_eq!(target_by_count(Some(9), None), None, "all entries are retained");
        assert_eq!(target_by_count(Some(14), None), None, "less than a batch can be purged");
        assert_eq!(target_by_count(Some(15), None), Some(5));
        assert_eq!(target_by_count(Some(15), Some(5)), None);
        assert_eq!(target_by_count(Some(30), Some(5)), Some(20));

        assert_eq!(purge_target(Some(30), Some(5), None, 1000, 5), None, "higher retention");
    }

    #[test]
    fn purge_by_size_stops_at_the_flushed_index() {
        let target_by_size =
            |flushed, purged, first_index_to_keep| purge_target(flushed, purged, Some(first_index_to_keep), 10, 5);

        assert_eq!(target_by_size(Some(9), None, 8), Some(7));
        assert_eq!(target_by_size(Some(9), None, 20), Some(9));
        assert_eq!(target_by_size(Some(9), Some(9), 20), None, "a flush must come first");
        assert_eq!(target_by_size(None, None, 8), None);
        assert_eq!(target_by_size(Some(30), Some(5), 8), Some(20), "the count purges more");
    }

    #[test]
    fn snapshot_transfer_raises_retention_only_with_ample_disk_space() {
        let transfers = SnapshotTransfers::default();
        let timings = RaftTimings {
            retained_entries: 7,
            ..RaftTimings::default()
        };
        let retained_entries = |free_bytes| {
            let disk_space = DiskSpace::with_free(1_000, free_bytes);
            let activity = Activity::classify(transfers.is_running_or_recent(Instant::now()), false, IDLE_AFTER);
            Retention::new(activity, disk_space.level(), &timings).entries
        };
        assert_eq!(retained_entries(9_000), 7);

        // The disk has a reserve of 1,000 bytes, so 9,000 free bytes are ample, and 1,100 are not.
        let _transfer = transfers.begin();
        assert_eq!(retained_entries(9_000), 7 * TRANSFER_RETENTION_FACTOR);
        assert_eq!(retained_entries(1_100), 7, "new images would soon be rejected");
    }

    #[test]
    fn group_without_new_entries_keeps_its_log_only_for_a_lagging_follower() {
        let timings = RaftTimings::default();
        let max_bytes = |follower_lags, since_last_entry| {
            let activity = Activity::classify(false, follower_lags, since_last_entry);
            Retention::new(activity, DiskSpaceLevel::Ample, &timings).max_bytes
        };

        assert_eq!(max_bytes(false, IDLE_AFTER), MAX_IDLE_LOG_BYTES);
        assert_eq!(max_bytes(true, IDLE_AFTER), timings.max_log_bytes);
        assert_eq!(max_bytes(false, IDLE_AFTER / 2), timings.max_log_bytes);
    }

    #[test]
    fn higher_retention_continues_for_a_while_after_the_last_transfer() {
        let transfers = SnapshotTransfers::default();
        let now = Instant::now();
        assert!(!transfers.is_running_or_recent(now));

        let first = transfers.begin();
        let second = transfers.begin();
        drop(first);
        assert!(transfers.is_running_or_recent(now + RETENTION_AFTER_TRANSFER * 2));

        drop(second);
        assert!(transfers.is_running_or_recent(Instant::now()));
        assert!(!transfers.is_running_or_recent(Instant::now() + RETENTION_AFTER_TRANSFER));
    }
}
