//! Tests Raft snapshots, including concurrent writes on the sender and concurrent status reads on the receiver.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::fs::File;
use std::sync::mpsc;
use std::time::Duration;

use omma_cluster::uid::CollectionUid;
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{DeleteRecords, SnapshotItem};
use omma_raft::state_machine::{StateMachine, StateMachineError};
use omma_test_support::{files_containing, until};
use prost::Message;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::support::delete;
use super::{History, UID, apply, apply_to, open, seed, unit, upsert};

#[test]
fn a_snapshot_read_while_more_is_applied_leads_to_the_same_state() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let leader = open(&from);
    let follower = open(&to);
    let mut history = History::new(seed());
    history.run(&leader, 400);

    let (raft, chunks) = leader.snapshot().unwrap();
    assert_eq!(raft[..], 400u64.to_le_bytes());
    let digest = leader.stats().digest;
    let later = history.run(&leader, 200);
    follower.install(raft, chunks).unwrap();

    assert_eq!(follower.stats().digest, digest, "the snapshot contains no later writes");
    for (index, command) in later {
        apply(&follower, index, command);
    }
    history.check(&follower);
    assert_eq!(follower.stats().digest, leader.stats().digest);
    assert_eq!(follower.raft_state().unwrap(), leader.raft_state().unwrap());

    // Everything is still there after a restart.
    follower.flush().unwrap();
    drop(follower);
    let follower = open(&to);
    history.check(&follower);
    assert_eq!(follower.stats().digest, leader.stats().digest);
}

#[test]
fn images_that_change_while_a_snapshot_is_read_are_in_it_once() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let leader = open(&from);
    let follower = open(&to);
    let mut rng = StdRng::seed_from_u64(seed());
    let items: Vec<_> = (0..9_000).map(|i| (format!("i{i}"), unit(&mut rng))).collect();
    for (index, chunk) in (1..).zip(items.chunks(100)) {
        apply(&leader, index, upsert(chunk));
    }
    let (raft, mut chunks) = leader.snapshot().unwrap();
    let first = chunks.next().unwrap();

    // Change some images that the snapshot has already read, and some that it has not. In each range, ten are replaced,
    // ten are replaced and then deleted, and ten are deleted and then written again.
    let mut later = vec![];
    for from in [0, 8_900] {
        let ids: Vec<_> = (from..from + 30).map(|i| format!("i{i}")).collect();
        let new_items = |from: usize, rng: &mut StdRng| -> Vec<_> {
            ids[from..from + 20].iter().map(|id| (id.clone(), unit(rng))).collect()
        };
        later.push(upsert(&new_items(0, &mut rng)));
        later.push(Command::Delete(DeleteRecords {
            ids: ids[10..30].to_vec(),
            ..Default::default()
        }));
        later.push(upsert(&new_items(10, &mut rng)[10..]));
    }
    for (index, command) in (91..).zip(later.clone()) {
        apply(&leader, index, command);
    }
    let rest: Vec<_> = chunks.collect();
    assert!(!rest.is_empty(), "this test needs a snapshot of several chunks");
    follower
        .install(raft, Box::new(std::iter::once(first).chain(rest)))
        .unwrap();
    for (index, command) in (91..).zip(later) {
        apply(&follower, index, command);
    }
    assert_eq!(leader.stats().image_count, 9_000 - 20);
    assert_eq!(
        (follower.stats().image_count, follower.stats().digest),
        (leader.stats().image_count, leader.stats().digest)
    );
    for (id, old) in [&items[0], &items[8_900]] {
        let hit = &follower.search(old, 1).unwrap()[0];
        assert!(
            hit.id != *id || hit.score < 0.999,
            "{id} is still found by its old embedding"
        );
    }
}

#[test]
fn an_installed_snapshot_replaces_the_old_state() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let leader = open(&from);
    let follower = open(&to);
    let mut history = History::new(seed());
    history.run(&leader, 100);
    apply(&follower, 1, upsert(&[("stale".to_owned(), unit(&mut history.rng))]));
    let (raft, chunks) = leader.snapshot().unwrap();
    follower.install(raft, chunks).unwrap();
    history.check(&follower);
    assert!(follower.get(UID, "stale", &[]).unwrap().is_none());
    assert_eq!(follower.stats().digest, leader.stats().digest);
}

#[test]
fn a_damaged_snapshot_changes_nothing() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let leader = open(&from);
    let follower = open(&to);
    let mut history = History::new(seed());
    history.run(&leader, 50);
    let mut follower_history = History::new(1);
    follower_history.run(&follower, 50);
    let (raft, chunks) = leader.snapshot().unwrap();
    let truncated: Vec<_> = chunks
        .map(|chunk| chunk.map(|bytes| bytes.slice(..bytes.len().saturating_sub(9))))
        .collect();
    assert!(matches!(
        follower.install(raft, Box::new(truncated.into_iter())),
        Err(StateMachineError::Damaged(_))
    ));
    follower_history.check(&follower);
}

#[test]
fn a_snapshot_with_misplaced_items_is_rejected_and_leaves_no_files() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let (leader, follower) = (open(&from), open(&to));
    let mut rng = StdRng::seed_from_u64(seed());
    let images: Vec<_> = (0..100).map(|i| (format!("misplaced {i}"), unit(&mut rng))).collect();
    apply(&leader, 1, upsert(&images));

    let (raft, chunks) = leader.snapshot().unwrap();
    let mut items = Vec::new();
    for mut chunk in chunks.map(Result::unwrap) {
        while !chunk.is_empty() {
            items.push(SnapshotItem::decode_length_delimited(&mut chunk).unwrap());
        }
    }
    let last_record = items.len() - 2;
    for (source, target, reason) in [
        (last_record - 1, last_record, "not in order"),
        (last_record - 2, last_record, "not in order"),
        (0, last_record, "second start"),
        (last_record, 0, "no start"),
    ] {
        let mut items = items.clone();
        items[target] = items[source].clone();
        let chunks = items
            .into_iter()
            .map(|item| Ok(item.encode_length_delimited_to_vec().into()));
        let error = follower.install(raft.clone(), Box::new(chunks)).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
        until("the received records are gone", || {
            files_containing(to.path(), &["misplaced"]).is_empty()
        });
    }
}

/// Runs `work` on another thread and returns its result. Panics with the message `what` instead of hanging forever.
fn with_timeout<T: Send + 'static>(what: &str, work: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, result) = mpsc::channel();
    std::thread::spawn(move || drop(sender.send(work())));
    result.recv_timeout(Duration::from_secs(120)).expect(what)
}

/// If these reads blocked, a node that installs a snapshot would stop responding for all of its groups.
#[test]
fn a_state_serves_status_reads_while_it_installs_a_snapshot() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let leader = open(&from);
    let follower = open(&to);
    let mut history = History::new(seed());
    history.run(&leader, 100);
    let old_image = upsert(&[("old".to_owned(), unit(&mut history.rng))]);
    apply(&follower, 1, old_image.clone());
    let emptied_uid = CollectionUid(UID.0 + 1);
    apply_to(&leader, emptied_uid, 101, old_image);
    apply_to(&leader, emptied_uid, 102, delete(vec!["old".to_owned()]));

    // Performs all reads that a node needs for its peers, the cluster status and the metrics.
    let read_status = |what: &str| {
        let state = follower.clone();
        with_timeout(what, move || {
            let stats = state.stats();
            let digests = state.digest_history();
            assert!(state.index_memory_bytes() > 0 && state.slot_move().0.is_none());
            (stats.image_count, digests.last().unwrap().applied_index)
        })
    };

    let (raft, mut chunks) = leader.snapshot().unwrap();
    // The channel is unbuffered, so sending a chunk completes only after the previous one is installed.
    let (sender, received) = mpsc::sync_channel(0);
    let installing = follower.clone();
    let install = std::thread::spawn(move || installing.install(raft, Box::new(received.into_iter())));
    for chunk in chunks.by_ref().take(5) {
        sender.send(chunk).unwrap();
    }
    assert_eq!(
        read_status("the follower responds while it receives the snapshot"),
        (1, 1)
    );

    // Next, the follower opens the new generation, and looks for a checkpoint of the collection without images. A named
    // pipe in place of the checkpoint's manifest blocks it at that point.
    let checkpoint = to.path().join(format!("checkpoints/1.1/{emptied_uid:016x}.1"));
    std::fs::create_dir_all(&checkpoint).unwrap();
    let pipe = checkpoint.join("manifest");
    assert!(
        std::process::Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    for chunk in chunks {
        sender.send(chunk).unwrap();
    }
    drop(sender);
    let manifest = with_timeout("the follower opens the new state", move || File::create(pipe).unwrap());
    assert_eq!(
        read_status("the follower responds while it opens the new state"),
        (1, 1)
    );

    drop(manifest);
    install.join().unwrap().unwrap();
    history.check(&follower);
}
