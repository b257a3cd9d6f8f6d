//! Runs openraft's storage test suite, and tests restarts, erasing, damage and the cache's size limit.

use std::path::Path;

use bytes::Bytes;
use openraft::StorageError;
use openraft::storage::RaftLogStorageExt;
use openraft::testing::log::{StoreBuilder, Suite};

use super::*;
use crate::disk_space::DiskSpace;
use crate::group::lease::Lease;
use crate::group::state_machine_adapter::StateMachineAdapter;
use crate::group::tests::memory_state::MemoryState;
use crate::group::timings::RaftTimings;
use crate::group::types::{Command, LeaderId};
use crate::log::damage::DamageRegistry;

/// Creates a log and a state machine for each test of openraft's suite.
struct TestStoreBuilder;

/// Stops the writer thread and deletes the log when a test of the suite ends.
struct TestStoreGuard {
    _dir: tempfile::TempDir,
    shared_log: Arc<SharedLog>,
}

impl Drop for TestStoreGuard {
    fn drop(&mut self) {
        // `drop` cannot await `SharedLog::close`, so only send the stop request.
        let _ = self.shared_log.writer_queue.try_send(WriterRequest::Stop);
    }
}

impl StoreBuilder<TypeConfig, LogStore, StateMachineAdapter, TestStoreGuard> for TestStoreBuilder {
    async fn build(&self) -> Result<(TestStoreGuard, LogStore, StateMachineAdapter), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let shared_log = SharedLog::open(dir.path(), DiskSpace::unchecked()).unwrap();
        let log = LogStore::open(&shared_log, 7).unwrap();

        let lease = Arc::new(Lease::new(&RaftTimings::default()));
        let adapter = StateMachineAdapter::new(1, Arc::new(MemoryState::default()), DamageRegistry::default(), lease)
            .await
            .unwrap();

        Ok((TestStoreGuard { _dir: dir, shared_log }, log, adapter))
    }
}

#[test]
fn passes_the_openraft_storage_suite() {
    // The suite runs each of its tests on a separate runtime.
    tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(async { Suite::test_all(TestStoreBuilder).await.unwrap() });
}

fn log_id(index: u64) -> LogId {
    LogId {
        leader_id: LeaderId { term: 1, node_id: 1 },
        index,
    }
}

/// Returns an entry whose command is `size` copies of the low byte of `index`.
fn entry(index: u64, size: usize) -> Entry {
    let command = Command::untraced(Bytes::from(vec![index as u8; size]));
    Entry {
        log_id: log_id(index),
        payload: EntryPayload::Normal(command),
    }
}

/// Returns an entry of 50 bytes for each of the `indexes`.
fn small_entries(indexes: Range<u64>) -> Vec<Entry> {
    indexes.map(|index| entry(index, 50)).collect()
}

async fn open_shared_log(dir: &Path) -> Arc<SharedLog> {
    let dir = dir.to_owned();
    tokio::task::spawn_blocking(move || SharedLog::open(&dir, DiskSpace::unchecked()).unwrap())
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_and_metadata_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let vote = Vote::new_committed(4, 2);
    let purged_index = |group: GroupId| 9 * u64::from(group);

    let shared_log = open_shared_log(dir.path()).await;
    for group in [1, 2] {
        let mut log = LogStore::open(&shared_log, group).unwrap();
        log.blocking_append(small_entries(0..100)).await.unwrap();
        log.save_vote(&vote).await.unwrap();
        log.save_committed(Some(log_id(80))).await.unwrap();
        log.save_committed(Some(log_id(85))).await.unwrap();
        assert_eq!(log.read_committed().await.unwrap(), Some(log_id(85)));

        log.purge(log_id(purged_index(group))).await.unwrap();
        log.truncate_after(Some(log_id(90))).await.unwrap();
        log.blocking_append([entry(91, 10)]).await.unwrap();
    }
    shared_log.close().await;

    let shared_log = open_shared_log(dir.path()).await;
    for group in [1, 2] {
        let mut log = LogStore::open(&shared_log, group).unwrap();
        let state = log.get_log_state().await.unwrap();
        assert_eq!(state.last_purged_log_id, Some(log_id(purged_index(group))));
        assert_eq!(state.last_log_id, Some(log_id(91)));
        assert_eq!(log.read_vote().await.unwrap(), Some(vote));
        assert_eq!(
            log.read_committed().await.unwrap(),
            Some(log_id(85)),
            "the last append must have persisted the committed log id"
        );

        let mut expected = small_entries(purged_index(group) + 1..91);
        expected.push(entry(91, 10));
        assert_eq!(log.try_get_log_entries(..).await.unwrap(), expected);
    }

    let mut unused_log = LogStore::open(&shared_log, 3).unwrap();
    assert_eq!(unused_log.get_log_state().await.unwrap(), LogState::default());
    shared_log.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn erased_replica_votes_only_for_candidates_that_have_its_old_entries() {
    let dir = tempfile::tempdir().unwrap();
    let shared_log = open_shared_log(dir.path()).await;
    let mut log = LogStore::open(&shared_log, 1).unwrap();
    assert!(log.may_vote_for(None));

    log.blocking_append(small_entries(0..100)).await.unwrap();
    log.erase().await.unwrap();
    log.blocking_append(small_entries(0..95)).await.unwrap();
    drop(log);
    shared_log.close().await;

    let shared_log = open_shared_log(dir.path()).await;
    let mut log = LogStore::open(&shared_log, 1).unwrap();
    assert!(!log.may_vote_for(None));
    assert!(!log.may_vote_for(Some(log_id(98))));
    assert!(log.may_vote_for(Some(log_id(99))));
    assert!(log.may_vote_for(Some(log_id(120))));

    log.blocking_append(small_entries(95..100)).await.unwrap();
    assert!(log.may_vote_for(None), "after catching up, Raft's own check suffices");
    shared_log.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_entries_are_evicted_from_the_cache_and_read_from_disk() {
    const ENTRY_BYTES: usize = 300 << 10;

    let dir = tempfile::tempdir().unwrap();
    let shared_log = open_shared_log(dir.path()).await;
    let mut log = LogStore::open(&shared_log, 1).unwrap();
    for index in 0..150 {
        log.blocking_append([entry(index, ENTRY_BYTES)]).await.unwrap();
    }

    let cached_bytes = log.state.lock().cache.bytes;
    assert!(cached_bytes <= MAX_CACHED_BYTES);
    assert_eq!(shared_log.cached_bytes.load(Ordering::Relaxed), cached_bytes);

    let limited = log.limited_get_log_entries(2, 150).await.unwrap();
    let max_entries = MAX_READ_BYTES / ENTRY_BYTES;
    assert!((1..=max_entries).contains(&limited.len()), "{} entries", limited.len());
    assert_eq!(limited[0], entry(2, ENTRY_BYTES));

    // This range is partly on disk and partly in the cache.
    let all = log.try_get_log_entries(0..150).await.unwrap();
    assert_eq!(all.len(), 150);
    for (index, actual) in (0..).zip(&all) {
        assert_eq!(*actual, entry(index, ENTRY_BYTES));
    }

    // Dropping a log subtracts its cache from the node's total.
    let mut other_log = LogStore::open(&shared_log, 2).unwrap();
    other_log.blocking_append([entry(0, 10)]).await.unwrap();
    drop(log);
    let other_cached_bytes = other_log.state.lock().cache.bytes;
    assert_eq!(shared_log.cached_bytes.load(Ordering::Relaxed), other_cached_bytes);
    shared_log.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_entry_is_identified_and_does_not_affect_other_groups() {
    let dir = tempfile::tempdir().unwrap();
    let shared_log = open_shared_log(dir.path()).await;
    for group in [4, 5] {
        let mut log = LogStore::open(&shared_log, group).unwrap();
        log.blocking_append(small_entries(0..3)).await.unwrap();
    }
    shared_log.close().await;

    // Damage entry 1 of group 5.
    flip_bit_in_last_occurrence(dir.path(), &[1; 50]);
    let shared_log = open_shared_log(dir.path()).await;
    let damaged_groups: Vec<GroupId> = shared_log.damage.0.lock().keys().copied().collect();
    assert_eq!(damaged_groups, [5], "the damage must be known before the entry is read");

    let mut damaged_log = LogStore::open(&shared_log, 5).unwrap();
    let error = damaged_log.try_get_log_entries(0..3).await.unwrap_err();
    assert!(
        error.to_string().contains("the log of group 5 is damaged at entry 1"),
        "{error}"
    );

    let mut intact_log = LogStore::open(&shared_log, 4).unwrap();
    assert_eq!(intact_log.try_get_log_entries(0..3).await.unwrap().len(), 3);
    shared_log.close().await;
}

/// Flips a bit in the last occurrence of `needle` in the segments in `dir`.
fn flip_bit_in_last_occurrence(dir: &Path, needle: &[u8]) {
    let mut segment_paths: Vec<_> = std::fs::read_dir(dir)
        .unwrap()
        .map(|file| file.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .collect();
    segment_paths.sort();

    for path in segment_paths.into_iter().rev() {
        let mut segment = std::fs::read(&path).unwrap();
        if let Some(offset) = segment.windows(needle.len()).rposition(|window| window == needle) {
            segment[offset] ^= 4;
            std::fs::write(path, segment).unwrap();
            return;
        }
    }
    panic!("the log does not contain these bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn closed_log_rejects_writes() {
    let dir = tempfile::tempdir().unwrap();
    let shared_log = open_shared_log(dir.path()).await;
    let mut log = LogStore::open(&shared_log, 1).unwrap();
    shared_log.close().await;

    assert!(log.save_vote(&Vote::new(1, 1)).await.is_err());
    assert!(log.blocking_append([entry(0, 1)]).await.is_err());
    assert!(LogStore::open(&shared_log, 2).is_err());
}
