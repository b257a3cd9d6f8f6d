//! Decides which entry of a fair queue is next. Pure.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;

use super::Lane;
use crate::pipeline::virtual_time::VirtualTime;

/// How long a tenant counts as active after it was served.
pub(super) const ACTIVE_TIME: Duration = Duration::from_secs(1);

pub(super) struct State<T> {
    /// The lanes with entries. Among equals, the first is served next.
    pub(super) lanes: VecDeque<(Lane, VecDeque<(Deadline, T)>)>,
    /// The lane of each entry that a thread of this queue works on.
    running: Vec<Lane>,
    /// The lane of each entry that is still in progress elsewhere.
    pub(super) held: Vec<Lane>,
    used: VirtualTime,
    served: LastServed,
    pub(super) closed: bool,
}

/// When tenants were served last.
#[derive(Debug, Default)]
pub(super) struct LastServed {
    /// The last tenant.
    last: Option<(u64, Instant)>,
    /// Any other tenant.
    last_other: Option<Instant>,
}

impl LastServed {
    pub(super) fn mark(&mut self, tenant: u64, now: Instant) {
        if let Some((other, at)) = self.last
            && other != tenant
        {
            self.last_other = Some(at);
        }
        self.last = Some((tenant, now));
    }

    /// Whether a tenant other than `tenant` was served within [`ACTIVE_TIME`].
    pub(super) fn others_active(&self, tenant: u64, now: Instant) -> bool {
        let last = match self.last {
            Some((other, at)) if other != tenant => Some(at),
            _ => self.last_other,
        };
        last.is_some_and(|at| now.saturating_duration_since(at) < ACTIVE_TIME)
    }
}

impl<T> State<T> {
    pub(super) fn new() -> Self {
        let (lanes, running, held, used, served) = Default::default();
        Self {
            lanes,
            running,
            held,
            used,
            served,
            closed: false,
        }
    }

    /// How many entries of its lane would be served before a new one.
    pub(super) fn ahead(&self, lane: Lane, deadline: Deadline) -> usize {
        let own = self.lanes.iter().find(|(other, _)| *other == lane);
        own.map_or(0, |(_, entries)| {
            entries.partition_point(|(due, _)| !lane.flow.urgent || *due <= deadline)
        })
    }

    pub(super) fn push(&mut self, lane: Lane, deadline: Deadline, entry: T) {
        let at = self.ahead(lane, deadline);
        match self.lanes.iter_mut().find(|(other, _)| *other == lane) {
            Some((_, entries)) => entries.insert(at, (deadline, entry)),
            None => self.lanes.push_back((lane, VecDeque::from([(deadline, entry)]))),
        }
    }

    /// Takes the next entry, if one may be taken.
    pub(super) fn take(
        &mut self,
        max_per_tenant: usize,
        now: Instant,
        is_ready: &impl Fn(&T) -> bool,
    ) -> Option<(Lane, T)> {
        let candidates = self.lanes.iter().enumerate().filter(|(_, (lane, entries))| {
            self.may_start(*lane, max_per_tenant, now) && entries.front().is_some_and(|(_, first)| is_ready(first))
        });
        // Work is charged when it ends, so what is in progress counts first.
        let rank = |tenant| (self.in_progress(tenant).count(), self.used.of(tenant));
        let (at, _) = candidates.min_by_key(|(_, (lane, _))| rank(lane.flow.client))?;
        let (lane, mut entries) = self.lanes.remove(at)?;
        let (_, entry) = entries.pop_front()?;
        if !entries.is_empty() {
            self.lanes.push_back((lane, entries));
        }
        self.running.push(lane);
        self.used.start(lane.flow.client);
        self.served.mark(lane.flow.client, now);
        Some((lane, entry))
    }

    /// A tenant has at most `most` threads, and as many entries in progress for each set of models. While others are active, it
    /// has one fewer for all models together, and beside them one query, which need not wait for its writes to a slow model.
    fn may_start(&self, Lane { flow, models }: Lane, most: usize, now: Instant) -> bool {
        let own = || self.in_progress(flow.client);
        let is_alone = !self.served.others_active(flow.client, now);
        let limit = if is_alone { most } else { most.saturating_sub(1).max(1) };
        let is_only_query = flow.urgent && !own().any(|other| other.flow.urgent);
        self.running
            .iter()
            .filter(|other| other.flow.client == flow.client)
            .count()
            < limit
            && own()
                .filter(|other| other.models == models || !(is_alone || is_only_query))
                .count()
                < limit
    }

    fn in_progress(&self, tenant: u64) -> impl Iterator<Item = &Lane> {
        self.running
            .iter()
            .chain(&self.held)
            .filter(move |lane| lane.flow.client == tenant)
    }

    pub(super) fn done(&mut self, lane: Lane, took: Duration, now: Instant) {
        remove_one(&mut self.running, lane);
        self.used.charge(lane.flow.client, took);
        self.served.mark(lane.flow.client, now);
    }

    pub(super) fn release(&mut self, lane: Lane, now: Instant) {
        remove_one(&mut self.held, lane);
        self.served.mark(lane.flow.client, now);
    }
}

fn remove_one(lanes: &mut Vec<Lane>, lane: Lane) {
    if let Some(at) = lanes.iter().position(|other| *other == lane) {
        lanes.swap_remove(at);
    }
}
