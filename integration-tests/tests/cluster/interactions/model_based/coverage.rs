//! Records what a run has exercised, so that it cannot pass without testing anything.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use omma_proto::v1::EventKind;

use super::checks::Check;
use super::step::{Change, Outcome, User};

/// An event that every feature must survive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Disruption {
    NodeKill,
    ClusterKill,
    CoordinatorKill,
    AddedGroups,
    RemovedGroups,
    AddedReplicas,
    RemovedReplicas,
    NewReadReplica,
    Erasure,
    IncrementalRestore,
    Undelete,
}

const DISRUPTIONS: [Disruption; 11] = [
    Disruption::NodeKill,
    Disruption::ClusterKill,
    Disruption::CoordinatorKill,
    Disruption::AddedGroups,
    Disruption::RemovedGroups,
    Disruption::AddedReplicas,
    Disruption::RemovedReplicas,
    Disruption::NewReadReplica,
    Disruption::Erasure,
    Disruption::IncrementalRestore,
    Disruption::Undelete,
];
const OUTCOMES: [Outcome; 7] = [
    Outcome::Created,
    Outcome::Updated,
    Outcome::Unchanged,
    Outcome::Deleted,
    Outcome::Stale,
    Outcome::NotFound,
    Outcome::Denied,
];

/// The disruptions that must hit the races of jobs and of restores against writes.
const RACE_DISRUPTIONS: [Disruption; 5] = [
    Disruption::NodeKill,
    Disruption::ClusterKill,
    Disruption::CoordinatorKill,
    Disruption::AddedGroups,
    Disruption::RemovedGroups,
];

/// The disruptions that must overlap with an erasure.
const ERASURE_DISRUPTIONS: [Disruption; 7] = [
    Disruption::NodeKill,
    Disruption::ClusterKill,
    Disruption::AddedGroups,
    Disruption::RemovedGroups,
    Disruption::AddedReplicas,
    Disruption::RemovedReplicas,
    Disruption::NewReadReplica,
];

/// A [`Change`] without its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum WriteKind {
    Upsert,
    /// Sets the attribute that the filters of jobs test.
    SetPublic,
    SetOther,
    Delete,
}

impl From<Change> for WriteKind {
    fn from(change: Change) -> Self {
        match change {
            Change::Upsert(_) => Self::Upsert,
            Change::SetPublic(_) | Change::Expire => Self::SetPublic,
            Change::SetTitle(_) | Change::SetEmbedding { .. } => Self::SetOther,
            Change::Delete => Self::Delete,
        }
    }
}

/// A write that has overtaken a queued job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Race {
    pub(super) job: WriteKind,
    /// Whether the image matched the job's filter when the job was accepted.
    pub(super) is_selected: bool,
    pub(super) write: WriteKind,
}

/// Returns every write to a selected image, and the writes that can make another image match.
fn required_races() -> Vec<Race> {
    use WriteKind::{Delete, SetOther, SetPublic, Upsert};
    let mut races = Vec::new();
    for job in [SetOther, Delete] {
        let race = |is_selected, write| Race {
            job,
            is_selected,
            write,
        };
        races.extend([Upsert, SetPublic, SetOther, Delete].map(|write| race(true, write)));
        races.extend([Upsert, SetPublic].map(|write| race(false, write)));
    }
    races
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Goal {
    JobRace(Race),
    /// A disruption has hit unfinished jobs that a write had overtaken.
    DisruptedJobRace(Disruption),
    /// A write to an ID in the backup was refused during a restore, and was repeated until the restore had finished.
    RestoreRace(WriteKind),
    /// A disruption has hit an unfinished restore.
    DisruptedRestoreRace(Disruption),
    /// A check has exercised its feature directly after a disruption.
    Check(Check, User, Disruption),
    Write(Outcome),
    SubscriptionEvent,
    QuerySampleLoaded,
    FeedEvent(EventKind),
    /// The feed's cache had images directly after a disruption.
    Feed(Disruption),
    /// The disks had deleted data before an erasure.
    DeletedDataOnDisk,
    DisruptedErasure(Disruption),
    /// A new replica has received a vector index, instead of building it.
    ShippedSegments,
}

/// Fails unless a run has reached all goals.
pub(super) fn check(reached: &BTreeSet<Goal>) -> Result<()> {
    let mut missing = vec![
        Goal::SubscriptionEvent,
        Goal::QuerySampleLoaded,
        Goal::DeletedDataOnDisk,
        Goal::ShippedSegments,
    ];
    missing.extend([EventKind::Matched, EventKind::Unmatched, EventKind::Deleted].map(Goal::FeedEvent));
    missing.extend(DISRUPTIONS.map(Goal::Feed));
    missing.extend(ERASURE_DISRUPTIONS.map(Goal::DisruptedErasure));
    missing.extend(required_races().into_iter().map(Goal::JobRace));
    missing.extend(RACE_DISRUPTIONS.map(Goal::DisruptedJobRace));
    missing.extend([WriteKind::Upsert, WriteKind::SetOther, WriteKind::Delete].map(Goal::RestoreRace));
    missing.extend(RACE_DISRUPTIONS.map(Goal::DisruptedRestoreRace));
    missing.extend(OUTCOMES.map(Goal::Write));
    for (check, user) in Check::all() {
        missing.extend(DISRUPTIONS.map(|disruption| Goal::Check(check, user, disruption)));
    }
    missing.retain(|goal| !reached.contains(goal));
    ensure!(missing.is_empty(), "not exercised: {missing:?}");
    Ok(())
}
