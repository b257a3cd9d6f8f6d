//! Carries the counts of jobs from the shard groups' state (the engine's `images/apply/jobs.rs`) to the metadata.

use std::time::Duration;

use omma_cluster::job_counts;
use omma_cluster::schema::image::timestamp_to_micros;
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto::v1::JobState;
use omma_proto_internal::v1::{JobCount, JobEntry, JobWrite, Metadata};

use super::{progress, report};
use crate::node::Node;
use crate::replicas::LocalReplica;

const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Reports the counts that no step is going to report, in the groups that this node leads. A job may have been paused
/// or canceled just before a crash, and clients' writes apply jobs that are not running. Never returns.
pub(super) async fn watch(node: &Node) {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        let metadata = node.cluster.metadata.current();
        for replica in node.replicas.leader_replicas() {
            for job in &metadata.jobs {
                let counts = stored_counts(&replica, job);
                let is_reported = job_counts::includes(&job.counts, &counts);
                if !is_reported && !progress::has_work(&metadata, job, replica.raft.group()) {
                    report::report_counts(node, job.id, counts).await;
                }
            }
        }
    }
}

/// Returns the counts that a replica has for `job`.
pub(super) fn stored_counts(replica: &LocalReplica, job: &JobEntry) -> Vec<JobCount> {
    let mut counts = collection_counts(replica, job.uid());
    counts.retain(|count| count.job_id == job.id);
    counts
}

/// Returns what a command must carry to be counted for the job `job_id` of the collection `uid`.
pub(super) fn job_write(metadata: &Metadata, replica: &LocalReplica, uid: CollectionUid, job_id: u64) -> JobWrite {
    let job = metadata.jobs.iter().find(|job| job.id == job_id);
    JobWrite {
        job_id,
        create_micros: job.and_then(|job| job.create_time).map(timestamp_to_micros),
        group_id: replica.raft.group(),
        forgotten_job_ids: forgettable_job_ids(metadata, &collection_counts(replica, uid)),
    }
}

fn collection_counts(replica: &LocalReplica, uid: CollectionUid) -> Vec<JobCount> {
    let collection = replica.state.collection(uid);
    let jobs = collection.as_ref().and_then(|collection| collection.jobs.as_ref());
    jobs.map(|jobs| jobs.counts.clone()).unwrap_or_default()
}

/// Returns the jobs whose `counts` a group no longer needs: those that are done and fully reported, and those that have
/// left the history. A canceled job may still be in its last step.
fn forgettable_job_ids(metadata: &Metadata, counts: &[JobCount]) -> Vec<u64> {
    let is_needed = |count: &JobCount| match metadata.jobs.iter().find(|job| job.id == count.job_id) {
        Some(job) => job.state() != JobState::Done || !job_counts::includes(&job.counts, &[*count]),
        // This node's metadata may not have the job yet.
        None => count.job_id > metadata.last_job_id,
    };

    let mut job_ids: Vec<u64> = counts.iter().map(|count| count.job_id).collect();
    job_ids.retain(|job_id| !counts.iter().any(|count| count.job_id == *job_id && is_needed(count)));
    job_ids
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_kept_until_they_are_final_and_reported() {
        let count = |job_id, group_id| JobCount {
            job_id,
            group_id,
            done_count: 5,
            skipped_count: 0,
        };
        let job = |id, state: JobState| JobEntry {
            id,
            state: state.into(),
            counts: vec![count(id, 1)],
            ..JobEntry::default()
        };
        let metadata = Metadata {
            jobs: vec![
                job(2, JobState::Done),
                job(3, JobState::Done),
                job(4, JobState::Cancelled),
                job(5, JobState::Paused),
            ]
            .into(),
            last_job_id: 5,
            ..Metadata::default()
        };

        let mut counts: Vec<_> = (1..=6).map(|job_id| count(job_id, 1)).collect();
        counts.push(count(3, 2));
        assert_eq!(forgettable_job_ids(&metadata, &counts), [1, 2]);
    }
}
