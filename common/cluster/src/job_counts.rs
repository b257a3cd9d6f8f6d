//! Adds and merges the counts of jobs. This module does no I/O.
//!
//! A shard group counts an image in the same command that changes it, so no crash separates the two. Each group has its
//! own counter for each job, and counters only grow (a grow-only counter CRDT). Copies of them can therefore travel
//! with slot moves and progress reports, and be merged in any order and any number of times.

use omma_proto_internal::v1::JobCount;

fn is_same_counter(a: &JobCount, b: &JobCount) -> bool {
    a.job_id == b.job_id && a.group_id == b.group_id
}

/// Adds `increase` to the counter of its job and group.
pub fn add(counts: &mut Vec<JobCount>, increase: JobCount) {
    match counts.iter_mut().find(|count| is_same_counter(count, &increase)) {
        Some(count) => {
            count.done_count = count.done_count.saturating_add(increase.done_count);
            count.skipped_count = count.skipped_count.saturating_add(increase.skipped_count);
        }
        None => counts.push(increase),
    }
}

/// Raises each counter in `counts` to its value in `others`.
pub fn merge(counts: &mut Vec<JobCount>, others: &[JobCount]) {
    for other in others {
        match counts.iter_mut().find(|count| is_same_counter(count, other)) {
            Some(count) => {
                count.done_count = count.done_count.max(other.done_count);
                count.skipped_count = count.skipped_count.max(other.skipped_count);
            }
            None => counts.push(*other),
        }
    }
}

/// Whether merging `others` into `counts` would change nothing.
pub fn includes(counts: &[JobCount], others: &[JobCount]) -> bool {
    others.iter().all(|other| {
        counts.iter().any(|count| {
            is_same_counter(count, other)
                && count.done_count >= other.done_count
                && count.skipped_count >= other.skipped_count
        })
    })
}

/// The number of images that were changed or deleted, over all of `counts`.
pub fn done_total(counts: &[JobCount]) -> u64 {
    counts.iter().map(|count| count.done_count).fold(0, u64::saturating_add)
}
