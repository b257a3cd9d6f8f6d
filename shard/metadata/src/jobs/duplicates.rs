//! The records of duplicate detection jobs. Such a job has two stages, and continues where the previous one stopped.

use std::collections::HashMap;

use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto::v1::JobState;
use omma_proto_internal::v1::job_entry::Work;
use omma_proto_internal::v1::{CompleteDuplicates, DuplicatesStage, JobEntry, JobProgress, Metadata, StartDuplicates};

use super::queue::Queue;
use super::{add, end_matching_jobs, live_collection};
use crate::effect::{ChangeResult, CommandResult, Effect};

/// The first stage of finding duplicates, in which each shard group looks for the copies of its images.
const MATCHING_STAGE: Work = Work::FindDuplicates(DuplicatesStage::Matching as i32);
/// The second stage of finding duplicates, which clusters the copies into duplicate groups. The constant is an
/// `Option` so that it can be compared with `JobEntry::work` directly.
pub const GROUPING_STAGE: Option<Work> = Some(Work::FindDuplicates(DuplicatesStage::Grouping as i32));

/// Whether a job finds duplicates.
pub fn finds_duplicates(job: &JobEntry) -> bool {
    matches!(job.work, Some(Work::FindDuplicates(_)))
}

/// Starts duplicate detection for all images that are currently stored. Paused and failed jobs are replaced.
///
/// If such a job is already queued, it is reused. A running job cannot be reused, because it ignores the images that
/// were written after its start.
///
/// # Errors
/// Fails if the collection does not exist.
pub(crate) fn start_duplicates(metadata: &mut Metadata, start: StartDuplicates) -> CommandResult {
    let collection = live_collection(metadata, start.uid())?.clone();
    let queue = Queue::Duplicates(collection.uid());
    let queued_id = queue
        .jobs(metadata)
        .find(|job| job.state() == JobState::Queued)
        .map(|job| job.id);

    let is_replaced =
        |job: &JobEntry| queue.contains(job) && matches!(job.state(), JobState::Paused | JobState::Failed);
    end_matching_jobs(metadata, is_replaced, JobState::Cancelled, start.time);

    let job_id = queued_id.unwrap_or_else(|| add(metadata, &collection, MATCHING_STAGE, start.time));
    Ok(Effect {
        collection,
        job_id,
        changed: true,
    })
}

/// Ends a job that has stored its groups of duplicates.
pub(crate) fn complete_duplicates(metadata: &mut Metadata, complete: CompleteDuplicates) -> ChangeResult {
    let is_completed = |job: &JobEntry| job.id == complete.job_id && job.work == GROUPING_STAGE;
    end_matching_jobs(metadata, is_completed, JobState::Done, complete.time);
    Ok(true)
}

fn has_reported_progress(job: &JobEntry) -> bool {
    job.parts.iter().any(|part| part.report_time.is_some())
}

fn has_cursors(job: &JobEntry) -> bool {
    finds_duplicates(job) && has_reported_progress(job)
}

/// Returns the collection's latest duplicate detection job that has reported progress. Its `parts` hold a cursor for
/// each shard group, up to which the group's images have been checked for duplicates.
fn job_with_duplicate_cursors(metadata: &Metadata, uid: CollectionUid) -> Option<&JobEntry> {
    metadata.jobs.iter().rfind(|job| job.uid() == uid && has_cursors(job))
}

/// Copies the cursors of the previous duplicate detection job to `metadata.jobs[position]`, so that the new job
/// continues where the previous job stopped. Does nothing for other kinds of jobs.
pub(super) fn inherit_cursors(metadata: &mut Metadata, position: usize) {
    let job = &metadata.jobs[position];
    if !finds_duplicates(job) || has_reported_progress(job) {
        return;
    }
    let Some(previous) = job_with_duplicate_cursors(metadata, job.uid()) else {
        return;
    };
    let parts = previous
        .parts
        .iter()
        .map(|part| JobProgress {
            slots: part.slots.clone(),
            group_id: part.group_id,
            cursor: part.cursor,
            ..JobProgress::default()
        })
        .collect();
    metadata.jobs[position].parts = parts;
}

/// Returns for each collection the ID of the job that records how far it has been checked for duplicates. Such a job
/// must be kept, because duplicate detection is incremental: the next job continues from its scan positions (cursors).
pub(super) fn jobs_with_needed_cursors(metadata: &Metadata) -> HashMap<CollectionUid, u64> {
    let jobs = metadata.jobs.iter().filter(|job| has_cursors(job));
    // A later job replaces an earlier one.
    jobs.map(|job| (job.uid(), job.id)).collect()
}
