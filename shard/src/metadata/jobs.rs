//! Jobs: their states, and how far they are in each range of slots. Pure; `node/jobs` does their work.

use std::collections::HashMap;

use bytes::Bytes;
use omma_common::slot::{SLOTS, SlotSet};
use omma_common::tenant;
use omma_proto::internal::v1::job_entry::Work;
use omma_proto::internal::v1::{
    CompleteDuplicates, DuplicatesStage, FailJob, JobEntry, JobPart, Metadata, MetadataRefusal, ReportJob, SetJobState,
    SlotRange, StartDeletion, StartDuplicates, StartUpdate,
};
use omma_proto::v1::{Collection, JobState};
use prost::Message;
use prost_types::Timestamp;

use super::effect::{Applied, Changed, Effect};
use super::fields;
use super::subscriptions::has_uid;
use crate::images::slots::{slot_ranges, slot_set};

/// Jobs that are kept after they have ended.
const KEPT_JOBS: usize = 100;

const MATCHING: Work = Work::FindDuplicates(DuplicatesStage::Matching as i32);
/// The work of a job that forms groups of duplicates.
pub(crate) const GROUPING: Option<Work> = Some(Work::FindDuplicates(DuplicatesStage::Grouping as i32));

pub(super) fn has_ended(job: &JobEntry) -> bool {
    matches!(job.state(), JobState::Done | JobState::Cancelled)
}

/// Whether a step of the job may begin.
pub(crate) fn may_step(job: &JobEntry) -> bool {
    matches!(job.state(), JobState::Running | JobState::Waiting)
}

pub(super) fn has_filter(work: Option<&Work>) -> bool {
    matches!(work, Some(Work::DeleteMatching(_) | Work::UpdateMatching(_)))
}

fn finds_duplicates(work: Option<&Work>) -> bool {
    matches!(work, Some(Work::FindDuplicates(_)))
}

fn live_collection(metadata: &Metadata, uid: u64) -> Result<&Collection, MetadataRefusal> {
    let mut live = metadata
        .collections
        .iter()
        .filter(|entry| !entry.deleting)
        .flat_map(|entry| &entry.collection);
    live.find(|collection| collection.uid == uid)
        .ok_or(MetadataRefusal::CollectionNotFound)
}

/// The latest job that has looked for the duplicates of a collection.
fn latest_for_duplicates(metadata: &Metadata, uid: u64) -> Option<&JobEntry> {
    metadata
        .jobs
        .iter()
        .rfind(|job| job.collection_uid == uid && finds_duplicates(job.work.as_ref()))
}

/// Starts a job that goes on from the cursors of the previous one.
pub(super) fn start_duplicates(metadata: &mut Metadata, start: StartDuplicates) -> Applied {
    let collection = live_collection(metadata, start.collection_uid)?.clone();
    let previous = latest_for_duplicates(metadata, collection.uid).map(|job| (job.id, job.parts.clone()));
    let job_id = self::start(metadata, &collection, MATCHING, start.time);
    if let Some((_, parts)) = previous.filter(|(id, _)| *id != job_id) {
        let cursor = |JobPart {
                          slots,
                          group_id,
                          cursor,
                          ..
                      }| JobPart {
            slots,
            group_id,
            cursor,
            ..JobPart::default()
        };
        job_mut(metadata, job_id)?.parts = parts.into_iter().map(cursor).collect();
    }
    Ok(Effect {
        collection,
        job_id,
        changed: true,
    })
}

pub(super) fn complete_duplicates(metadata: &mut Metadata, complete: CompleteDuplicates) -> Changed {
    end_all(
        metadata,
        |job| job.id == complete.job_id && job.work == GROUPING,
        JobState::Done,
        complete.time,
    );
    Ok(true)
}

pub(super) fn start_deletion(metadata: &mut Metadata, start: StartDeletion) -> Applied {
    // A filter without a condition would hold for all images.
    let filter = start
        .filter
        .filter(|filter| filter.condition.is_some())
        .ok_or(MetadataRefusal::Invalid)?;
    start_by_filter(
        metadata,
        start.collection_uid,
        Work::DeleteMatching(filter.encode_to_vec().into()),
        start.time,
    )
}

pub(super) fn start_update(metadata: &mut Metadata, start: StartUpdate) -> Applied {
    start_by_filter(
        metadata,
        start.collection_uid,
        Work::UpdateMatching(start.update),
        start.time,
    )
}

fn start_by_filter(metadata: &mut Metadata, uid: u64, work: Work, time: Option<Timestamp>) -> Applied {
    let collection = live_collection(metadata, uid)?.clone();
    let job_id = start(metadata, &collection, work.clone(), time);
    let is_replaced = |job: &JobEntry| {
        job.state() == JobState::Failed && job.collection_uid == collection.uid && job.work.as_ref() == Some(&work)
    };
    end_all(metadata, is_replaced, JobState::Cancelled, time);
    Ok(Effect {
        collection,
        job_id,
        changed: true,
    })
}

/// Starts a job, and returns its id. A field has one job at a time, and so have the duplicates: one that runs goes on, and
/// another one is replaced.
pub(super) fn start(metadata: &mut Metadata, collection: &Collection, work: Work, time: Option<Timestamp>) -> u64 {
    let (uid, work) = (collection.uid, Some(work));
    let is_same = |job: &JobEntry| {
        let is_later_stage = job.work == GROUPING && finds_duplicates(work.as_ref());
        job.collection_uid == uid && (job.work == work || is_later_stage) && !has_filter(work.as_ref())
    };
    if let Some(running) = metadata
        .jobs
        .iter()
        .find(|job| is_same(job) && job.state() == JobState::Running)
    {
        return running.id;
    }
    end_all(metadata, is_same, JobState::Cancelled, time);
    let field = collection
        .fields
        .iter()
        .find(|field| work == Some(Work::Backfill(field.id)));
    metadata.last_job_id += 1;
    metadata.jobs.push(JobEntry {
        id: metadata.last_job_id,
        collection_uid: uid,
        collection: collection.name.clone(),
        field: field.map(|field| field.name.clone()).unwrap_or_default(),
        work,
        state: JobState::Running.into(),
        parts: vec![JobPart {
            slots: vec![SlotRange {
                first: 0,
                last: u32::from(SLOTS) - 1,
            }],
            ..JobPart::default()
        }],
        create_time: time,
        ..JobEntry::default()
    });
    metadata.last_job_id
}

/// Ends those of the `chosen` jobs that have not ended, and forgets those that ended longest ago.
pub(super) fn end_all(
    metadata: &mut Metadata,
    chosen: impl Fn(&JobEntry) -> bool,
    state: JobState,
    time: Option<Timestamp>,
) {
    for job in metadata.jobs.iter_mut().filter(|job| !has_ended(job) && chosen(job)) {
        (job.state, job.end_time) = (state.into(), time);
        if let Some(Work::DeleteMatching(encoded) | Work::UpdateMatching(encoded)) = &mut job.work {
            *encoded = Bytes::new();
        }
    }
    let has_cursors = |job: &JobEntry| {
        let uid = job.collection_uid;
        finds_duplicates(job.work.as_ref())
            && latest_for_duplicates(metadata, uid).is_some_and(|latest| latest.id == job.id)
            && live_collection(metadata, uid).is_ok()
    };
    let ended = metadata.jobs.iter().filter(|job| has_ended(job) && !has_cursors(job));
    let forgotten = surplus(metadata, ended.collect());
    metadata.jobs.retain(|job| !forgotten.contains(&job.id));
}

/// The ids of the `ended` jobs that are too many: the oldest ones of the tenants that have the most.
fn surplus(metadata: &Metadata, mut ended: Vec<&JobEntry>) -> Vec<u64> {
    let tenants = metadata
        .collections
        .iter()
        .filter_map(|entry| Some((entry.collection.as_ref()?.uid, tenant::of(entry))));
    let tenants: HashMap<u64, &str> = tenants.collect();
    ended.sort_unstable_by_key(|job| (job.end_time.map(|time| (time.seconds, time.nanos)), job.id));
    let mut counts = HashMap::<_, usize>::new();
    let mut rank = |job: &JobEntry| {
        *counts
            .entry(tenants.get(&job.collection_uid))
            .and_modify(|n| *n += 1)
            .or_default()
    };
    let mut ranked = Vec::from_iter(ended.iter().rev().map(|job| (rank(job), job.id)));
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().skip(KEPT_JOBS).map(|(_, id)| id).collect()
}

fn job_mut(metadata: &mut Metadata, id: u64) -> Result<&mut JobEntry, MetadataRefusal> {
    metadata
        .jobs
        .iter_mut()
        .find(|job| job.id == id)
        .ok_or(MetadataRefusal::JobNotFound)
}

/// Pauses, resumes or cancels a job.
pub(super) fn set_state(metadata: &mut Metadata, set: &SetJobState) -> Changed {
    let job = job_mut(metadata, set.job_id)?;
    match (job.state(), set.state()) {
        (JobState::Cancelled, JobState::Cancelled) | (JobState::Failed, JobState::Paused) => return Ok(false),
        (JobState::Done | JobState::Cancelled, _) => return Err(MetadataRefusal::JobEnded),
        (_, JobState::Cancelled) => end_all(metadata, |job| job.id == set.job_id, JobState::Cancelled, set.time),
        (_, JobState::Paused) => job.set_state(JobState::Paused),
        (before, JobState::Running) => {
            if before == JobState::Failed {
                (job.attempt, job.failure) = (job.attempt.wrapping_add(1), String::new());
                job.parts
                    .iter_mut()
                    .for_each(|part| (part.stalled_seconds, part.last_error) = (0.0, String::new()));
            }
            job.set_state(JobState::Running);
            settle(metadata, set.job_id, set.time);
        }
        _ => return Err(MetadataRefusal::Invalid),
    }
    Ok(true)
}

/// Gives up on a job until somebody resumes it. It keeps its cursors and its filter for that.
pub(super) fn fail(metadata: &mut Metadata, fail: FailJob) -> Changed {
    let job = job_mut(metadata, fail.job_id)?;
    let is_current = may_step(job) && job.attempt == fail.attempt;
    if is_current {
        (job.state, job.failure) = (JobState::Failed.into(), fail.failure);
    }
    Ok(is_current)
}

/// Notes a step. It counts even if the job was paused or cancelled meanwhile.
pub(super) fn report(metadata: &mut Metadata, report: ReportJob) -> Changed {
    let job = job_mut(metadata, report.job_id)?;
    let Some(part) = report.part else {
        return if may_step(job) {
            Ok(false)
        } else {
            Err(MetadataRefusal::JobEnded)
        };
    };
    let (slots, time) = (slot_set(&part.slots), part.report_time);
    if slots.is_empty()
        || job
            .parts
            .iter()
            .any(|known| (known.group_id, known.report_time) == (part.group_id, time))
    {
        return Ok(false);
    }
    for other in &mut job.parts {
        let own = slot_set(&other.slots);
        let rest: SlotSet = own.iter().filter(|slot| !slots.contains(*slot)).collect();
        other.remaining_count = other.remaining_count.saturating_mul(rest.len() as u64) / own.len().max(1) as u64;
        other.slots = slot_ranges(&rest);
    }
    job.parts.retain(|other| !other.slots.is_empty());
    job.parts.push(part);
    job.done_count = job.done_count.saturating_add(report.done_count);
    settle(metadata, report.job_id, time);
    Ok(true)
}

/// Gives a job the state that follows from its parts, and completes its field.
fn settle(metadata: &mut Metadata, id: u64, time: Option<Timestamp>) {
    let Some(job) = metadata.jobs.iter_mut().find(|job| job.id == id && may_step(job)) else {
        return;
    };
    let is_finished = job.parts.iter().all(|part| part.finished);
    if finds_duplicates(job.work.as_ref()) {
        job.work = if is_finished { GROUPING } else { job.work.take() };
        return;
    }
    job.set_state(if is_finished {
        JobState::Waiting
    } else {
        JobState::Running
    });
    if !is_finished || (!has_filter(job.work.as_ref()) && job.parts.iter().any(|part| part.skipped_count > 0)) {
        return;
    }
    let entry = metadata
        .collections
        .iter_mut()
        .find(|entry| has_uid(entry, job.collection_uid));
    if let (Some(Work::Backfill(field)), Some(entry)) = (&job.work, entry) {
        fields::complete(entry, *field);
        if entry
            .collection
            .iter()
            .flat_map(|own| &own.fields)
            .any(|known| known.id == *field && known.background)
        {
            return;
        }
    }
    end_all(metadata, |job| job.id == id, JobState::Done, time);
}

#[cfg(test)]
mod tests;
