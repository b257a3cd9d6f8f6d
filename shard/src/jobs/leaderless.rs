//! Fails the jobs that need a shard group without a leader. Nobody takes their steps, so nobody else would.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use omma_proto::internal::v1::JobEntry;
use omma_proto::v1::JobState;

use super::{PROPOSAL_TIMEOUT, progress, report};
use crate::node::Node;

/// Runs as long as the node, and acts while it leads the metadata group.
pub(super) async fn watch(node: &Node) {
    let deadline = Duration::from_secs(node.config.flags.job_progress_deadline);
    let mut since = HashMap::new();
    loop {
        tokio::time::sleep(deadline / 10).await;
        let metadata = node.cluster.metadata.current();
        let before = std::mem::take(&mut since);
        let running: Vec<&JobEntry> = metadata
            .jobs
            .iter()
            .filter(|job| job.state() == JobState::Running)
            .collect();
        if running.is_empty() || !node.replicas.metadata.leads() {
            continue;
        }
        let reports = node
            .cluster
            .observe_nodes(metadata.nodes.iter().collect(), PROPOSAL_TIMEOUT)
            .await;
        let mut leaderless: Vec<_> = metadata.groups.iter().map(|group| group.group_id).collect();
        leaderless.retain(|group| {
            !reports
                .values()
                .flat_map(|of| &of.replicas)
                .any(|own| own.group_id == *group && own.leads)
        });
        for job in running {
            let Some(&group) = leaderless
                .iter()
                .find(|group| progress::has_work(&metadata, job, **group))
            else {
                continue;
            };
            let key = (job.id, job.attempt, group);
            let begun: Instant = before.get(&key).copied().unwrap_or_else(Instant::now);
            since.insert(key, begun);
            if begun.elapsed() >= deadline {
                let seconds = begun.elapsed().as_secs();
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
