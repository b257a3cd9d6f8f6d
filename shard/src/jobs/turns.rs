//! Limits the steps that one node takes at once. A tenant gets half of the turns of each kind, for one step at a time. So however
//! many jobs it has, and however long they are, the job of another tenant waits for a few steps at most.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use omma_common::fair::{ClientSemaphores, FairSemaphore, Permits};
use omma_common::ids::GroupId;
use omma_proto::internal::v1::JobEntry;
use omma_proto::internal::v1::job_entry::Work;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use crate::metadata::jobs::GROUPING;

pub(super) struct Turns {
    /// Two for a tenant: the second one keeps the encoders busy while the first one reads.
    backfills: FairSemaphore,
    filter_jobs: FairSemaphore,
    /// One permit for each collection in each shard group: see [`Turns::lock_filter_steps`].
    filter_steps: ClientSemaphores,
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
            filter_steps: ClientSemaphores::new(1),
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

    /// Waits until no other job by filter is in a step on this collection in this shard group, which takes one step at most.
    ///
    /// A canceled job finishes its current step while the next job in the queue is already running. Without this lock, that
    /// step could overwrite the changes of the later job.
    pub(super) async fn lock_filter_steps(&self, collection_uid: u64, group: GroupId) -> Option<OwnedSemaphorePermit> {
        let key = collection_uid.rotate_left(GroupId::BITS) ^ u64::from(group);
        self.filter_steps.acquire(key, 1).await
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
    fn steps_by_filter_exclude_each_other_only_in_one_collection_and_group() {
        let turns = Turns::new();
        let try_lock = |uid, group| turns.lock_filter_steps(uid, group).now_or_never().flatten();

        let lock = try_lock(1, 2);
        assert!(lock.is_some() && try_lock(1, 2).is_none());
        assert!(try_lock(2, 1).is_some() && try_lock(1, 1).is_some() && try_lock(2, 2).is_some());
        drop(lock);
        assert!(try_lock(1, 2).is_some());
    }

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
