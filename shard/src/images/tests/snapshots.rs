//! Snapshots that are read while more entries are applied, and installed while the state is asked for its counters.

use std::fs::File;
use std::sync::mpsc;
use std::time::Duration;

use omma_proto::internal::v1::DeleteRecords;
use omma_proto::internal::v1::image_command::Command;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::{History, UID, apply, open, put, seed, unit};
use crate::group::state_machine::{StateError, StateMachine};

#[test]
fn a_snapshot_read_while_more_is_applied_leads_to_the_same_state() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (leader, follower) = (open(&from), open(&to));
    let mut history = History::new(seed());
    history.run(&leader, 400);

    let (raft, chunks) = leader.snapshot().unwrap();
    assert_eq!(raft[..], 400u64.to_le_bytes());
    let digest = leader.stats().digest;
    let later = history.run(&leader, 200);
    follower.install(raft, chunks).unwrap();

    assert_eq!(follower.stats().digest, digest, "nothing that came later is in it");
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
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (leader, follower) = (open(&from), open(&to));
    let mut rng = StdRng::seed_from_u64(seed());
    let items: Vec<_> = (0..9_000).map(|i| (format!("i{i}"), unit(&mut rng))).collect();
    for (index, chunk) in (1..).zip(items.chunks(100)) {
        apply(&leader, index, put(chunk));
    }
    let (raft, mut chunks) = leader.snapshot().unwrap();
    let first = chunks.next().unwrap();

    // For some images that were read already and some that were not: replaced; replaced and deleted; deleted and put
    // again.
    let mut later = vec![];
    for from in [0, 8_900] {
        let ids: Vec<_> = (from..from + 30).map(|i| format!("i{i}")).collect();
        let some = |from: usize, rng: &mut StdRng| -> Vec<_> {
            ids[from..from + 20].iter().map(|id| (id.clone(), unit(rng))).collect()
        };
        later.push(put(&some(0, &mut rng)));
        later.push(Command::Delete(DeleteRecords {
            ids: ids[10..30].to_vec(),
            ..Default::default()
        }));
        later.push(put(&some(10, &mut rng)[10..]));
    }
    for (index, command) in (91..).zip(later.clone()) {
        apply(&leader, index, command);
    }
    let rest: Vec<_> = chunks.collect();
    assert!(!rest.is_empty(), "the snapshot must be read in several pieces for this");
    follower
        .install(raft, Box::new(std::iter::once(first).chain(rest)))
        .unwrap();
    for (index, command) in (91..).zip(later) {
        apply(&follower, index, command);
    }
    assert_eq!(leader.stats().images, 9_000 - 20);
    assert_eq!(
        (follower.stats().images, follower.stats().digest),
        (leader.stats().images, leader.stats().digest)
    );
    for (id, old) in [&items[0], &items[8_900]] {
        let hit = &follower.search(old, 1).unwrap()[0];
        assert!(hit.id != *id || hit.score < 0.999, "{id} is found where it was");
    }
}

#[test]
fn an_installed_snapshot_replaces_the_old_state() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (leader, follower) = (open(&from), open(&to));
    let mut history = History::new(seed());
    history.run(&leader, 100);
    apply(&follower, 1, put(&[("stale".to_owned(), unit(&mut history.rng))]));
    let (raft, chunks) = leader.snapshot().unwrap();
    follower.install(raft, chunks).unwrap();
    history.check(&follower);
    assert!(follower.get(UID, "stale", &[]).unwrap().is_none());
    assert_eq!(follower.stats().digest, leader.stats().digest);
}

#[test]
fn a_damaged_snapshot_changes_nothing() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (leader, follower) = (open(&from), open(&to));
    let mut history = History::new(seed());
    history.run(&leader, 50);
    let mut own = History::new(1);
    own.run(&follower, 50);
    let (raft, chunks) = leader.snapshot().unwrap();
    let cut: Vec<_> = chunks
        .map(|c| c.map(|b| b.slice(..b.len().saturating_sub(9))))
        .collect();
    assert!(matches!(
        follower.install(raft, Box::new(cut.into_iter())),
        Err(StateError::Damaged { .. })
    ));
    own.check(&follower);
}

/// The result of `work`, which runs on another thread, so that a test fails instead of waiting for ever.
fn in_time<T: Send + 'static>(what: &str, work: impl FnOnce() -> T + Send + 'static) -> T {
    let (send, result) = mpsc::channel();
    std::thread::spawn(move || drop(send.send(work())));
    result.recv_timeout(Duration::from_secs(120)).expect(what)
}

/// Otherwise a node that installs a snapshot would be silent for all its groups.
#[test]
fn a_state_answers_while_it_installs_a_snapshot() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (leader, follower) = (open(&from), open(&to));
    let mut history = History::new(seed());
    history.run(&leader, 100);
    apply(&follower, 1, put(&[("old".to_owned(), unit(&mut history.rng))]));
    // Everything that a node reads of its states for peers, the cluster status and metrics.
    let answer = |what: &str| {
        let state = follower.clone();
        in_time(what, move || {
            let (stats, digests) = (state.stats(), state.digest_history());
            assert!(state.index_memory_bytes() > 0 && state.slot_move().0.is_none());
            (stats.images, digests.last().unwrap().applied_index)
        })
    };

    let (raft, mut chunks) = leader.snapshot().unwrap();
    // Without a buffer: a chunk is sent when the one before it is installed.
    let (send, received) = mpsc::sync_channel(0);
    let installing = follower.clone();
    let install = std::thread::spawn(move || installing.install(raft, Box::new(received.into_iter())));
    chunks.by_ref().take(5).for_each(|chunk| send.send(chunk).unwrap());
    assert_eq!(answer("it answers while it receives the snapshot"), (1, 1));

    // Then it opens the new state: it looks for a checkpoint, and reads every embedding. A pipe in place of the checkpoint's
    // manifest makes it wait there.
    let checkpoint = to.path().join(format!("checkpoints/1.1/{UID:016x}.1"));
    std::fs::create_dir_all(&checkpoint).unwrap();
    let pipe = checkpoint.join("manifest");
    assert!(
        std::process::Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    chunks.for_each(|chunk| send.send(chunk).unwrap());
    drop(send);
    let manifest = in_time("it opens the new state", move || File::create(pipe).unwrap());
    assert_eq!(answer("it answers while it opens the new state"), (1, 1));

    drop(manifest);
    install.join().unwrap().unwrap();
    history.check(&follower);
}
