//! The operations and faults of which a run consists.

use std::time::Duration;

pub(super) type Id = &'static str;

/// The namespace of [`User::Seller`]. The IDs outside of it have similar prefixes.
pub(super) const NAMESPACE: &str = "a";
pub(super) const PHOTOS: [Id; 9] = ["a/1", "a/2", "a/3", "a/5", "a/6", "a/4", "ab/1", "ab/2", "a"];
/// The frames of two videos, in chronological order.
pub(super) const FRAMES: [Id; 6] = [
    "a/clip#t=0.0",
    "a/clip#t=10.0",
    "a/clip#t=20.0",
    "a/clip#t=30.0",
    "ab/clip#t=0.0",
    "ab/clip#t=10.0",
];
pub(super) const FRAME_SECONDS: f64 = 10.0;
/// The photos share this many image files, so most are duplicates. Each frame has a file of its own.
pub(super) const PHOTO_FILES: usize = 2;
pub(super) const KEYWORD: &str = "kettle";
/// Titles that differ in their length, and in the frequency of [`KEYWORD`].
pub(super) const TITLES: [&str; 4] = [
    "kettle",
    "steel lantern",
    "red kettle spare kettle lid",
    "blue steel kettle",
];
pub(super) const VOTERS: usize = 4;
/// The index of the read replica, which follows the voters.
pub(super) const READ_REPLICA: usize = VOTERS;
pub(super) const NODES: usize = VOTERS + 1;
/// With fewer replicas, a group would be unavailable while a node is down.
pub(super) const MIN_REPLICATION: usize = 3;

/// Returns the namespace of an ID, if it has one. Images of different namespaces are never duplicates.
pub(super) fn namespace_of(id: Id) -> Option<&'static str> {
    id.split_once('/').map(|(namespace, _)| namespace)
}

/// Returns the video and the start time in seconds, or `None` for a photo.
pub(super) fn parse_frame(id: Id) -> Option<(&'static str, f64)> {
    let (video, second) = id.split_once("#t=")?;
    Some((video, second.parse().ok()?))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum User {
    Operator,
    /// Has an API key that is bound to [`NAMESPACE`].
    Seller,
}

impl User {
    pub(super) fn can_access(self, id: Id) -> bool {
        self == Self::Operator || id.starts_with(&format!("{NAMESPACE}/"))
    }
}

/// The values that a client sends for an image.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Values {
    /// The number of the image file.
    pub(super) file: usize,
    pub(super) title: &'static str,
    pub(super) is_public: bool,
    /// Whether the supplied embedding, if any, equals the query embedding. Otherwise, it is orthogonal to it.
    pub(super) is_near: Option<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Change {
    Upsert(Values),
    SetEmbedding { is_near: bool },
    SetPublic(bool),
    SetTitle(&'static str),
    Expire,
    Delete,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Write {
    pub(super) user: User,
    pub(super) id: Id,
    pub(super) external_version: Option<u64>,
    pub(super) change: Change,
}

/// An update or deletion by filter.
#[derive(Debug, Clone, Copy)]
pub(super) struct Job {
    /// Whether the filter matches the public images, or the others.
    pub(super) selects_public: bool,
    /// `SetPublic`, `SetTitle` or `Delete`.
    pub(super) change: Change,
}

/// The response to a [`Write`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Created,
    Updated,
    Unchanged,
    Deleted,
    Stale,
    NotFound,
    Denied,
    /// A restore into the collection is unfinished.
    Refused,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Operation {
    Write(Write),
    Rename {
        user: User,
        from: Id,
        to: Id,
    },
    /// Groups the duplicates, and hides the photo if it has a kept copy.
    Hide(Id),
    /// Starts a job, which stays queued until the jobs are released or awaited.
    QueueJob(Job),
    /// Lets the queued jobs run during the following steps.
    ReleaseJobs,
    /// Waits until all jobs have ended.
    AwaitJobs,
    BackUp,
    DeleteCollection,
    /// Undeletes the deleted collection at this position, counted from the newest.
    Undelete(usize),
    /// Restores the backup at this position, counted from the newest.
    Restore(usize),
    /// Like `Restore`, but leaves the restore unfinished.
    InterruptRestore(usize),
    /// Finishes the interrupted restore, while a client keeps sending this write.
    ResumeRestore(Write),
    /// Sets the number of shard groups. The slots move during the following steps.
    Reshard(usize),
    /// Sets the replication factor. The replicas are added or removed during the following steps.
    Replicate(usize),
    /// Stops the read replica, which deletes its data, and starts it again. It copies during the following steps.
    ReplaceReadReplica,
    /// Starts an erasure, settles, and searches the disks once the erasure is done.
    Erase,
    /// Waits until all nodes run, nothing moves, and all replicas are identical.
    Settle,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Victim {
    /// A shard node, which stays down until the next kill, or until the cluster settles.
    Node(usize),
    /// All shard nodes, which are restarted at once.
    AllNodes,
    /// The coordinator, which is restarted at once.
    Coordinator,
}

/// A SIGKILL that races with an operation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Kill {
    pub(super) victim: Victim,
    /// The time from the start of the operation.
    pub(super) delay: Duration,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) operation: Operation,
    pub(super) kill: Option<Kill>,
}

impl From<Operation> for Step {
    fn from(operation: Operation) -> Self {
        Self { operation, kill: None }
    }
}
