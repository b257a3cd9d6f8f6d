//! Limits the number of job steps that a node runs at once. A step is a short unit of a background job's work.
//!
//! Each kind of job has its own semaphore. A tenant can hold at most half of a semaphore's permits, and releases each
//! permit after one step. No matter how many jobs one tenant runs, other tenants therefore wait only a few steps.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use omma_cluster::uid::CollectionUid;
use omma_common::ids::GroupId;
use omma_metadata::jobs::GROUPING_STAGE;
use omma_proto_internal::v1::JobEntry;
use omma_proto_internal::v1::job_entry::Work;
use omma_server::fair::Permits;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

use crate::limiters::JobLimiters;

/// The permits for the job steps on one node.
pub(super) struct StepPermits {
    limiters: JobLimiters,
    /// The tenants with a duplicate detection job in its grouping phase, which clusters similar images and holds memory
    /// between steps. Each value refers to the guard from [`Self::begin_grouping`], and expires when that is dropped.
    grouping_tenants: Mutex<HashMap<u64, Weak<()>>>,
}

impl StepPermits {
    pub(super) fn new() -> Self {
        Self {
            limiters: JobLimiters::new(),
            grouping_tenants: Mutex::default(),
        }
    }

    /// Waits until a job of `tenant` may take a step.
    pub(super) async fn acquire(&self, job: &JobEntry, tenant: u64) -> Option<Permits> {
        let semaphore = match job.work {
            Some(Work::Backfill(_)) => &self.limiters.backfills,
            Some(Work::FindDuplicates(_)) if job.work == GROUPING_STAGE => &self.limiters.duplicate_groupings,
            Some(Work::FindDuplicates(_)) => &self.limiters.duplicate_searches,
            Some(Work::DeleteMatching(_) | Work::UpdateMatching(_)) | None => &self.limiters.filter_jobs,
        };
        semaphore.acquire(tenant).await
    }

    /// Acquires the lock that serializes the steps of updates and deletions by filter, for one collection in one shard
    /// group. The wait lasts one step at most.
    ///
    /// A canceled job finishes its current step while the next job in the queue is already running. Without this lock,
    /// that step could overwrite the changes of the later job.
    pub(super) async fn lock_filter_steps(
        &self,
        collection_uid: CollectionUid,
        group: GroupId,
    ) -> Option<OwnedSemaphorePermit> {
        // Combine both IDs into one lock key, with the collection in the high half and the group in the low half.
        let key = collection_uid.0.rotate_left(GroupId::BITS) ^ u64::from(group);
        self.limiters.filter_steps.acquire(key, 1).await
    }

    /// Limits a tenant to one grouping phase at a time. Returns a guard, or `None` if the tenant already holds one.
    pub(super) fn begin_grouping(&self, tenant: u64) -> Option<Arc<()>> {
        let mut tenants = self.grouping_tenants.lock();
        tenants.retain(|_, guard| guard.strong_count() > 0);
        if tenants.contains_key(&tenant) {
            return None;
        }

        let guard = Arc::new(());
        tenants.insert(tenant, Arc::downgrade(&guard));
        Some(guard)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    #[test]
    fn steps_by_filter_exclude_each_other_only_in_one_collection_and_group() {
        let permits = StepPermits::new();
        let try_lock = |uid, group| {
            permits
                .lock_filter_steps(CollectionUid(uid), group)
                .now_or_never()
                .flatten()
        };

        let lock = try_lock(1, 2);
        assert!(lock.is_some() && try_lock(1, 2).is_none());
        assert!(try_lock(2, 1).is_some() && try_lock(1, 1).is_some() && try_lock(2, 2).is_some());
        drop(lock);
        assert!(try_lock(1, 2).is_some());
    }

    #[test]
    fn a_hundred_jobs_of_one_tenant_leave_a_permit_of_each_kind_to_another() {
        let permits = StepPermits::new();
        let kinds = [
            Work::Backfill(16),
            Work::DeleteMatching(Default::default()),
            Work::FindDuplicates(1),
        ];
        for work in kinds.map(Some).into_iter().chain([GROUPING_STAGE]) {
            let job = JobEntry {
                work,
                ..JobEntry::default()
            };
            let mut hundred_jobs = Box::pin(join_all((0..100).map(|_| permits.acquire(&job, 1))));
            assert!(
                hundred_jobs.as_mut().now_or_never().is_none() && permits.acquire(&job, 1).now_or_never().is_none()
            );
            assert!(permits.acquire(&job, 2).now_or_never().flatten().is_some(), "{job:?}");
        }
        let guard = permits.begin_grouping(1);
        assert!(permits.begin_grouping(1).is_none() && permits.begin_grouping(2).is_some());
        drop(guard);
        assert!(permits.begin_grouping(1).is_some());
    }
}
