//! Demonstrates failover: kills a node while searches and writes run, restarts it, and waits until it has caught up.

use std::time::Duration;

use omma_cli_common::text::{format_count, format_duration};
use omma_client::proto::{Consistency, GetClusterStatusResponse, WriteEffect};
use omma_client::{ClientError, Omma, ReadOptions, image_from_content};
use omma_common::limits::MAX_IDS;
use omma_common::shutdown::{self, Shutdown};
use omma_sync::SourceFile;
use omma_terminal::exit::CliError;
use omma_terminal::output::Output;
use omma_terminal::progress;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::cluster::{Cluster, all_in_sync, has_leaders, is_ready};
use super::probe::{ProbeStats, probe};

/// The maximum time to wait for new leaders. Elections are normally much faster.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum time to wait for a restarted node to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(180);
/// How long searches run before the kill, and again after the elections.
const OBSERVATION_TIME: Duration = Duration::from_millis(700);
/// A search that takes longer than this counts as failed, and is sent again.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(2);

/// The node to kill, which is the one that leads the most groups.
#[derive(Debug, PartialEq, Eq)]
struct Victim {
    node_id: u64,
    address: String,
    led_groups: Vec<u32>,
}

fn choose_victim(status: &GetClusterStatusResponse) -> Option<Victim> {
    let candidates = status.nodes.iter().filter(|node| node.reachable).map(|node| {
        let led_groups = status
            .groups
            .iter()
            .filter(|group| group.leader_node_id == node.node_id)
            .map(|group| group.group_id)
            .collect();
        Victim {
            node_id: node.node_id,
            address: node.address.clone(),
            led_groups,
        }
    });
    candidates.max_by_key(|victim| (victim.led_groups.len(), victim.node_id))
}

/// Kills a node, continues to search and write, restarts the node, and waits until all replicas are in sync.
///
/// The searches use the stored embedding of `query_file`. The writes upsert `files_to_write`. Returns the
/// measurements for `--json`.
pub(super) async fn simulate_outage(
    cluster: &mut Cluster,
    collection: &str,
    query_file: &SourceFile,
    files_to_write: Vec<SourceFile>,
    output: Output,
) -> Result<Value, CliError> {
    let (status, _) = cluster
        .wait_until("the cluster is ready", ELECTION_TIMEOUT, is_ready)
        .await?;
    let victim = choose_victim(&status).ok_or_else(|| CliError::Failed("no shard node is reachable".into()))?;
    let options = ReadOptions {
        include_embeddings: true,
        ..ReadOptions::default()
    };
    let image = cluster.omma.get_image(collection, &query_file.id, &options).await?;
    let vector = image
        .embeddings
        .into_values()
        .next()
        .map(|embedding| embedding.values)
        .unwrap_or_default();
    let measurements = kill_and_measure(cluster, collection, &victim, vector, files_to_write, output).await?;
    output.print_status(measurements.describe())?;

    cluster.server_at(&victim.address)?.start()?;
    let (_, catch_up_time) = cluster
        .wait_until("all replicas are in sync", CATCH_UP_TIMEOUT, all_in_sync)
        .await?;
    let missing_ids = find_missing(&cluster.omma, collection, &measurements.writes.acknowledged_ids).await?;
    let lost_writes = match missing_ids.len() {
        0 => "No acknowledged write was".to_owned(),
        count => format_count(count as u64, "acknowledged write was", "acknowledged writes were"),
    };
    output.print_status(format!(
        "  Restarted the node. All replicas were identical after {}. {lost_writes} lost.",
        format_duration(catch_up_time)
    ))?;

    Ok(json!({
        "killed": { "address": victim.address, "node_id": victim.node_id.to_string(), "led_groups": victim.led_groups },
        "seconds_until_all_groups_had_leaders": measurements.election_time.as_secs_f64(),
        "search_any": measurements.any_replica_searches.to_json(),
        "search_linearizable": measurements.linearizable_searches.to_json(),
        "writes": {
            "acknowledged": measurements.writes.acknowledged_ids.len(),
            "rejected": measurements.writes.errors,
            "longest_wait_seconds": measurements.writes.max_latency.as_secs_f64(),
        },
        "acknowledged_but_missing": missing_ids,
        "seconds_until_replicas_were_in_sync": catch_up_time.as_secs_f64(),
    }))
}

/// The behavior of searches and writes during the failover.
struct Measurements {
    election_time: Duration,
    /// The searches with the consistency level `Any`, which any replica can serve, even while there is no leader.
    any_replica_searches: ProbeStats,
    /// The searches with the consistency level `Linearizable`.
    linearizable_searches: ProbeStats,
    writes: WriteStats,
}

/// Kills `victim` while searches are running, and starts writing `files` at the same moment.
async fn kill_and_measure(
    cluster: &mut Cluster,
    collection: &str,
    victim: &Victim,
    vector: Vec<f32>,
    files: Vec<SourceFile>,
    output: Output,
) -> Result<Measurements, CliError> {
    // Searches are not retried, because retries would hide the failures that the demo measures.
    let searcher = Omma::builder(&cluster.endpoint)
        .retries(0)
        .timeout(SEARCH_TIMEOUT)
        .connect_lazily()?;
    let writer = Omma::builder(&cluster.endpoint)
        .timeout(ELECTION_TIMEOUT)
        .connect_lazily()?;
    // The shutdown channels serve as plain one-time signals: one stops the searches, and the other starts the writes.
    let (stop, stop_signal) = shutdown::channel();
    let (start_writes, start_signal) = shutdown::channel();
    let kill_and_await_leaders = async {
        tokio::time::sleep(OBSERVATION_TIME).await;
        let process = cluster.server_at(&victim.address)?;
        let name = &process.name;
        let pid = process.pid().unwrap_or_default();
        let led_groups = format_count(victim.led_groups.len() as u64, "Raft group", "Raft groups");
        output.print_status(format!(
            "\nFailover: killing {name} (process {pid}), the leader of {led_groups}, with SIGKILL"
        ))?;
        start_writes.fire();
        process.kill().await?;
        let has_failed_over = |status: &GetClusterStatusResponse| {
            has_leaders(status) && status.groups.iter().all(|group| group.leader_node_id != victim.node_id)
        };
        let (_, election_time) = cluster
            .wait_until("every group has a leader again", ELECTION_TIMEOUT, has_failed_over)
            .await?;
        tokio::time::sleep(OBSERVATION_TIME).await;
        Ok::<_, CliError>(election_time)
    };

    let outage = async {
        let result = tokio::try_join!(kill_and_await_leaders, async {
            Ok::<_, CliError>(upsert_files(&writer, collection, files, start_signal).await)
        });
        stop.fire();
        result
    };
    let search = |consistency| probe(&searcher, collection, &vector, consistency, &stop_signal);
    let (result, any_replica_searches, linearizable_searches) =
        tokio::join!(outage, search(Consistency::Any), search(Consistency::Linearizable));
    let (election_time, writes) = result?;

    Ok(Measurements {
        election_time,
        any_replica_searches,
        linearizable_searches,
        writes,
    })
}

#[derive(Debug, Default)]
struct WriteStats {
    /// The IDs of the images whose writes were acknowledged.
    acknowledged_ids: Vec<String>,
    errors: Vec<String>,
    max_latency: Duration,
}

/// Waits for `start_signal`, and then upserts the files one at a time.
async fn upsert_files(omma: &Omma, collection: &str, files: Vec<SourceFile>, start_signal: Shutdown) -> WriteStats {
    start_signal.wait().await;
    let mut writes = WriteStats::default();
    let bar = progress::bar(files.len() as u64, "write");
    for file in bar.wrap_iter(files.into_iter()) {
        let start = Instant::now();
        match upsert_file(omma, collection, &file).await {
            Ok(_) => writes.acknowledged_ids.push(file.id),
            Err(reason) => writes.errors.push(format!("{}: {reason}", file.id)),
        }
        writes.max_latency = writes.max_latency.max(start.elapsed());
    }
    writes
}

async fn upsert_file(omma: &Omma, collection: &str, file: &SourceFile) -> Result<WriteEffect, String> {
    let bytes = tokio::fs::read(&file.path).await.map_err(|error| error.to_string())?;
    let image = image_from_content(file.id.clone(), bytes);
    let outcomes = omma
        .upsert_images(collection, vec![image])
        .await
        .map_err(|error: ClientError| error.to_string())?;
    let outcome = outcomes.into_iter().next().ok_or("the response is empty")?;
    outcome.result.map_err(|error| error.to_string())
}

/// Returns the `ids` that a linearizable read does not find.
async fn find_missing(omma: &Omma, collection: &str, ids: &[String]) -> Result<Vec<String>, CliError> {
    let mut missing_ids = Vec::new();
    for batch in ids.chunks(MAX_IDS) {
        let images = omma
            .batch_get_images(collection, batch.to_vec(), &ReadOptions::default())
            .await?;
        missing_ids.extend(
            batch
                .iter()
                .filter(|id| !images.iter().any(|image| image.id == **id))
                .cloned(),
        );
    }
    Ok(missing_ids)
}

impl Measurements {
    fn describe(&self) -> String {
        let describe_searches = |name: &str, stats: &ProbeStats| {
            format!(
                "  {name}: {} succeeded, {} failed, longest pause {}.",
                stats.success_count,
                stats.failure_count,
                format_duration(stats.longest_gap)
            )
        };
        let mut lines = vec![
            describe_searches("Searches on any replica", &self.any_replica_searches),
            describe_searches("Linearizable searches", &self.linearizable_searches),
        ];

        let writes = &self.writes;
        if !writes.acknowledged_ids.is_empty() || !writes.errors.is_empty() {
            lines.push(format!(
                "  Writes: {} succeeded, {} failed, highest latency {}.",
                writes.acknowledged_ids.len(),
                writes.errors.len(),
                format_duration(writes.max_latency)
            ));
        }
        if let Some(error) = writes.errors.first() {
            lines.push(format!("  First failed write: {error}"));
        }
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use omma_client::proto::{GroupStatus, NodeStatus};

    use super::*;

    #[test]
    fn the_node_that_leads_the_most_groups_is_killed() {
        let node = |node_id, reachable| NodeStatus {
            node_id,
            reachable,
            address: format!("a:{node_id}"),
            ..Default::default()
        };
        let group = |group_id, leader_node_id| GroupStatus {
            group_id,
            leader_node_id,
            ..Default::default()
        };

        let status = GetClusterStatusResponse {
            nodes: vec![node(1, true), node(2, true), node(3, false)],
            groups: vec![
                group(0, 2),
                group(1, 2),
                group(2, 1),
                group(3, 3),
                group(4, 3),
                group(5, 3),
            ],
            ..Default::default()
        };
        let victim = choose_victim(&status).unwrap();
        assert_eq!(
            (victim.address.as_str(), victim.led_groups.as_slice()),
            ("a:2", &[0, 1][..])
        );
        assert_eq!(choose_victim(&GetClusterStatusResponse::default()), None);
    }
}
