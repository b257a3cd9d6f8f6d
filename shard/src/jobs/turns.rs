//! Limits the steps that one node takes at once. A tenant gets half of the turns of each kind, for one step at a time. So however
//! many jobs it has, and however long they are, the job of another tenant waits for a few steps at most.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use omma_common::fair::{FairSemaphore, Permits};
use omma_proto::internal::v1::JobEntry;
use omma_proto::internal::v1::job_entry::Work;
use parking_lot::Mutex;

use crate::metadata::jobs::GROUPING;

pub(super) struct Turns {
    /// Two for a tenant: the second one keeps the encoders busy while the first one reads.
    backfills: FairSemaphore,
    filter_jobs: FairSemaphore,
    /// One for a tenant: its searches have the priority of requests.
    matches: FairSemaphore,
    groupings: FairSemaphore,
    /// The tenants that have begun a grouping, which keeps its memory between its steps.
    grouping_tenants: Mutex<HashMap<u64, Weak<()>>>,
}

impl Turns {
    pub(super) fn new() -> Self {
        // The limit of jobs bounds the queues.
        let [backfills, filter_jobs, matches, groupings] =
            [4, 8, 2, 2].map(|turns| FairSemaphore::new(turns, usize::MAX));
        Self {
            backfills,
            filter_jobs,
            matches,
            groupings,
            grouping_tenants: Mutex::default(),
        }
    }

    /// Waits until a job of `tenant` may take a step.
    pub(super) async fn take(&self, job: &JobEntry, tenant: u64) -> Option<Permits> {
        let turns = match job.work {
            Some(Work::Backfill(_)) => &self.backfills,
            Some(Work::FindDuplicates(_)) if job.work == GROUPING => &self.groupings,
            Some(Work::FindDuplicates(_)) => &self.matches,
            Some(Work::DeleteMatching(_) | Work::UpdateMatching(_)) | None => &self.filter_jobs,
        };
        turns.acquire(tenant).await
    }

    /// Lets a tenant begin a grouping, unless the result of an earlier call for it still exists.
    pub(super) fn begin_grouping(&self, tenant: u64) -> Option<Arc<()>> {
        let mut tenants = self.grouping_tenants.lock();
        tenants.retain(|_, held| held.strong_count() > 0);
        let held = (!tenants.contains_key(&tenant)).then(Arc::default)?;
        tenants.insert(tenant, Arc::downgrade(&held));
        Some(held)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    #[test]
    fn a_hundred_jobs_of_one_tenant_leave_a_turn_of_each_kind_to_another() {
        let turns = Turns::new();
        let kinds = [
            Work::Backfill(16),
            Work::DeleteMatching(Default::default()),
            Work::FindDuplicates(1),
        ];
        for work in kinds.map(Some).into_iter().chain([GROUPING]) {
            let job = JobEntry {
                work,
                ..JobEntry::default()
            };
            let mut hundred = Box::pin(join_all((0..100).map(|_| turns.take(&job, 1))));
            assert!(hundred.as_mut().now_or_never().is_none() && turns.take(&job, 1).now_or_never().is_none());
            assert!(turns.take(&job, 2).now_or_never().flatten().is_some(), "{job:?}");
        }
        let long = turns.begin_grouping(1);
        assert!(turns.begin_grouping(1).is_none() && turns.begin_grouping(2).is_some());
        drop(long);
        assert!(turns.begin_grouping(1).is_some());
    }
}
