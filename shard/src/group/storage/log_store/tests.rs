//! openraft's own test suite, and tests of restarts, damage and memory limits.

use std::path::Path;

use super::*;
use crate::disk_space::DiskSpace;
use crate::group::lease::Lease;
use crate::group::state_machine_adapter::StateMachineAdapter;
use crate::group::tests::memory_state::MemoryState;
use crate::group::timings::RaftTimings;
use crate::group::types::{Command, Leader};
use crate::log::damage::DamageRegistry;
use bytes::Bytes;
use openraft::StorageError;
use openraft::storage::RaftLogStorageExt;
use openraft::testing::log::{StoreBuilder, Suite};

struct Builder;

struct Guard {
    _dir: tempfile::TempDir,
    db: Arc<LogDb>,
}

impl Drop for Guard {
    fn drop(&mut self) {
        // Here nothing can wait until it is closed.
        let _ = self.db.jobs.try_send(WriterRequest::Stop);
    }
}

impl StoreBuilder<Config, LogStore, StateMachineAdapter, Guard> for Builder {
    async fn build(&self) -> Result<(Guard, LogStore, StateMachineAdapter), StorageError<Config>> {
        let dir = tempfile::tempdir().unwrap();
        let db = LogDb::open(dir.path(), DiskSpace::unchecked()).unwrap();
        let log = LogStore::open(&db, 7).unwrap();
        let lease = Arc::new(Lease::new(&RaftTimings::default()));
        let machine = StateMachineAdapter::new(1, Arc::new(MemoryState::default()), DamageRegistry::default(), lease)
            .await
            .unwrap();
        Ok((Guard { _dir: dir, db }, log, machine))
    }
}

#[test]
fn openrafts_suite() {
    // The suite runs each test on a runtime of its own.
    tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(async { Suite::test_all(Builder).await.unwrap() });
}

fn entry(index: u64, bytes: usize) -> Entry {
    let log_id = LogId {
        leader_id: Leader { term: 1, node_id: 1 },
        index,
    };
    Entry {
        log_id,
        payload: EntryPayload::Normal(Command(Bytes::from(vec![index as u8; bytes]), ProposalTrace::default())),
    }
}

fn id(index: u64) -> LogId {
    entry(index, 0).log_id
}

async fn open(folder: &Path) -> Arc<LogDb> {
    let folder = folder.to_owned();
    tokio::task::spawn_blocking(move || LogDb::open(&folder, DiskSpace::unchecked()).unwrap())
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_the_whole_log() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(dir.path()).await;
    let vote = Vote::new_committed(4, 2);
    for group in [1, 2] {
        let mut log = LogStore::open(&db, group).unwrap();
        log.blocking_append((0..100).map(|i| entry(i, 50))).await.unwrap();
        log.save_vote(&vote).await.unwrap();
        log.save_committed(Some(id(80))).await.unwrap();
        log.save_committed(Some(id(85))).await.unwrap();
        assert_eq!(log.read_committed().await.unwrap(), Some(id(85)));
        log.purge(id(9 * u64::from(group))).await.unwrap();
        log.truncate_after(Some(id(90))).await.unwrap();
        log.blocking_append([entry(91, 10)]).await.unwrap();
    }
    db.close().await;
    let db = open(dir.path()).await;
    for group in [1, 2] {
        let mut log = LogStore::open(&db, group).unwrap();
        let state = log.get_log_state().await.unwrap();
        assert_eq!(state.last_purged_log_id, Some(id(9 * u64::from(group))));
        assert_eq!(state.last_log_id, Some(id(91)));
        assert_eq!(log.read_vote().await.unwrap(), Some(vote));
        assert_eq!(
            log.read_committed().await.unwrap(),
            Some(id(85)),
            "written with the entries after it"
        );
        let entries = log.try_get_log_entries(..).await.unwrap();
        let expected: Vec<_> = (9 * u64::from(group) + 1..91)
            .map(|i| entry(i, 50))
            .chain([entry(91, 10)])
            .collect();
        assert_eq!(entries, expected);
    }
    assert_eq!(
        LogStore::open(&db, 3).unwrap().get_log_state().await.unwrap(),
        LogState::default()
    );
    db.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_erase_a_replica_votes_only_for_complete_logs() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(dir.path()).await;
    let mut log = LogStore::open(&db, 1).unwrap();
    assert!(log.may_vote_for(None));
    log.blocking_append((0..100).map(|i| entry(i, 50))).await.unwrap();
    log.erase().await.unwrap();
    log.blocking_append((0..95).map(|i| entry(i, 50))).await.unwrap();
    drop(log);
    db.close().await;
    let db = open(dir.path()).await;
    let mut log = LogStore::open(&db, 1).unwrap();
    assert!(!log.may_vote_for(None) && !log.may_vote_for(Some(id(98))));
    assert!(log.may_vote_for(Some(id(99))) && log.may_vote_for(Some(id(120))));
    log.blocking_append((95..100).map(|i| entry(i, 50))).await.unwrap();
    assert!(log.may_vote_for(None), "whether it gets the vote is for Raft to say");
    db.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_entries_leave_memory_and_are_read_from_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(dir.path()).await;
    let mut log = LogStore::open(&db, 1).unwrap();
    const BYTES: usize = 300 << 10;
    for index in 0..150 {
        log.blocking_append([entry(index, BYTES)]).await.unwrap();
    }
    assert!(log.log.lock().cache.bytes <= MAX_CACHED_BYTES);
    assert_eq!(db.cached_bytes.load(Ordering::Relaxed), log.log.lock().cache.bytes);
    let some = log.limited_get_log_entries(2, 150).await.unwrap();
    assert!((1..=READ_BYTES / BYTES).contains(&some.len()), "{} entries", some.len());
    assert_eq!(some[0], entry(2, BYTES));
    // This range is partly in the store and partly in memory.
    let all = log.try_get_log_entries(0..150).await.unwrap();
    assert!(all.iter().enumerate().all(|(i, e)| *e == entry(i as u64, BYTES)) && all.len() == 150);
    let mut other = LogStore::open(&db, 2).unwrap();
    other.blocking_append([entry(0, 10)]).await.unwrap();
    drop(log);
    assert_eq!(db.cached_bytes.load(Ordering::Relaxed), other.log.lock().cache.bytes);
    db.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_names_group_and_index_and_spares_other_groups() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(dir.path()).await;
    for group in [4, 5] {
        let mut log = LogStore::open(&db, group).unwrap();
        log.blocking_append((0..3).map(|i| entry(i, 50))).await.unwrap();
    }
    db.close().await;
    flip_last(dir.path(), &[1; 50]);
    let db = open(dir.path()).await;
    assert_eq!(
        db.damage.0.lock().keys().copied().collect::<Vec<_>>(),
        [5],
        "known before it is read"
    );
    let error = LogStore::open(&db, 5)
        .unwrap()
        .try_get_log_entries(0..3)
        .await
        .unwrap_err();
    assert!(
        error.to_string().contains("the log of group 5 is damaged at entry 1"),
        "{error}"
    );
    assert_eq!(
        LogStore::open(&db, 4)
            .unwrap()
            .try_get_log_entries(0..3)
            .await
            .unwrap()
            .len(),
        3
    );
    db.close().await;
}

/// Flips a bit in the last occurrence of `bytes` in the log in `folder`.
fn flip_last(folder: &Path, bytes: &[u8]) {
    let mut files: Vec<_> = std::fs::read_dir(folder)
        .unwrap()
        .map(|file| file.unwrap().path())
        .collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    files.sort();
    for path in files.into_iter().rev() {
        let mut segment = std::fs::read(&path).unwrap();
        if let Some(at) = segment.windows(bytes.len()).rposition(|found| found == bytes) {
            segment[at] ^= 4;
            return std::fs::write(path, segment).unwrap();
        }
    }
    panic!("the log does not contain these bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closed_log_refuses_writes() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(dir.path()).await;
    let mut log = LogStore::open(&db, 1).unwrap();
    db.close().await;
    assert!(log.save_vote(&Vote::new(1, 1)).await.is_err());
    assert!(log.blocking_append([entry(0, 1)]).await.is_err());
    assert!(LogStore::open(&db, 2).is_err());
}
