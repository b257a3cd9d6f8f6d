//! The voters of the metadata group follow the zones of the nodes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::replicas::observe_node;
use omma_proto::v1::{GetClusterStatusResponse, PauseMovesRequest, ReplicaRole};

const TIMEOUT: Duration = Duration::from_secs(90);

/// The sorted zones of the metadata group's reachable voters.
fn voter_zones(status: &GetClusterStatusResponse) -> Result<Vec<&str>> {
    let mut zones = Vec::new();
    for replica in &status.groups.first().context("no metadata group")?.replicas {
        if replica.reachable && replica.role() != ReplicaRole::Learner {
            let node = status.nodes.iter().find(|node| node.node_id == replica.node_id);
            zones.push(node.context("an unknown node votes")?.zone.as_str());
        }
    }
    zones.sort_unstable();
    Ok(zones)
}

async fn wait_for_voters_in(cluster: &Cluster, expected: [&str; 3]) -> Result<()> {
    let check = async |_: &Cluster, status: GetClusterStatusResponse| {
        let zones = voter_zones(&status)?;
        ensure!(zones == expected, "the voters are in {zones:?}");
        Ok(())
    };
    cluster.wait_until("the voters are spread", TIMEOUT, check).await
}

/// Waits until `node` knows that `new_voter` votes, and that the joint consensus is over. Until then, an election also
/// needs a majority of the old voters.
async fn wait_for_final_membership(cluster: &Cluster, node: usize, new_voter: usize) -> Result<()> {
    let new_voter_id = observe_node(cluster, new_voter).await?.node_id;
    let check = async |cluster: &Cluster, _| {
        let report = observe_node(cluster, node).await?;
        let replica = report.replicas.first().context("no metadata replica")?;
        ensure!(
            replica.voter_ids.contains(&new_voter_id) && !replica.joint,
            "{replica:?}"
        );
        Ok(())
    };
    cluster.wait_until("the joint consensus is over", TIMEOUT, check).await
}

fn restart_in_zone(cluster: &Cluster, node: usize, zone: &str) -> Result<()> {
    cluster.kill(node)?;
    cluster.shard_process(node)?.start_with(&["--zone", zone])
}

#[tokio::test(flavor = "multi_thread")]
async fn the_metadata_survive_the_loss_of_a_zone_after_a_node_joins_in_a_third_zone() -> Result<()> {
    let options = ClusterOptions {
        groups: 1,
        environment: vec![("OMMA_ZONE".into(), "a".into())],
        ..ClusterOptions::named("zones")
    };

    let mut cluster = Cluster::start(options).await?;
    restart_in_zone(&cluster, 2, "b")?;
    wait_for_voters_in(&cluster, ["a", "a", "b"]).await?;

    let joined = cluster.add_node()?;
    restart_in_zone(&cluster, joined, "c")?;
    wait_for_voters_in(&cluster, ["a", "b", "c"]).await?;
    for survivor in [2, joined] {
        wait_for_final_membership(&cluster, survivor, joined).await?;
    }

    cluster.kill(0)?;
    cluster.kill(1)?;
    let change_metadata = async |cluster: &Cluster, _| {
        let client = cluster.client()?;
        client.cluster().pause_moves(PauseMovesRequest::default()).await?;
        Ok(())
    };
    cluster
        .wait_until("the metadata can change", TIMEOUT, change_metadata)
        .await
}
