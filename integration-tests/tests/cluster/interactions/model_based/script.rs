//! The fixed steps with which every run begins. They ensure that no seed leaves a feature untested.

use std::time::Duration;

use super::step::{
    Change, FRAMES, Id, Job, Kill, MIN_REPLICATION, Operation, PHOTO_FILES, PHOTOS, Step, TITLES, User, VOTERS, Values,
    Victim, Write,
};

pub(super) fn steps() -> Vec<Step> {
    let operations = regressions().into_iter().chain(frames_and_versions());
    operations
        .map(Step::from)
        .chain(disruptions())
        .chain(job_races())
        .chain(restore_races())
        .collect()
}

/// The kept copy of a hidden image is renamed, deleted, replaced and expired. Then an upsert matches the subscription
/// only through an embedding that it inherits. Another namespace has a copy of the last hidden image.
fn regressions() -> Vec<Operation> {
    let [a, b, c, d, e, ..] = PHOTOS;
    let user = User::Operator;
    vec![
        write(a, upsert(0)),
        write(b, upsert_with_embedding(0)),
        Operation::Hide(b),
        Operation::Rename { user, from: a, to: c },
        Operation::Rename { user, from: b, to: d },
        write(c, Change::Delete),
        write(a, upsert(0)),
        Operation::Hide(a),
        write(a, upsert(1)),
        write(e, upsert(1)),
        write(e, Change::SetPublic(false)),
        Operation::Hide(e),
        write(a, Change::Expire),
        write(e, Change::SetEmbedding { is_near: true }),
        write(e, upsert(1)),
        write(e, upsert(1)),
        write(a, upsert(1)),
        write("ab/2", upsert(1)),
        Operation::Hide(e),
    ]
}

/// Stores both videos and a tombstone, and sends writes that must be rejected.
fn frames_and_versions() -> Vec<Operation> {
    let mut operations = Vec::new();
    for (position, id) in FRAMES.into_iter().enumerate() {
        operations.push(write(id, upsert_with_embedding(PHOTO_FILES + position)));
    }
    operations.extend([
        seller_write("a/4", 2, Change::Delete),
        seller_write("a/4", 2, upsert(0)),
        seller_write("ab/1", 1, Change::Delete),
    ]);
    operations
}

/// Takes a collection that uses every feature through kills, resharding, new and removed replicas, erasures, a restore
/// and an undelete.
fn disruptions() -> Vec<Step> {
    let split_moment = seller_write(FRAMES[2], 1, Change::SetEmbedding { is_near: false });
    let change_title = seller_write(FRAMES[0], 1, Change::SetTitle(TITLES[0]));
    vec![
        Operation::BackUp.into(),
        Operation::Reshard(3).into(),
        Operation::Replicate(VOTERS).into(),
        with_kill(split_moment, Victim::Node(0)),
        with_kill(Operation::Erase, Victim::Node(1)),
        Operation::ReplaceReadReplica.into(),
        Operation::Settle.into(),
        Operation::BackUp.into(),
        with_kill(change_title, Victim::Coordinator),
        Operation::DeleteCollection.into(),
        Operation::Restore(0).into(),
        Operation::Reshard(2).into(),
        // The restore has undone this write, so it is not stale.
        with_kill(change_title, Victim::AllNodes),
        Operation::Replicate(MIN_REPLICATION).into(),
        Operation::ReplaceReadReplica.into(),
        with_kill(Operation::Erase, Victim::AllNodes),
        Operation::DeleteCollection.into(),
        Operation::Undelete(1).into(),
    ]
}

/// Races every kind of write against a queue of jobs, first with an update at its head, and then with a deletion.
/// Processes are killed and slots move before the jobs run, and while they run.
fn job_races() -> Vec<Step> {
    let [a, b, c, d, e, f, g, ..] = PHOTOS;
    let private = Change::Upsert(Values {
        is_public: false,
        ..values(0)
    });
    let queue = |selects_public, change| Operation::QueueJob(Job { selects_public, change });

    let mut steps = Vec::new();
    for (change, groups, victim) in [
        (Change::SetTitle(TITLES[2]), 3, Victim::Node(1)),
        (Change::Delete, 2, Victim::AllNodes),
    ] {
        let before_jobs = [a, b, c, d].map(|id| write(id, upsert_with_embedding(0)));
        steps.extend(before_jobs.map(Step::from));
        steps.extend([write(e, private), write(f, private), write(g, Change::Delete)].map(Step::from));
        steps.extend([
            queue(true, change).into(),
            write(a, upsert(1)).into(),
            write(b, Change::SetPublic(false)).into(),
            Operation::Reshard(groups).into(),
            with_kill(write(c, Change::SetTitle(TITLES[3])), Victim::Coordinator),
            write(d, Change::Delete).into(),
            write(e, Change::SetPublic(true)).into(),
            write(g, upsert(0)).into(),
            queue(false, Change::SetPublic(true)).into(),
            Operation::Settle.into(),
            with_kill(Operation::ReleaseJobs, victim),
            write(f, Change::SetTitle(TITLES[1])).into(),
            Operation::AwaitJobs.into(),
        ]);
    }
    steps
}

/// Races three writes against interrupted restores: one revives a tombstone's ID, one updates an image, and one deletes
/// an image. Processes are killed and slots move while the restores are unfinished.
fn restore_races() -> Vec<Step> {
    let races: [(Write, usize, Victim); 3] = [
        (versioned_write(User::Seller, "a/4", 9, upsert(0)), 3, Victim::AllNodes),
        (
            operator_write(FRAMES[1], Change::SetTitle(TITLES[1])),
            2,
            Victim::Coordinator,
        ),
        (operator_write(FRAMES[0], Change::Delete), 2, Victim::Node(2)),
    ];

    let mut steps = Vec::new();
    for (write, groups, victim) in races {
        steps.extend([
            Operation::DeleteCollection.into(),
            Operation::InterruptRestore(0).into(),
            with_kill(Operation::Reshard(groups), victim),
        ]);
        // In the last race, the node stays down.
        if !matches!(victim, Victim::Node(_)) {
            steps.push(Operation::Settle.into());
        }
        steps.push(Operation::ResumeRestore(write).into());
    }
    steps
}

fn values(file: usize) -> Values {
    Values {
        file,
        title: TITLES[file % TITLES.len()],
        is_public: true,
        is_near: None,
    }
}

fn upsert(file: usize) -> Change {
    Change::Upsert(values(file))
}

fn upsert_with_embedding(file: usize) -> Change {
    Change::Upsert(Values {
        is_near: Some(true),
        ..values(file)
    })
}

fn write(id: Id, change: Change) -> Operation {
    Operation::Write(operator_write(id, change))
}

fn operator_write(id: Id, change: Change) -> Write {
    Write {
        user: User::Operator,
        id,
        external_version: None,
        change,
    }
}

fn seller_write(id: Id, version: u64, change: Change) -> Operation {
    Operation::Write(versioned_write(User::Seller, id, version, change))
}

fn versioned_write(user: User, id: Id, version: u64, change: Change) -> Write {
    Write {
        user,
        id,
        external_version: Some(version),
        change,
    }
}

fn with_kill(operation: Operation, victim: Victim) -> Step {
    let delay = Duration::from_millis(10);
    Step {
        operation,
        kill: Some(Kill { victim, delay }),
    }
}
