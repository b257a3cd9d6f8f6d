//! Reports the steps of a job to the metadata group.

use std::time::{Duration, Instant, SystemTime};

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::retry::Backoff;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::{
    CompleteDuplicates, FailJob, JobEntry, JobPart, MetadataCommand, ProposeMetadataRequest, ReportJob,
};

use super::{PROPOSAL_TIMEOUT, progress};
use crate::cluster::peers;
use crate::node::Node;

/// Least time between two reports that only have new counts. Every node stores the whole metadata after each one.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The same for a report that only has a new cursor. That tells which images are skipped.
const CURSOR_INTERVAL: Duration = Duration::from_secs(30);

/// Reports for one job in one shard group.
pub(super) struct Reporter<'a> {
    node: &'a Node,
    job_id: u64,
    /// Images that were dealt with since the latest report.
    done_count: u64,
    reported_at: Option<Instant>,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(node: &'a Node, job_id: u64) -> Self {
        Self {
            node,
            job_id,
            done_count: 0,
            reported_at: None,
        }
    }

    /// Reports a step, or keeps its count for the next report.
    pub(super) async fn note_step(&mut self, job: &JobEntry, part: &mut JobPart, done_count: u64) {
        self.done_count += done_count;
        let is_due = |interval| self.reported_at.is_none_or(|at| at.elapsed() >= interval);
        let is_worth_it = match progress::reported(job, part) {
            Some(known) if self.done_count > 0 || known.remaining_count != part.remaining_count => is_due(MIN_INTERVAL),
            Some(known) => part.skipped_count > 0 && known.cursor != part.cursor && is_due(CURSOR_INTERVAL),
            None => true,
        };
        if is_worth_it {
            self.report(part).await;
        }
    }

    /// Reports what is left to report.
    pub(super) async fn finish(mut self, part: &mut JobPart) {
        if self.done_count > 0 {
            self.report(part).await;
        }
    }

    async fn report(&mut self, part: &mut JobPart) {
        (part.report_time, self.reported_at) = (Some(SystemTime::now().into()), Some(Instant::now()));
        let done_count = std::mem::take(&mut self.done_count);
        // If the report is lost, so is its count. The next one says how far the job is.
        let _ = propose(
            self.node,
            Command::ReportJob(ReportJob {
                job_id: self.job_id,
                part: Some(part.clone()),
                done_count,
            }),
        )
        .await;
    }
}

/// Fails unless the leader of the metadata says that a step may begin.
pub(super) async fn confirm(node: &Node, job_id: u64) -> Result<(), ApiError> {
    propose(
        node,
        Command::ReportJob(ReportJob {
            job_id,
            ..ReportJob::default()
        }),
    )
    .await
}

/// Gives up on a job. If that is lost, the caller comes to the same decision again.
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

/// Ends a job whose groups of duplicates are stored.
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

/// Sends a report to the leader of the metadata, again if its outcome is unknown.
async fn propose(node: &Node, report: Command) -> Result<(), ApiError> {
    let command = MetadataCommand {
        command: Some(report),
        request: None,
    };
    let deadline = Deadline::after(PROPOSAL_TIMEOUT);
    let mut backoff = Backoff::in_cluster();
    let outcome = loop {
        let leader = node
            .replicas
            .metadata
            .status()
            .leader
            .filter(|leader| *leader != node.cluster.node_id);
        let answer = match leader.and_then(|leader| node.cluster.addresses.get(leader)) {
            None => node.cluster.propose(command.clone(), deadline).await.ok(),
            Some(address) => {
                let request = ProposeMetadataRequest {
                    command: Some(command.clone()),
                    ..Default::default()
                };
                peers::propose_metadata(&node.cluster.dialer, &address, request)
                    .await
                    .ok()
                    .and_then(|answer| answer.outcome)
            }
        };
        match answer {
            Some(answer) => break answer.outcome,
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
