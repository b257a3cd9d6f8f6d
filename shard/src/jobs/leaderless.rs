//! Fails jobs that are stuck because a shard group has no leader. Jobs run on the leader of each shard group, so
//! without a leader, no node would report that the job makes no progress.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use omma_proto::v1::JobState;
use omma_proto_internal::v1::JobEntry;

use super::{PROPOSAL_TIMEOUT, progress, report};
use crate::node::Node;

/// The number of checks per `--job-progress-deadline`, which is how long a job may be stuck before it fails.
const CHECKS_PER_DEADLINE: u32 = 10;

/// Checks for stuck jobs whenever this node leads the metadata group. Never returns.
pub(super) async fn watch(node: &Node) {
    let deadline = Duration::from_secs(node.config.flags.job_progress_deadline);
    // When each job was first seen stuck, by job ID, attempt and shard group. Resuming a failed job starts a new
    // attempt, and thus restarts the timer.
    let mut stuck_since = HashMap::new();
    loop {
        tokio::time::sleep(deadline / CHECKS_PER_DEADLINE).await;
        let metadata = node.cluster.metadata.current();
        let previously_stuck = std::mem::take(&mut stuck_since);
        let running_jobs: Vec<&JobEntry> = metadata
            .jobs
            .iter()
            .filter(|job| job.state() == JobState::Running)
            .collect();
        if running_jobs.is_empty() || !node.replicas.metadata().is_active_leader() {
            continue;
        }

        let reports = node
            .cluster
            .observe_nodes(metadata.nodes.iter().collect(), PROPOSAL_TIMEOUT)
            .await;
        let mut leaderless_groups: Vec<_> = metadata.groups.iter().map(|group| group.group_id).collect();
        leaderless_groups.retain(|group| {
            !reports
                .values()
                .flat_map(|report| &report.replicas)
                .any(|replica| replica.group_id == *group && replica.is_leader)
        });

        for job in running_jobs {
            let Some(&group) = leaderless_groups
                .iter()
                .find(|group| progress::has_work(&metadata, job, **group))
            else {
                continue;
            };
            let key = (job.id, job.attempt, group);
            let first_stuck_at: Instant = previously_stuck.get(&key).copied().unwrap_or_else(Instant::now);
            stuck_since.insert(key, first_stuck_at);
            if first_stuck_at.elapsed() >= deadline {
                let seconds = first_stuck_at.elapsed().as_secs();
                report::fail(
                    node,
                    job,
                    format!("shard group {group} has had no leader for {seconds} s: `omma status` says why"),
                )
                .await;
            }
        }
    }
}
