//! Limits the number of ended jobs in the metadata.

use std::cmp::Reverse;
use std::collections::HashMap;

use omma_common::tenant;
use omma_proto::internal::v1::{JobEntry, Metadata};

use super::queue::job_with_duplicate_cursors;
use super::{finds_duplicates, has_ended, live_collection};

/// The number of jobs that are kept after they have ended.
pub(super) const MAX_ENDED_JOBS: usize = 100;

/// Limits the history to [`MAX_ENDED_JOBS`] ended jobs. The tenants with the most ended jobs lose their oldest jobs
/// first.
pub(super) fn trim(metadata: &mut Metadata) {
    let tenants: HashMap<u64, &str> = metadata
        .collections
        .iter()
        .filter_map(|entry| Some((entry.collection.as_ref()?.uid, tenant::for_collection(entry))))
        .collect();
    let mut newest_first: Vec<&JobEntry> = metadata
        .jobs
        .iter()
        .filter(|job| has_ended(job) && !has_needed_cursors(metadata, job))
        .collect();
    newest_first.sort_unstable_by_key(|job| Reverse((job.end_time.map(|time| (time.seconds, time.nanos)), job.id)));

    // A job's rank is its position among the jobs of its tenant.
    let mut counts: HashMap<Option<&str>, usize> = HashMap::new();
    let mut ranked = Vec::new();
    for job in newest_first {
        let count = counts.entry(tenants.get(&job.collection_uid).copied()).or_default();
        ranked.push((*count, job.id));
        *count += 1;
    }
    ranked.sort_by_key(|(rank, _)| *rank);

    let removed_ids: Vec<u64> = ranked.into_iter().skip(MAX_ENDED_JOBS).map(|(_, id)| id).collect();
    metadata.jobs.retain(|job| !removed_ids.contains(&job.id));
}

/// Whether the next search for duplicates will continue from the cursors of this job.
fn has_needed_cursors(metadata: &Metadata, job: &JobEntry) -> bool {
    let uid = job.collection_uid;
    finds_duplicates(job)
        && job_with_duplicate_cursors(metadata, uid).is_some_and(|latest| latest.id == job.id)
        && live_collection(metadata, uid).is_ok()
}
