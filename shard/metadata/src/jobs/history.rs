//! Limits the number of ended jobs in the metadata.

use std::cmp::Reverse;
use std::collections::HashMap;

use omma_cluster::tenant;
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto_internal::v1::{JobEntry, Metadata};

use super::duplicates::jobs_with_needed_cursors;
use super::has_ended;
use crate::lookup::stored_entries;

/// The number of jobs that are kept after they have ended.
pub(super) const MAX_ENDED_JOBS: usize = 100;

/// Limits the history to [`MAX_ENDED_JOBS`] ended jobs. The tenants with the most ended jobs lose their oldest jobs
/// first.
pub(super) fn trim(metadata: &mut Metadata) {
    let tenants: HashMap<CollectionUid, &str> = stored_entries(metadata)
        .filter_map(|entry| Some((entry.collection.as_ref()?.uid(), tenant::for_collection(entry))))
        .collect();
    let needed_ids = jobs_with_needed_cursors(metadata);
    let mut newest_first: Vec<&JobEntry> = metadata
        .jobs
        .iter()
        .filter(|job| has_ended(job) && needed_ids.get(&job.uid()) != Some(&job.id))
        .collect();
    newest_first.sort_unstable_by_key(|job| Reverse((job.end_time.map(|time| (time.seconds, time.nanos)), job.id)));

    // Rank the jobs of each tenant, with 0 for the newest. Keeping the lowest ranks then keeps every tenant's newest
    // job first, then every tenant's second newest job, and so on.
    let mut job_counts_by_tenant: HashMap<Option<&str>, usize> = HashMap::new();
    let mut ranks_and_job_ids = Vec::new();
    for job in newest_first {
        let count = job_counts_by_tenant
            .entry(tenants.get(&job.uid()).copied())
            .or_default();
        ranks_and_job_ids.push((*count, job.id));
        *count += 1;
    }
    ranks_and_job_ids.sort_by_key(|(rank, _)| *rank);

    let removed_ids: Vec<u64> = ranks_and_job_ids
        .into_iter()
        .skip(MAX_ENDED_JOBS)
        .map(|(_, id)| id)
        .collect();
    metadata.jobs.retain(|job| !removed_ids.contains(&job.id));
}
