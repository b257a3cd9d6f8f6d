//! Derives a job's progress in one shard group from the reports in the metadata.
//!
//! Every image ID maps to a *hash slot*, and each shard group owns a set of slots. `JobEntry::parts` holds the latest
//! report ([`JobProgress`]) for each set of slots. Progress is tracked by slot instead of by shard group, because
//! resharding can move slots to another group while the job runs.

use std::time::Duration;

use omma_common::ids::GroupId;
use omma_engine::images::DocId;
use omma_metadata::feature_level::is_upgraded;
use omma_metadata::jobs::{GROUPING_STAGE, has_filter, is_runnable};
use omma_proto_internal::v1::job_entry::Work;
use omma_proto_internal::v1::{JobEntry, JobProgress, Metadata, SlotRange};

/// The interval between the reports of a stalled job, in seconds.
const STALL_REPORT_SECONDS: f64 = 15.0;

/// Returns the slots that the cluster map assigns to a group.
pub(super) fn group_slots(metadata: &Metadata, group: GroupId) -> &[SlotRange] {
    metadata
        .groups
        .iter()
        .find(|entry| entry.group_id == group)
        .map_or(&[], |group| &group.slots)
}

fn reports_overlapping<'a>(job: &'a JobEntry, slots: &'a [SlotRange]) -> impl Iterator<Item = &'a JobProgress> + Clone {
    let overlaps = |a: &SlotRange| slots.iter().any(|b| a.first <= b.last && b.first <= a.last);
    job.parts
        .iter()
        .filter(move |progress| progress.slots.iter().any(overlaps))
}

/// Returns whether the group's leader should run steps of the job.
///
/// Normally, a group has work until all its slots are finished. A backfill continues until the whole job ends, because
/// new images may lack the field. The last stage of duplicate detection ([`GROUPING_STAGE`]) clusters the images of the
/// whole collection, so only one shard group runs it: the owner of slot 0.
///
/// Updates and deletions by filter wait during a rolling upgrade, because older replicas cannot apply their commands.
pub(super) fn has_work(metadata: &Metadata, job: &JobEntry, group: GroupId) -> bool {
    if has_filter(job) && !is_upgraded(metadata) {
        return false;
    }
    if job.work == GROUPING_STAGE {
        return is_runnable(job) && group_slots(metadata, group).iter().any(|range| range.first == 0);
    }
    let is_backfill = matches!(job.work, Some(Work::Backfill(_)));
    is_runnable(job)
        && reports_overlapping(job, group_slots(metadata, group)).any(|progress| is_backfill || !progress.finished)
}

/// Returns whether the reported progress of an update or deletion by filter has passed the document `doc` of `group`.
pub(super) fn has_passed(parts: &[JobProgress], group: GroupId, slot: u16, doc: DocId) -> bool {
    let has_slot = |range: &SlotRange| (range.first..=range.last).contains(&u32::from(slot));
    parts
        .iter()
        .find(|part| part.slots.iter().any(has_slot))
        .is_some_and(|part| part.finished || (part.group_id == group && doc <= part.cursor))
}

/// Returns the progress from which a new leader resumes. The cursor is a document ID, which is only meaningful
/// within one shard group. If some of the slots were moved here from another group, the job therefore restarts from the
/// beginning.
pub(super) fn resume_point(job: &JobEntry, group: GroupId, slots: &[SlotRange]) -> JobProgress {
    let reports = reports_overlapping(job, slots);
    let are_cursors_valid = reports.clone().all(|progress| progress.group_id == group);
    let least_advanced_report = if are_cursors_valid {
        reports.clone().min_by_key(|progress| progress.cursor)
    } else {
        None
    };
    let remaining_count = reports.clone().map(|progress| progress.remaining_count).sum();
    let are_all_finished = least_advanced_report.is_some() && reports.clone().all(|progress| progress.finished);
    JobProgress {
        slots: slots.to_vec(),
        group_id: group,
        remaining_count,
        // A job reaches the grouping stage only after all its slots have finished.
        finished: are_all_finished || job.work == GROUPING_STAGE,
        ..least_advanced_report.cloned().unwrap_or_default()
    }
}

/// Updates the moving average of the throughput in `progress` after a step.
pub(super) fn update_throughput(progress: &mut JobProgress, done_count: u64, elapsed: Duration) {
    let rate = done_count as f64 / elapsed.as_secs_f64().max(1e-3);
    let is_first_sample = progress.images_per_second == 0.0;
    progress.images_per_second = if is_first_sample || progress.finished {
        rate
    } else {
        (progress.images_per_second + rate) / 2.0
    };
}

/// Finds a report in the metadata that covers the same slots as `progress`, and has essentially the same status. `None`
/// means that the status has changed, so `progress` must be reported immediately.
pub(super) fn equivalent_report<'a>(job: &'a JobEntry, progress: &JobProgress) -> Option<&'a JobProgress> {
    let stalled_intervals = |progress: &JobProgress| (progress.stalled_seconds / STALL_REPORT_SECONDS) as u64;
    job.parts.iter().find(|report| {
        report.slots == progress.slots
            && report.group_id == progress.group_id
            && report.finished == progress.finished
            && (!progress.finished || report.skipped_count == progress.skipped_count)
            && stalled_intervals(report) == stalled_intervals(progress)
            // Compare only whether there is an error, because its text may change with each retry.
            && report.last_error.is_empty() == progress.last_error.is_empty()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(first: u32, last: u32, group_id: GroupId, cursor: u64) -> JobProgress {
        JobProgress {
            slots: vec![SlotRange { first, last }],
            group_id,
            cursor,
            finished: true,
            ..JobProgress::default()
        }
    }

    #[test]
    fn a_cursor_is_valid_only_in_the_group_that_reported_it() {
        let job = JobEntry {
            parts: vec![progress(0, 9, 1, 70), progress(10, 19, 1, 50), progress(20, 29, 2, 90)],
            ..Default::default()
        };
        let resumed = |first, last, group| {
            let progress = resume_point(&job, group, &[SlotRange { first, last }]);
            (progress.cursor, progress.finished)
        };
        assert_eq!(resumed(0, 4, 1), (70, true));
        assert_eq!(resumed(0, 19, 1), (50, true));
        assert_eq!(resumed(0, 20, 1), (0, false));
        assert_eq!(resumed(0, 4, 3), (0, false));
    }

    #[test]
    fn a_job_has_passed_finished_slots_and_the_documents_up_to_the_groups_own_cursor() {
        let unfinished = JobProgress {
            finished: false,
            ..progress(10, 19, 1, 50)
        };
        let parts = [progress(0, 9, 1, 50), unfinished];
        assert!(has_passed(&parts, 2, 9, 99) && has_passed(&parts, 1, 10, 50));
        assert!(!has_passed(&parts, 1, 10, 51) && !has_passed(&parts, 2, 10, 50));
    }

    #[test]
    fn a_group_is_finished_only_if_all_its_slots_are() {
        for unfinished_cursor in [40, 50, 60] {
            let unfinished = JobProgress {
                finished: false,
                ..progress(10, 19, 1, unfinished_cursor)
            };
            let job = JobEntry {
                parts: vec![progress(0, 9, 1, 50), unfinished],
                ..Default::default()
            };
            assert!(!resume_point(&job, 1, &[SlotRange { first: 0, last: 19 }]).finished);
        }
    }
}
