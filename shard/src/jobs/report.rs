//! Reports the progress of a job to the metadata group, the Raft group that replicates the cluster-wide state. A
//! [`JobProgress`] is the progress in one shard group, and its *cursor* is how far the job has got through the images.

use std::time::{Duration, Instant, SystemTime};

use omma_cluster::job_counts;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::retry::Backoff;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::metadata_outcome::Outcome;
use omma_proto_internal::v1::{
    CompleteDuplicates, FailJob, JobCount, JobEntry, JobProgress, MetadataCommand, ProposeMetadataRequest, ReportJob,
};

use super::{PROPOSAL_TIMEOUT, progress};
use crate::cluster::peers;
use crate::node::Node;

/// The minimum interval between reports that change only counters. Each report makes every node store the whole
/// metadata.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The minimum interval between reports that change only the job's cursor. Such reports are sent only if the job has
/// skipped images, because listing the skipped images relies on the reported cursor.
const CURSOR_INTERVAL: Duration = Duration::from_secs(30);

/// Reports the progress of one job in one shard group.
pub(super) struct Reporter<'a> {
    node: &'a Node,
    job_id: u64,
    /// The number of images processed since the last report that are not in `counts`.
    done_count: u64,
    /// The group's replicated counts after the latest step.
    counts: Vec<JobCount>,
    reported_at: Option<Instant>,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(node: &'a Node, job_id: u64) -> Self {
        Self {
            node,
            job_id,
            done_count: 0,
            counts: Vec::new(),
            reported_at: None,
        }
    }

    /// Records a step, and sends a report if one is due. `counts` are the group's replicated counts after the step, and
    /// `done_count` is the number of images that the step has processed without counting them there.
    pub(super) async fn record_step(
        &mut self,
        job: &JobEntry,
        progress: &mut JobProgress,
        counts: Vec<JobCount>,
        done_count: u64,
    ) {
        self.done_count += done_count;
        self.counts = counts;
        let has_new_counts = self.done_count > 0 || !job_counts::includes(&job.counts, &self.counts);
        let is_due = |interval| self.reported_at.is_none_or(|time| time.elapsed() >= interval);
        // Look for an earlier report with the same status, which may differ from `progress` in its counters and cursor.
        let should_report = match progress::equivalent_report(job, progress) {
            Some(previous) if has_new_counts || previous.remaining_count != progress.remaining_count => {
                is_due(MIN_INTERVAL)
            }
            Some(previous) => {
                progress.skipped_count > 0 && previous.cursor != progress.cursor && is_due(CURSOR_INTERVAL)
            }
            // The status has changed, for example to finished or stalled, which is reported immediately.
            None => true,
        };
        if should_report {
            self.report(progress).await;
        }
    }

    /// Reports any progress that has not been reported yet.
    pub(super) async fn finish(mut self, progress: &mut JobProgress) {
        if self.done_count > 0 {
            self.report(progress).await;
        }
    }

    async fn report(&mut self, progress: &mut JobProgress) {
        progress.report_time = Some(SystemTime::now().into());
        self.reported_at = Some(Instant::now());
        let done_count = std::mem::take(&mut self.done_count);
        // Ignore a failure. The next report contains the cursor, the status and the counts again. Only `done_count` is
        // lost, which is an estimate of the progress.
        let _ = propose(
            self.node,
            Command::ReportJob(ReportJob {
                job_id: self.job_id,
                part: Some(progress.clone()),
                done_count,
                counts: self.counts.clone(),
            }),
        )
        .await;
    }
}

/// Reports counts without any progress. Errors are ignored, because the caller repeats the report until it is stored.
pub(super) async fn report_counts(node: &Node, job_id: u64, counts: Vec<JobCount>) {
    let report = ReportJob {
        job_id,
        counts,
        ..ReportJob::default()
    };
    let _ = propose(node, Command::ReportJob(report)).await;
}

/// Checks with the metadata leader that the job is still running, by sending a report without progress. The leader
/// rejects such a report if the job may not run.
pub(super) async fn confirm_still_running(node: &Node, job_id: u64) -> Result<(), ApiError> {
    propose(
        node,
        Command::ReportJob(ReportJob {
            job_id,
            ..ReportJob::default()
        }),
    )
    .await
}

/// Marks a job as failed. Errors are ignored: the job then remains stuck, so the caller will call this function again.
pub(super) async fn fail(node: &Node, job: &JobEntry, failure: String) {
    tracing::warn!(job = job.id, collection = job.collection, "a job has failed: {failure}");
    let _ = propose(
        node,
        Command::FailJob(FailJob {
            job_id: job.id,
            attempt: job.attempt,
            failure,
        }),
    )
    .await;
}

/// Completes a duplicate detection job after its groups of duplicates have been stored.
pub(super) async fn complete_duplicates(node: &Node, job_id: u64) -> Result<(), ApiError> {
    propose(
        node,
        Command::CompleteDuplicates(CompleteDuplicates {
            job_id,
            time: Some(SystemTime::now().into()),
        }),
    )
    .await
}

/// Sends a report to the metadata leader, and retries while its outcome is unknown.
async fn propose(node: &Node, report: Command) -> Result<(), ApiError> {
    let command = MetadataCommand {
        command: Some(report),
        request: None,
    };
    let deadline = Deadline::after(PROPOSAL_TIMEOUT);
    let mut backoff = Backoff::for_internal_rpcs();

    let outcome = loop {
        let leader = node
            .replicas
            .metadata()
            .status()
            .leader
            .filter(|leader| *leader != node.cluster.node_id);
        let response = match leader.and_then(|leader| node.cluster.addresses.get(leader)) {
            // This node is the leader, or does not know how to reach the leader, so propose locally.
            None => node.cluster.propose(command.clone(), deadline).await.ok(),
            Some(address) => {
                let request = ProposeMetadataRequest {
                    command: Some(command.clone()),
                    ..Default::default()
                };
                peers::propose_metadata(&node.cluster.dialer, &address, request)
                    .await
                    .ok()
                    .and_then(|response| response.outcome)
            }
        };
        match response {
            Some(response) => break response.outcome,
            None if backoff.sleep(deadline).await => {}
            None => {
                return Err(ApiError::new(
                    Reason::GroupUnavailable,
                    "the metadata group has no leader",
                ));
            }
        }
    };

    match outcome {
        Some(Outcome::Done(_)) => Ok(()),
        _ => Err(ApiError::new(Reason::JobEnded, "the job is paused or has ended")),
    }
}
