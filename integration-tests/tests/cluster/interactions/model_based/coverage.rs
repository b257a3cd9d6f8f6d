//! Records what a run has exercised, so that it cannot pass without testing anything.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use super::checks::Check;
use super::step::{Outcome, User};

/// An event that every feature must survive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Disruption {
    NodeKill,
    ClusterKill,
    CoordinatorKill,
    AddedGroups,
    RemovedGroups,
    IncrementalRestore,
    Undelete,
}

const DISRUPTIONS: [Disruption; 7] = [
    Disruption::NodeKill,
    Disruption::ClusterKill,
    Disruption::CoordinatorKill,
    Disruption::AddedGroups,
    Disruption::RemovedGroups,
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

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Goal {
    /// A check has exercised its feature directly after a disruption.
    Check(Check, User, Disruption),
    Write(Outcome),
    SubscriptionEvent,
    QuerySampleLoaded,
}

/// Fails unless a run has reached all goals.
pub(super) fn check(reached: &BTreeSet<Goal>) -> Result<()> {
    let mut missing = vec![Goal::SubscriptionEvent, Goal::QuerySampleLoaded];
    missing.extend(OUTCOMES.map(Goal::Write));
    for (check, user) in Check::all() {
        missing.extend(DISRUPTIONS.map(|disruption| Goal::Check(check, user, disruption)));
    }
    missing.retain(|goal| !reached.contains(goal));
    ensure!(missing.is_empty(), "not exercised: {missing:?}");
    Ok(())
}
