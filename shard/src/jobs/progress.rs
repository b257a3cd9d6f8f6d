//! Where a job stands in one shard group, from the reports in the metadata. Pure.

use std::time::Duration;

use omma_common::ids::GroupId;
use omma_proto::internal::v1::job_entry::Work;
use omma_proto::internal::v1::{JobEntry, JobPart, Metadata, SlotRange};

use crate::metadata::jobs::{GROUPING, may_step};

/// Seconds between the reports of a job that makes no progress.
const STALL_INTERVAL: f64 = 15.0;

/// The slots that the cluster map gives to a group.
pub(super) fn slots_of(metadata: &Metadata, group: GroupId) -> &[SlotRange] {
    metadata
        .groups
        .iter()
        .find(|known| known.group_id == group)
        .map_or(&[], |group| &group.slots)
}

fn parts_in<'a>(job: &'a JobEntry, slots: &'a [SlotRange]) -> impl Iterator<Item = &'a JobPart> + Clone {
    let overlaps = |a: &SlotRange| slots.iter().any(|b| a.first <= b.last && b.first <= a.last);
    job.parts.iter().filter(move |part| part.slots.iter().any(overlaps))
}

/// Whether the group's leader takes steps of the job. A field is backfilled until its job ends, since further images
/// may lack it.
pub(super) fn has_work(metadata: &Metadata, job: &JobEntry, group: GroupId) -> bool {
    if job.work == GROUPING {
        return may_step(job) && slots_of(metadata, group).iter().any(|range| range.first == 0);
    }
    let goes_on = matches!(job.work, Some(Work::Backfill(_)));
    may_step(job) && parts_in(job, slots_of(metadata, group)).any(|part| goes_on || !part.finished)
}

/// Where a new leader goes on. If another group has had some of the slots, their images have other document ids here,
/// and it begins with the first one.
pub(super) fn resume(job: &JobEntry, group: GroupId, slots: &[SlotRange]) -> JobPart {
    let parts = parts_in(job, slots);
    let earliest = parts
        .clone()
        .min_by_key(|part| part.cursor)
        .filter(|_| parts.clone().all(|part| part.group_id == group));
    let remaining_count = parts.clone().map(|part| part.remaining_count).sum();
    let part = JobPart {
        slots: slots.to_vec(),
        group_id: group,
        remaining_count,
        ..earliest.cloned().unwrap_or_default()
    };
    JobPart {
        finished: part.finished || job.work == GROUPING,
        ..part
    }
}

/// Updates the rate of `part` after a step.
pub(super) fn note_step(part: &mut JobPart, done_count: u64, took: Duration) {
    let rate = done_count as f64 / took.as_secs_f64().max(1e-3);
    let is_first = part.images_per_second == 0.0;
    part.images_per_second = if is_first || part.finished {
        rate
    } else {
        (part.images_per_second + rate) / 2.0
    };
}

/// The report in the metadata that says the same as `part` about the job's state, if there is one.
pub(super) fn reported<'a>(job: &'a JobEntry, part: &JobPart) -> Option<&'a JobPart> {
    // The words of a problem may change with each try.
    let stall = |p: &JobPart| ((p.stalled_seconds / STALL_INTERVAL) as u64, p.last_error.is_empty());
    let state = |p: &JobPart| (p.group_id, p.finished.then_some(p.skipped_count), stall(p));
    job.parts
        .iter()
        .find(|known| known.slots == part.slots && state(known) == state(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(first: u32, last: u32, group_id: GroupId, cursor: u64) -> JobPart {
        JobPart {
            slots: vec![SlotRange { first, last }],
            group_id,
            cursor,
            finished: true,
            ..JobPart::default()
        }
    }

    #[test]
    fn a_cursor_counts_only_in_the_group_that_reported_it() {
        let job = JobEntry {
            parts: vec![part(0, 9, 1, 70), part(10, 19, 1, 50), part(20, 29, 2, 90)],
            ..Default::default()
        };
        let resumed = |first, last, group| {
            let part = resume(&job, group, &[SlotRange { first, last }]);
            (part.cursor, part.finished)
        };
        assert_eq!(resumed(0, 4, 1), (70, true));
        assert_eq!(resumed(0, 19, 1), (50, true));
        assert_eq!(resumed(0, 20, 1), (0, false));
        assert_eq!(resumed(0, 4, 3), (0, false));
    }
}
