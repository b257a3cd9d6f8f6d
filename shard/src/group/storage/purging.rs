//! Purges the beginning of a log once the flushed state covers it. Some entries stay for slow followers, and more while a
//! follower receives a snapshot. Hardly any stay once the group is idle and no follower lags.
//!
//! A snapshot covers the log up to the index at which its transfer began. If later entries were purged before it has
//! arrived, the leader would have to send another one, and so on under constant writes. When disk space gets scarce, they
//! are purged anyway, because writes matter more.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::ids::GroupId;
use omma_proto::internal::v1::DiskSpaceLevel;
use openraft::LogIdOptionExt;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;

use crate::disk_space::DiskSpace;
use crate::group::state_machine::StateMachine;
use crate::group::timings::RaftTimings;
use crate::group::types::Raft;
use crate::log::Reader;
use crate::runtime::blocking;

/// Factor by which more entries are kept while a follower receives a snapshot.
const TRANSFER_KEEP_FACTOR: u64 = 100;
/// How long a follower needs the entries after its snapshot.
const KEEP_AFTER_TRANSFER: Duration = Duration::from_secs(60);
/// A group without new entries for this long is idle, and keeps a log of [`IDLE_LOG_BYTES`] at most.
const IDLE_AFTER: Duration = Duration::from_secs(20);
const IDLE_LOG_BYTES: u64 = 256 << 10;
/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Snapshot transfers from one replica. Clones share them.
#[derive(Debug, Clone, Default)]
pub(in crate::group) struct SnapshotTransfers(Arc<Mutex<TransferState>>);

#[derive(Debug, Default)]
struct TransferState {
    running: usize,
    last_ended: Option<Instant>,
}

impl SnapshotTransfers {
    /// Starts a transfer, which ends when the result is dropped.
    pub(in crate::group) fn begin(&self) -> TransferGuard {
        self.0.lock().running += 1;
        TransferGuard(self.clone())
    }

    /// Whether a transfer is running, or ended shortly before `now`.
    fn is_running_or_recent(&self, now: Instant) -> bool {
        let transfers = self.0.lock();
        transfers.running > 0
            || transfers
                .last_ended
                .is_some_and(|ended| now.duration_since(ended) < KEEP_AFTER_TRANSFER)
    }
}

/// A running transfer.
pub(in crate::group) struct TransferGuard(SnapshotTransfers);

impl Drop for TransferGuard {
    fn drop(&mut self) {
        let mut transfers = self.0.0.lock();
        transfers.running -= 1;
        transfers.last_ended = Some(Instant::now());
    }
}

/// The index up to which to purge the log now, if enough can be purged. `flushed` and `purged` are indexes, `keep` and
/// `batch` numbers of entries. From index `trim_index` on, the log is small enough.
fn purge_limit(
    flushed: Option<u64>,
    purged: Option<u64>,
    trim_index: Option<u64>,
    keep: u64,
    batch: u64,
) -> Option<u64> {
    let (flushed, first) = (flushed?, purged.map_or(0, |purged| purged + 1));
    let by_number = flushed.checked_sub(keep).filter(|upto| *upto >= first + batch);
    let by_bytes = trim_index
        .and_then(|from| from.checked_sub(1))
        .map(|upto| upto.min(flushed))
        .filter(|at| *at >= first);
    by_number.max(by_bytes)
}

/// What a group is doing, as far as it decides which entries followers may still need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Activity {
    SendingSnapshot,
    Replicating,
    Idle,
}

impl Activity {
    /// `unchanged`: time since the last new entry. Only a leader knows whether a follower lags.
    fn of(sending: bool, follower_lags: bool, unchanged: Duration) -> Self {
        match (sending, follower_lags || unchanged < IDLE_AFTER) {
            (true, _) => Self::SendingSnapshot,
            (false, true) => Self::Replicating,
            (false, false) => Self::Idle,
        }
    }
}

/// How many entries and bytes to keep now.
fn retention(activity: Activity, disk_space: DiskSpaceLevel, timings: &RaftTimings) -> (u64, u64) {
    let RaftTimings {
        keep_logs,
        keep_log_bytes,
        ..
    } = *timings;
    match (disk_space == DiskSpaceLevel::Ample, activity) {
        (_, Activity::Idle) => (keep_logs, IDLE_LOG_BYTES.min(keep_log_bytes / 4)),
        (true, Activity::SendingSnapshot) => (keep_logs.saturating_mul(TRANSFER_KEEP_FACTOR), u64::MAX),
        (true, Activity::Replicating) => (keep_logs, keep_log_bytes),
        (false, _) => (keep_logs, keep_log_bytes / 4),
    }
}

/// Purges the log of one replica whenever it is due, until the replica ends.
pub(in crate::group) async fn purge_log(
    group: GroupId,
    raft: Raft,
    state: Arc<dyn StateMachine>,
    log: Reader,
    sending: SnapshotTransfers,
    timings: RaftTimings,
    disk_space: DiskSpace,
) {
    // After a start, Raft applies the entries that the state lacks, and counts them all as a snapshot. Until the state
    // is flushed, only the log has these entries on disk.
    if let Err(error) = blocking(move || state.flush()).await {
        tracing::error!(%error, "cannot flush the state, so its log is not purged");
        return;
    }
    let mut metrics = raft.metrics();
    let batch = (timings.snapshot_every / 8).max(1);
    let (mut last_index, mut last_changed) = (None, Instant::now());
    loop {
        let follower_lags = {
            let now = metrics.borrow_watched();
            if now.last_log_index != last_index {
                (last_index, last_changed) = (now.last_log_index, Instant::now());
            }
            now.replication
                .iter()
                .flatten()
                .any(|(_, matched)| matched.index() < last_index)
        };
        let activity = Activity::of(
            sending.is_running_or_recent(Instant::now()),
            follower_lags,
            last_changed.elapsed(),
        );
        let (log, timings, disk_space) = (log.clone(), timings.clone(), disk_space.clone());
        // Looking at the disk and the whole log blocks.
        let assessed = blocking(move || {
            let (keep, bytes) = retention(activity, disk_space.assess(), &timings);
            (keep, log.index().trim_index(group, bytes))
        });
        let (keep, trim_index) = assessed.await;
        let (flushed, purged) = {
            let now = metrics.borrow_watched();
            (now.snapshot.index(), now.purged.index())
        };
        let mut ended = match purge_limit(flushed, purged, trim_index, keep, batch) {
            Some(upto) => raft.trigger().purge_log(upto).await.is_err(),
            None => false,
        };
        if trim_index.is_some_and(|from| flushed.is_none_or(|flushed| flushed + 1 < from)) {
            // Flushes the state, unless a flush is running.
            ended |= raft.trigger().snapshot().await.is_err();
        }
        // After its end a replica's metrics never change.
        if ended || metrics.changed().await.is_err() {
            return;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn purging_keeps_entries_for_followers_and_waits_for_a_batch() {
        assert_eq!(purge_limit(None, None, None, 10, 5), None);
        assert_eq!(purge_limit(Some(9), None, None, 10, 5), None, "less than is kept");
        assert_eq!(purge_limit(Some(14), None, None, 10, 5), None, "too little");
        assert_eq!(purge_limit(Some(15), None, None, 10, 5), Some(5));
        assert_eq!(purge_limit(Some(15), Some(5), None, 10, 5), None);
        assert_eq!(purge_limit(Some(30), Some(5), None, 10, 5), Some(20));
        assert_eq!(purge_limit(Some(30), Some(5), None, 1000, 5), None, "held");
    }

    #[test]
    fn a_snapshot_transfer_keeps_more_entries_if_the_disk_has_space() {
        let (sending, timings) = (
            SnapshotTransfers::default(),
            RaftTimings {
                keep_logs: 7,
                ..RaftTimings::default()
            },
        );
        let entries = |free| {
            let disk_space = DiskSpace::with_free(1_000, free);
            let activity = Activity::of(sending.is_running_or_recent(Instant::now()), false, IDLE_AFTER);
            retention(activity, disk_space.assess(), &timings).0
        };
        assert_eq!(entries(9_000), 7);
        let _sent = sending.begin();
        assert_eq!(entries(9_000), 7 * TRANSFER_KEEP_FACTOR);
        assert_eq!(entries(1_100), 7, "new images would soon be refused");
    }

    #[test]
    fn an_idle_group_keeps_its_log_only_for_a_follower_that_lags() {
        let timings = RaftTimings::default();
        let bytes =
            |lags, unchanged| retention(Activity::of(false, lags, unchanged), DiskSpaceLevel::Ample, &timings).1;
        assert_eq!(bytes(false, IDLE_AFTER), IDLE_LOG_BYTES);
        assert_eq!(bytes(true, IDLE_AFTER), timings.keep_log_bytes);
        assert_eq!(bytes(false, IDLE_AFTER / 2), timings.keep_log_bytes);
    }

    #[test]
    fn large_entries_are_purged_up_to_the_flushed_index() {
        assert_eq!(purge_limit(Some(9), None, Some(8), 10, 5), Some(7));
        assert_eq!(purge_limit(Some(9), None, Some(20), 10, 5), Some(9));
        assert_eq!(
            purge_limit(Some(9), Some(9), Some(20), 10, 5),
            None,
            "to be flushed first"
        );
        assert_eq!(purge_limit(None, None, Some(8), 10, 5), None);
        assert_eq!(
            purge_limit(Some(30), Some(5), Some(8), 10, 5),
            Some(20),
            "more are there than are kept"
        );
    }

    #[test]
    fn a_transfer_keeps_the_log_until_some_time_after_its_end() {
        let (sending, now) = (SnapshotTransfers::default(), Instant::now());
        assert!(!sending.is_running_or_recent(now));
        let (one, other) = (sending.begin(), sending.begin());
        drop(one);
        assert!(sending.is_running_or_recent(now + KEEP_AFTER_TRANSFER * 2));
        drop(other);
        assert!(sending.is_running_or_recent(Instant::now()));
        assert!(!sending.is_running_or_recent(Instant::now() + KEEP_AFTER_TRANSFER));
    }
}
