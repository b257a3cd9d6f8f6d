//! Queues for jobs that must not overlap. They run one at a time, in the order in which they were accepted.
//!
//! Only the job at the head of a queue runs. It blocks the queue until it is done or canceled, even while it is paused
//! or has failed. There are two reasons: later jobs may rely on the head job's changes, and if they ran first, the head
//! job could overwrite their changes when it is resumed.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use std::collections::HashMap;

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto::v1::JobState;
use omma_proto_internal::v1::{JobEntry, Metadata};

use super::duplicates::inherit_cursors;
use super::{finds_duplicates, has_ended, has_filter};

/// One of a collection's job queues. Backfills, which compute a field for existing images, can run concurrently and
/// have no queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Queue {
    /// Updates and deletions by filter.
    ByFilter(CollectionUid),
    /// Searches for duplicates.
    Duplicates(CollectionUid),
}

impl Queue {
    /// The queue that a job is in. `None` for backfills, and for jobs that have ended.
    fn containing(job: &JobEntry) -> Option<Self> {
        if has_ended(job) {
            None
        } else if has_filter(job) {
            Some(Self::ByFilter(job.uid()))
        } else if finds_duplicates(job) {
            Some(Self::Duplicates(job.uid()))
        } else {
            None
        }
    }

    pub(super) fn contains(self, job: &JobEntry) -> bool {
        Self::containing(job) == Some(self)
    }

    /// The jobs in this queue, starting with its head.
    pub(super) fn jobs(self, metadata: &Metadata) -> impl Iterator<Item = &JobEntry> {
        metadata.jobs.iter().filter(move |job| self.contains(job))
    }
}

/// Starts every queued job that has no job ahead of it. For every other queued job, sets `blocking_job_id` to the head
/// of its queue. A `blocking_job_id` of 0 means that the job is not blocked.
pub(super) fn advance(metadata: &mut Metadata) {
    let mut heads: HashMap<Queue, u64> = HashMap::new();
    for position in 0..metadata.jobs.len() {
        let job: &JobEntry = &metadata.jobs[position];
        let head_id = match Queue::containing(job) {
            Some(queue) => *heads.entry(queue).or_insert(job.id),
            None => job.id,
        };

        // Changing a job copies it, so leave the others alone.
        let is_queued = job.state() == JobState::Queued;
        let blocking_job_id = if is_queued && head_id != job.id { head_id } else { 0 };
        if job.blocking_job_id != blocking_job_id {
            metadata.jobs[position].blocking_job_id = blocking_job_id;
        }
        if is_queued && blocking_job_id == 0 {
            metadata.jobs[position].set_state(JobState::Running);
            inherit_cursors(metadata, position);
        }
    }
}
