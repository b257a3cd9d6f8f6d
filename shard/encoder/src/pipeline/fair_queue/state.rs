//! The scheduling policy of a fair queue, separated from locking and blocking.
//!
//! A flow is the unit of fair queuing: either the queries or the writes of one tenant. Query flows are "urgent".
//! A lane is the sub-queue for the images of one flow that need the same set of models.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_server::fair::VirtualTime;

use super::Lane;

/// How long a tenant counts as active after it was served.
pub(super) const ACTIVITY_WINDOW: Duration = Duration::from_secs(1);

pub(super) struct State<T> {
    /// The non-empty lanes with their entries. Among lanes of equal priority, the first is served and then moved to the
    /// back, so that they take turns.
    pub(super) lanes: VecDeque<(Lane, VecDeque<(Deadline, T)>)>,
    /// The lane of each entry that a thread of this queue works on.
    running: Vec<Lane>,
    /// The lane of each entry that has moved on from decoding to inference, but still counts toward its tenant's limit.
    pub(super) running_elsewhere: Vec<Lane>,
    /// The thread time that each tenant has used, relative to the most recently served tenant.
    usage: VirtualTime,
    last_served: LastServed,
    /// The most queries, and the most other entries, that may be running.
    pub(super) max_per_urgency: usize,
    pub(super) is_closed: bool,
}

/// Tracks when tenants were last served.
#[derive(Debug, Default)]
pub(super) struct LastServed {
    /// The most recently served tenant, and when it was served.
    last_service: Option<(u64, Instant)>,
    /// When any other tenant was last served.
    other_tenant_served_at: Option<Instant>,
}

impl LastServed {
    pub(super) fn record(&mut self, tenant: u64, now: Instant) {
        if let Some((other, served_at)) = self.last_service
            && other != tenant
        {
            self.other_tenant_served_at = Some(served_at);
        }
        self.last_service = Some((tenant, now));
    }

    /// Whether a tenant other than `tenant` was served within [`ACTIVITY_WINDOW`].
    pub(super) fn is_other_tenant_active(&self, tenant: u64, now: Instant) -> bool {
        let last_service = match self.last_service {
            Some((other, served_at)) if other != tenant => Some(served_at),
            _ => self.other_tenant_served_at,
        };
        last_service.is_some_and(|served_at| now.saturating_duration_since(served_at) < ACTIVITY_WINDOW)
    }
}

impl<T> State<T> {
    pub(super) fn new() -> Self {
        Self {
            lanes: VecDeque::new(),
            running: Vec::new(),
            running_elsewhere: Vec::new(),
            usage: VirtualTime::default(),
            last_served: LastServed::default(),
            max_per_urgency: usize::MAX,
            is_closed: false,
        }
    }

    /// Returns how many entries of `lane` would be served before a new entry with `deadline`. Queries are ordered by
    /// deadline, whereas a write always goes to the end of its lane.
    pub(super) fn entries_ahead(&self, lane: Lane, deadline: Deadline) -> usize {
        let queued_lane = self.lanes.iter().find(|(other, _)| *other == lane);
        queued_lane.map_or(0, |(_, entries)| {
            entries.partition_point(|(entry_deadline, _)| !lane.flow.is_urgent || *entry_deadline <= deadline)
        })
    }

    pub(super) fn push(&mut self, lane: Lane, deadline: Deadline, entry: T) {
        let index = self.entries_ahead(lane, deadline);
        match self.lanes.iter_mut().find(|(other, _)| *other == lane) {
            Some((_, entries)) => entries.insert(index, (deadline, entry)),
            None => self.lanes.push_back((lane, VecDeque::from([(deadline, entry)]))),
        }
    }

    /// Takes the next entry that is ready and within all limits.
    pub(super) fn take(
        &mut self,
        max_per_tenant: usize,
        now: Instant,
        is_ready: &impl Fn(&T) -> bool,
    ) -> Option<(Lane, T)> {
        let candidates = self.lanes.iter().enumerate().filter(|(_, (lane, entries))| {
            let equally_urgent = |other: &&Lane| other.flow.is_urgent == lane.flow.is_urgent;
            self.running.iter().filter(equally_urgent).count() < self.max_per_urgency
                && self.may_start(*lane, max_per_tenant, now)
                && entries.front().is_some_and(|(_, first_entry)| is_ready(first_entry))
        });
        // Serve the tenant with the fewest entries in progress, and break ties by the lowest usage. Usage alone would
        // not be enough, because it does not include an entry until that entry has finished.
        let rank = |tenant| (self.in_progress(tenant).count(), self.usage.get(tenant));
        let (index, _) = candidates.min_by_key(|(_, (lane, _))| rank(lane.flow.tenant))?;

        let (lane, mut entries) = self.lanes.remove(index)?;
        let (_, entry) = entries.pop_front()?;
        if !entries.is_empty() {
            self.lanes.push_back((lane, entries));
        }

        self.running.push(lane);
        // Make all usage values relative to this tenant's usage.
        self.usage.advance_to(lane.flow.tenant);
        self.last_served.record(lane.flow.tenant, now);
        Some((lane, entry))
    }

    /// Whether an entry of the lane is within its tenant's concurrency limit.
    ///
    /// The limit is `max_per_tenant`, or one less while other tenants are active. It applies to two counts:
    ///
    /// 1. The threads of this queue that the tenant occupies.
    /// 2. The tenant's entries in progress, including those in `running_elsewhere`.
    ///
    /// While no other tenant is active, the second count only includes entries that need the same models as `lane`. It
    /// does not apply to a tenant's only query, which thus need not wait for the inference of the tenant's writes.
    fn may_start(&self, lane: Lane, max_per_tenant: usize, now: Instant) -> bool {
        let flow = lane.flow;
        let is_only_tenant = !self.last_served.is_other_tenant_active(flow.tenant, now);
        let limit = if is_only_tenant {
            max_per_tenant
        } else {
            max_per_tenant.saturating_sub(1).max(1)
        };

        let thread_count = self
            .running
            .iter()
            .filter(|other| other.flow.tenant == flow.tenant)
            .count();
        if thread_count >= limit {
            return false;
        }

        let is_only_query = flow.is_urgent && !self.in_progress(flow.tenant).any(|other| other.flow.is_urgent);
        let entries = self
            .in_progress(flow.tenant)
            .filter(|other| other.model_set_id == lane.model_set_id || !is_only_tenant)
            .count();
        is_only_query || entries < limit
    }

    fn in_progress(&self, tenant: u64) -> impl Iterator<Item = &Lane> {
        self.running
            .iter()
            .chain(&self.running_elsewhere)
            .filter(move |lane| lane.flow.tenant == tenant)
    }

    /// Records that a thread of this queue has finished an entry, and adds `elapsed` to the tenant's usage.
    pub(super) fn finish(&mut self, lane: Lane, elapsed: Duration, now: Instant) {
        remove_one(&mut self.running, lane);
        self.usage.charge(lane.flow.tenant, elapsed);
        self.last_served.record(lane.flow.tenant, now);
    }

    /// Records that an entry in `running_elsewhere` has finished, so that it no longer counts toward the limit.
    pub(super) fn release(&mut self, lane: Lane, now: Instant) {
        remove_one(&mut self.running_elsewhere, lane);
        self.last_served.record(lane.flow.tenant, now);
    }
}

fn remove_one(lanes: &mut Vec<Lane>, lane: Lane) {
    if let Some(index) = lanes.iter().position(|other| *other == lane) {
        lanes.swap_remove(index);
    }
}
