//! The state machine of jobs. A job is divided into *parts*, each of which covers a set of hash slots. For each part,
//! the job stores the latest report ([`JobProgress`]) of the shard group that processes it.
//!
//! A *slot* is a partition of the image IDs. Shard groups run a job in short *steps*, and report their progress between
//! steps. A `Queued` job waits for an earlier job. A `Waiting` job is a backfill (it computes a field for existing
//! images) that has processed all current images, and waits for further writes.
//!
//! This module only keeps the records. The work itself is done by the jobs of `omma-shard`.

mod duplicates;
mod history;
mod queue;

use bytes::Bytes;
use omma_cluster::job_counts;
use omma_cluster::slot::{SLOT_COUNT, SlotSet, slot_ranges, slot_set};
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::ids::FieldId;
use omma_proto::v1::{Collection, JobState};
use omma_proto_internal::Shared;
use omma_proto_internal::v1::job_entry::Work;
use omma_proto_internal::v1::{
    FailJob, JobCount, JobEntry, JobProgress, Metadata, MetadataRejection, ReportJob, SetJobState, SlotRange,
    StartDeletion, StartUpdate,
};
use prost::Message;
use prost_types::Timestamp;

pub use self::duplicates::{GROUPING_STAGE, finds_duplicates};
pub(crate) use self::duplicates::{complete_duplicates, start_duplicates};
use self::queue::Queue;
use crate::default_field::complete_backfill;
use crate::effect::{ChangeResult, CommandResult, Effect};
use crate::subscriptions::has_uid;

/// Whether a job is done or canceled. A failed job has not ended, because it can be resumed.
pub fn has_ended(job: &JobEntry) -> bool {
    matches!(job.state(), JobState::Done | JobState::Cancelled)
}

/// Whether a step of the job may begin.
pub fn is_runnable(job: &JobEntry) -> bool {
    matches!(job.state(), JobState::Running | JobState::Waiting)
}

/// Whether a job updates or deletes by filter.
pub fn has_filter(job: &JobEntry) -> bool {
    matches!(job.work, Some(Work::DeleteMatching(_) | Work::UpdateMatching(_)))
}

fn live_collection(metadata: &Metadata, uid: CollectionUid) -> Result<&Collection, MetadataRejection> {
    metadata
        .collections
        .iter()
        .flat_map(|entry| &entry.collection)
        .find(|collection| collection.uid() == uid)
        .ok_or(MetadataRejection::CollectionNotFound)
}

fn job_mut(metadata: &mut Metadata, id: u64) -> Result<&mut JobEntry, MetadataRejection> {
    metadata
        .jobs
        .find_mut(|job| job.id == id)
        .ok_or(MetadataRejection::JobNotFound)
}

/// Queues a job that deletes the images matching a filter.
///
/// # Errors
/// Fails if the filter has no condition, or if the collection does not exist.
pub(crate) fn start_deletion(metadata: &mut Metadata, start: StartDeletion) -> CommandResult {
    let uid = start.uid();
    // A filter without a condition would match all images.
    let filter = start
        .filter
        .filter(|filter| filter.condition.is_some())
        .ok_or(MetadataRejection::Invalid)?;
    let work = Work::DeleteMatching(filter.encode_to_vec().into());
    start_by_filter(metadata, uid, work, start.time)
}

/// Queues a job that updates the images matching a filter.
///
/// # Errors
/// Fails if the collection does not exist.
pub(crate) fn start_update(metadata: &mut Metadata, start: StartUpdate) -> CommandResult {
    let uid = start.uid();
    let work = Work::UpdateMatching(start.update);
    start_by_filter(metadata, uid, work, start.time)
}

fn start_by_filter(metadata: &mut Metadata, uid: CollectionUid, work: Work, time: Option<Timestamp>) -> CommandResult {
    let collection = live_collection(metadata, uid)?.clone();

    // A new job replaces a failed job with the same work, if the failed job is the last in the queue. Otherwise the
    // failed job must stay, because the jobs behind it may rely on its changes.
    let replaced_id = Queue::ByFilter(uid)
        .jobs(metadata)
        .last()
        .filter(|last| last.state() == JobState::Failed && last.work.as_ref() == Some(&work))
        .map(|last| last.id);
    end_matching_jobs(metadata, |job| Some(job.id) == replaced_id, JobState::Cancelled, time);

    let job_id = add(metadata, &collection, work, time);
    Ok(Effect {
        collection,
        job_id,
        changed: true,
    })
}

/// Starts the backfill of a field, and returns the ID of its job. A field has one job at a time. If its job is running,
/// that job is reused. A job in any other state is replaced.
pub(crate) fn start_backfill(
    metadata: &mut Metadata,
    collection: &Collection,
    field_id: FieldId,
    time: Option<Timestamp>,
) -> u64 {
    let backfills_this_field =
        |job: &JobEntry| job.uid() == collection.uid() && job.work == Some(Work::Backfill(field_id));
    let running_job = metadata
        .jobs
        .iter()
        .find(|job| backfills_this_field(job) && job.state() == JobState::Running);
    if let Some(running_job) = running_job {
        return running_job.id;
    }

    end_matching_jobs(metadata, backfills_this_field, JobState::Cancelled, time);
    add(metadata, collection, Work::Backfill(field_id), time)
}

/// Adds a job, which runs at once unless it has to wait in a [`Queue`]. Returns its ID.
fn add(metadata: &mut Metadata, collection: &Collection, work: Work, time: Option<Timestamp>) -> u64 {
    let field = collection.fields.iter().find(|field| work == Work::Backfill(field.id));
    let all_slots = JobProgress {
        slots: vec![SlotRange {
            first: 0,
            last: u32::from(SLOT_COUNT) - 1,
        }],
        ..JobProgress::default()
    };

    metadata.last_job_id += 1;
    metadata.jobs.push(JobEntry {
        id: metadata.last_job_id,
        collection_uid: collection.uid,
        collection: collection.name.clone(),
        field: field.map(|field| field.name.clone()).unwrap_or_default(),
        work: Some(work),
        state: JobState::Queued.into(),
        parts: vec![all_slots],
        create_time: time,
        ..JobEntry::default()
    });
    queue::advance(metadata);
    metadata.last_job_id
}

/// Ends the selected jobs that have not ended yet, starts the jobs that were queued behind them, and trims the history.
pub(crate) fn end_matching_jobs(
    metadata: &mut Metadata,
    is_selected: impl Fn(&JobEntry) -> bool,
    state: JobState,
    time: Option<Timestamp>,
) {
    for job in &mut metadata.jobs {
        if has_ended(job) || !is_selected(job) {
            continue;
        }
        job.set_state(state);
        job.end_time = time;
        // Drop the filter, which may be large.
        if let Some(Work::DeleteMatching(encoded) | Work::UpdateMatching(encoded)) = &mut job.work {
            *encoded = Bytes::new();
        }
    }

    queue::advance(metadata);
    history::trim(metadata);
}

/// Stops the jobs of a deleted collection. Removes and returns its unfinished backfills, and cancels its other jobs, so
/// that undeleting a collection never resumes a job that updates or deletes its images.
pub(crate) fn suspend(metadata: &mut Metadata, uid: CollectionUid, time: Option<Timestamp>) -> Vec<JobEntry> {
    let is_unfinished_backfill =
        |job: &mut Shared<JobEntry>| job.uid() == uid && !has_ended(job) && matches!(job.work, Some(Work::Backfill(_)));
    let backfills = metadata
        .jobs
        .extract_if(.., is_unfinished_backfill)
        .map(Shared::into_inner)
        .collect();
    end_matching_jobs(metadata, |job| job.uid() == uid, JobState::Cancelled, time);
    backfills
}

/// Puts back the jobs that [`suspend`] returned, and gives all jobs of `collection` its current name.
pub(crate) fn reinstate(metadata: &mut Metadata, collection: &Collection, suspended_jobs: Vec<JobEntry>) {
    for job in suspended_jobs {
        metadata.jobs.push(job);
    }
    metadata.jobs.sort_by_key(|job| job.id);
    for job in &mut metadata.jobs {
        if job.uid() == collection.uid() {
            job.collection.clone_from(&collection.name);
        }
    }
}

/// Pauses, resumes or cancels a job. A paused job keeps its place in its queue.
///
/// # Errors
/// Fails if the job does not exist or has ended, or if clients cannot request the new state.
pub(crate) fn set_state(metadata: &mut Metadata, set: &SetJobState) -> ChangeResult {
    let job = job_mut(metadata, set.job_id)?;
    match (job.state(), set.state()) {
        // `Ok(false)` means that the command succeeded without changing the metadata.
        (JobState::Cancelled, JobState::Cancelled) | (JobState::Failed, JobState::Paused) => return Ok(false),
        (JobState::Done | JobState::Cancelled, _) => return Err(MetadataRejection::JobEnded),
        (_, JobState::Cancelled) => {
            end_matching_jobs(metadata, |job| job.id == set.job_id, JobState::Cancelled, set.time)
        }
        (_, JobState::Paused) => {
            job.set_state(JobState::Paused);
            job.blocking_job_id = 0;
        }
        (previous, JobState::Running) => {
            if previous == JobState::Failed {
                begin_next_attempt(job);
            }
            // A resumed job goes through its queue, which starts it at once unless an earlier job is ahead of it.
            job.set_state(JobState::Queued);
            queue::advance(metadata);
            update_state_from_parts(metadata, set.job_id, set.time);
        }
        _ => return Err(MetadataRejection::Invalid),
    }
    Ok(true)
}

/// Clears the errors of a failed job that is being resumed. The new attempt number makes [`fail`] ignore delayed
/// failure reports from the previous attempt.
fn begin_next_attempt(job: &mut JobEntry) {
    job.attempt = job.attempt.wrapping_add(1);
    job.failure.clear();
    for part in &mut job.parts {
        part.stalled_seconds = 0.0;
        part.last_error.clear();
    }
}

/// Marks a job as failed. It keeps its cursors, its filter and its place in its queue, so that it can be resumed.
///
/// # Errors
/// Fails if the job does not exist.
pub(crate) fn fail(metadata: &mut Metadata, fail: FailJob) -> ChangeResult {
    let job = job_mut(metadata, fail.job_id)?;
    if !is_runnable(job) || job.attempt != fail.attempt {
        return Ok(false);
    }

    // A queued duplicate detection job would continue the same work and hit the same error, so it fails too.
    let duplicates_queue = finds_duplicates(job).then_some(Queue::Duplicates(job.uid()));
    for job in &mut metadata.jobs {
        let is_successor = job.state() == JobState::Queued && duplicates_queue.is_some_and(|queue| queue.contains(job));
        if job.id == fail.job_id || is_successor {
            job.set_state(JobState::Failed);
            job.failure.clone_from(&fail.failure);
            job.blocking_job_id = 0;
        }
    }
    Ok(true)
}

/// Records the progress of a step, even if the job was paused or canceled meanwhile. A shard group can also send a
/// report with only counts, or an empty one, which changes nothing and succeeds only if the group may begin a step.
///
/// # Errors
/// Fails if the job does not exist, or if the report is empty and no step may begin.
pub(crate) fn report(metadata: &mut Metadata, report: ReportJob) -> ChangeResult {
    let job = job_mut(metadata, report.job_id)?;
    let are_counts_new = merge_counts(job, &report.counts);
    let Some(part) = report.part else {
        return if is_runnable(job) || !report.counts.is_empty() {
            Ok(are_counts_new)
        } else {
            Err(MetadataRejection::JobEnded)
        };
    };

    let reported_slots = slot_set(&part.slots);
    let time = part.report_time;
    let is_duplicate_report = job
        .parts
        .iter()
        .any(|stored_part| stored_part.group_id == part.group_id && stored_part.report_time == time);
    if reported_slots.is_empty() || is_duplicate_report {
        return Ok(are_counts_new);
    }

    // The new part supersedes all earlier reports for its slots.
    for other in &mut job.parts {
        remove_slots(other, &reported_slots);
    }
    job.parts.retain(|other| !other.slots.is_empty());
    job.parts.push(part);
    job.done_count = job.done_count.saturating_add(report.done_count);

    update_state_from_parts(metadata, report.job_id, time);
    Ok(true)
}

/// Records the counts of shard groups, and returns whether any of them is new.
fn merge_counts(job: &mut JobEntry, counts: &[JobCount]) -> bool {
    if job_counts::includes(&job.counts, counts) {
        return false;
    }

    let old_total = job_counts::done_total(&job.counts);
    job_counts::merge(&mut job.counts, counts);
    let increase = job_counts::done_total(&job.counts) - old_total;
    job.done_count = job.done_count.saturating_add(increase);
    true
}

/// Removes slots from a part, and scales its estimate of the remaining images accordingly.
fn remove_slots(part: &mut JobProgress, removed: &SlotSet) {
    let old_slots = slot_set(&part.slots);
    let remaining_slots: SlotSet = old_slots.iter().filter(|slot| !removed.contains(*slot)).collect();
    part.remaining_count =
        part.remaining_count.saturating_mul(remaining_slots.len() as u64) / old_slots.len().max(1) as u64;
    part.slots = slot_ranges(&remaining_slots);
}

/// Updates the state of a running or waiting job from the progress of its parts. A backfill that has computed all
/// values also marks its field as ready.
fn update_state_from_parts(metadata: &mut Metadata, id: u64, time: Option<Timestamp>) {
    let Some(job) = metadata.jobs.find_mut(|job| job.id == id && is_runnable(job)) else {
        return;
    };
    if !job.parts.iter().all(|part| part.finished) {
        job.set_state(JobState::Running);
        return;
    }
    if finds_duplicates(job) {
        job.work = GROUPING_STAGE;
        return;
    }

    if let Some(Work::Backfill(field_id)) = job.work {
        job.set_state(JobState::Waiting);
        // The backfill skips images whose value it cannot compute. The field is not ready until clients have uploaded
        // these images again or deleted them.
        if job.parts.iter().any(|part| part.skipped_count > 0) {
            return;
        }

        let uid = job.uid();
        if let Some(entry) = metadata.collections.find_mut(|entry| has_uid(entry, uid)) {
            complete_backfill(entry, field_id);
            let mut all_fields = entry.collection.iter().flat_map(|collection| &collection.fields);
            // A background field is computed by this job after each write, instead of during the write, so the job
            // never ends.
            if all_fields.any(|field| field.id == field_id && field.background) {
                return;
            }
        }
    }
    end_matching_jobs(metadata, |job| job.id == id, JobState::Done, time);
}

#[cfg(test)]
mod tests;
