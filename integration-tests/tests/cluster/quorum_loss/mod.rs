//! `omma cluster recover` restores service after a majority of nodes is lost.

mod fencing;
mod interruptions;
mod moved_nodes;
mod partial_loss;
mod read_replicas;
mod runbook;
mod stale_metadata;

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::{retrying, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::binary;
use omma_proto::v1::{RecoverClusterRequest, RecoverClusterResponse, RecoveryState, UpsertImagesResponse};

const COLLECTION: &str = "photos";
const IMAGE_COUNT: u64 = 120;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Starts a cluster, and waits until all replicas have the images `0..IMAGE_COUNT`.
async fn start_with_images(options: ClusterOptions) -> Result<Cluster> {
    let cluster = Cluster::start(options).await?;
    cluster.client()?.create(COLLECTION, Some(2)).await?;
    write(&cluster, 0..IMAGE_COUNT).await?;
    cluster.wait_converged(TIMEOUT).await?;
    Ok(cluster)
}

async fn write(cluster: &Cluster, ids: Range<u64>) -> Result<UpsertImagesResponse> {
    let images = ids
        .map(|id| vector_image(&id.to_string(), vec![1.0, id as f32]))
        .collect();
    cluster.client()?.store(COLLECTION, images, TIMEOUT).await
}

/// Returns how many of the images `ids` a client can read.
async fn count_readable(cluster: &Cluster, ids: Range<u64>) -> Result<u64> {
    let client = cluster.client()?;
    let mut count = 0;
    for id in ids.map(|id| id.to_string()) {
        let image = retrying("GetImage", TIMEOUT, || client.get(COLLECTION, &id)).await?;
        count += u64::from(image.is_some());
    }
    Ok(count)
}

fn destroy(cluster: &Cluster, nodes: &[usize]) -> Result<()> {
    for node in nodes {
        cluster.kill(*node)?;
        cluster.wipe(*node)?;
    }
    Ok(())
}

async fn send(cluster: &Cluster, request: &RecoverClusterRequest) -> Result<RecoverClusterResponse> {
    let client = cluster.client()?;
    let call = || async { client.cluster().recover_cluster(request.clone()).await };
    Ok(retrying("RecoverCluster", TIMEOUT, call).await?.into_inner())
}

async fn dry_run(cluster: &Cluster) -> Result<RecoverClusterResponse> {
    send(cluster, &RecoverClusterRequest::default()).await
}

fn confirmation(dry_run: &RecoverClusterResponse) -> RecoverClusterRequest {
    RecoverClusterRequest {
        lost_node_ids: dry_run.lost_nodes.iter().map(|node| node.node_id).collect(),
        recreate_lost_groups: false,
    }
}

/// Recovers the cluster, and waits until the coordinator has switched to the new generation.
async fn recover(cluster: &Cluster, request: &RecoverClusterRequest) -> Result<()> {
    let response = send(cluster, request).await?;
    ensure!(matches!(
        response.state(),
        RecoveryState::Completed | RecoveryState::NotNeeded
    ));
    cluster
        .wait_until("the coordinator has switched", TIMEOUT, async |_, status| {
            ensure!(status.cluster_id == response.cluster_id);
            Ok(())
        })
        .await
}

/// Runs a command line that begins with `omma`, and returns its output.
pub(crate) async fn run_cli(cluster: &Cluster, command_line: &str) -> Result<String> {
    let mut command = std::process::Command::new(binary("omma")?);
    command.args(command_line.split_whitespace().skip(1));
    command.args([
        "--timeout",
        "2m",
        "--endpoint",
        &format!("http://{}", cluster.address()?),
    ]);
    let output = tokio::task::spawn_blocking(move || command.output()).await??;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

async fn poll_until(description: &str, condition: impl Fn() -> Result<bool>) -> Result<()> {
    let poll = async {
        while !condition()? {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    };
    tokio::time::timeout(TIMEOUT, poll)
        .await
        .with_context(|| format!("waiting until {description}"))?
}
