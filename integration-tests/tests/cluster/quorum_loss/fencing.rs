//! Lost nodes that return cannot affect the recovered cluster or its clients.

use omma_cluster::generation::Generation;
use omma_integration_tests::client::channel;
use omma_integration_tests::network::{Link, Party};
use omma_integration_tests::replicas::observe_node;
use omma_proto::v1::{Consistency, GetClusterStatusRequest, GetImageRequest, SessionToken};
use omma_proto_internal::v1::raft_service_client::RaftServiceClient;
use omma_proto_internal::v1::{AppendRequest, RaftVote};
use tonic::Code;

use super::*;

const OLD_NODES: [usize; 2] = [1, 2];
/// The images that only the old nodes have.
const LOST_IDS: Range<u64> = 1_000..1_030;
/// The images that only the recovered cluster has.
const NEW_IDS: Range<u64> = 2_000..2_030;

#[tokio::test(flavor = "multi_thread")]
async fn old_nodes_that_form_their_own_quorum_are_never_used() -> Result<()> {
    let options = ClusterOptions {
        proxied: true,
        ..ClusterOptions::named("quorum_loss_fencing")
    };
    let cluster = start_with_images(options).await?;
    cluster.kill(0)?;
    let lost_collection = cluster.client()?.create("lost", Some(2)).await?;
    let mut old_tokens = Vec::new();
    for id in LOST_IDS {
        old_tokens.extend(write(&cluster, id..id + 1).await?.session_token);
    }
    for node in OLD_NODES {
        cluster.kill(node)?;
    }
    cluster.restart(0)?;
    recover(&cluster, &confirmation(&dry_run(&cluster).await?)).await?;

    // The old nodes cannot reach the survivor, so they do not learn of the recovery. The coordinator reaches all nodes.
    for node in OLD_NODES {
        cluster.network()?.set(Party::Shard(node), Party::Shard(0), Link::Cut);
        cluster.restart(node)?;
    }
    wait_for_unchanged_old_quorum(&cluster).await?;
    check_reads_and_writes(&cluster, &old_tokens).await?;

    // A new coordinator hears from the old nodes first.
    let slow_link = Link::Slow(Duration::from_millis(20));
    cluster
        .network()?
        .set(Party::Coordinator(0), Party::Shard(0), slow_link);
    replace_coordinator(&cluster, &[])?;
    ensure!(count_readable(&cluster, LOST_IDS).await? == 0);
    cluster
        .network()?
        .set(Party::Coordinator(0), Party::Shard(0), Link::Open);
    check_reads_and_writes(&cluster, &old_tokens).await?;
    ensure!(cluster.client()?.create("new", Some(2)).await?.uid > lost_collection.uid);
    check_old_leader_is_rejected(&cluster).await?;

    cluster.network()?.heal();
    wait_until_old_nodes_stop(&cluster).await?;
    check_reads_and_writes(&cluster, &old_tokens).await?;

    // They remember the fence without the survivor. Their data is intact, and has none of the new writes.
    cluster.kill(0)?;
    for node in OLD_NODES {
        cluster.restart(node)?;
    }
    wait_until_old_nodes_stop(&cluster).await?;
    for node in OLD_NODES {
        std::fs::remove_file(cluster.data_folder(node)?.join("fenced"))?;
        cluster.restart(node)?;
    }
    wait_for_unchanged_old_quorum(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn recovering_an_old_node_affects_neither_the_cluster_nor_pinned_coordinators() -> Result<()> {
    let cluster = start_with_images(ClusterOptions::named("quorum_loss_fork")).await?;
    for node in OLD_NODES {
        cluster.kill(node)?;
    }
    let report = run_cli(&cluster, "omma cluster recover").await?;
    let report = run_cli(&cluster, report.lines().last().context("no command")?).await?;
    let pin: Vec<&str> = report.lines().last().context("no pin")?.split_whitespace().collect();
    replace_coordinator(&cluster, &pin)?;
    write(&cluster, NEW_IDS).await?;

    // While the survivor is down, an old node returns, and is recovered through a coordinator without the pin.
    cluster.kill(0)?;
    cluster.restart(1)?;
    replace_coordinator(&cluster, &[])?;
    let request = confirmation(&dry_run(&cluster).await?);
    check_pinned_coordinator_rejects_requests(&cluster, &pin).await?;
    replace_coordinator(&cluster, &[])?;
    recover(&cluster, &request).await?;
    write(&cluster, LOST_IDS).await?;
    check_pinned_coordinator_rejects_requests(&cluster, &pin).await?;

    // The survivor polls its peers as soon as it starts, and finds the later generation.
    cluster.restart(0)?;
    ensure!(count_readable(&cluster, NEW_IDS).await? == NEW_IDS.count() as u64);
    ensure!(count_readable(&cluster, LOST_IDS).await? == 0);
    let survey = dry_run(&cluster).await?;
    ensure!(
        survey.state() == RecoveryState::NotNeeded && survey.cluster_id == pin[1],
        "{survey:?}"
    );
    ensure!(!cluster.data_folder(0)?.join("fenced").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_coordinator_does_not_use_lost_nodes() -> Result<()> {
    let cluster = start_with_images(ClusterOptions::named("quorum_loss_restarted_coordinator")).await?;
    for node in OLD_NODES {
        cluster.kill(node)?;
    }
    recover(&cluster, &confirmation(&dry_run(&cluster).await?)).await?;
    write(&cluster, NEW_IDS).await?;

    cluster.coordinator_process(0)?.kill();
    cluster.kill(0)?;
    for node in OLD_NODES {
        cluster.restart(node)?;
    }
    let have_leader = async || {
        for node in OLD_NODES {
            let report = observe_node(&cluster, node).await?;
            if report.replicas.iter().any(|replica| replica.is_leader) {
                return Ok(());
            }
        }
        anyhow::bail!("there is no leader")
    };
    crate::observability::until("the old nodes have a quorum", have_leader).await?;
    cluster.coordinator_process(0)?.start()?;
    check_coordinator_rejects_requests(&cluster, "recovered-clusters").await?;

    // The survivor also gets over the loss of the file that holds its generation.
    std::fs::remove_file(cluster.data_folder(0)?.join("generation"))?;
    cluster.restart(0)?;
    ensure!(count_readable(&cluster, NEW_IDS).await? == NEW_IDS.count() as u64);
    wait_until_old_nodes_stop(&cluster).await
}

/// Replaces the coordinator with one that has not seen any recovery.
fn replace_coordinator(cluster: &Cluster, flags: &[&str]) -> Result<()> {
    let process = cluster.coordinator_process(0)?;
    process.kill();
    cluster.wipe_coordinator(0)?;
    process.start_with(flags)
}

async fn check_pinned_coordinator_rejects_requests(cluster: &Cluster, pin: &[&str]) -> Result<()> {
    replace_coordinator(cluster, pin)?;
    check_coordinator_rejects_requests(cluster, "--cluster-id").await
}

async fn check_coordinator_rejects_requests(cluster: &Cluster, expected_hint: &str) -> Result<()> {
    let client = cluster.client()?;
    let is_rejected = || async {
        match client
            .cluster()
            .get_cluster_status(GetClusterStatusRequest::default())
            .await
        {
            Err(status) if status.message().contains(expected_hint) => Ok(true),
            result => result.map(|_| false),
        }
    };
    ensure!(
        retrying("GetClusterStatus", TIMEOUT, is_rejected).await?,
        "the coordinator uses the old node"
    );
    Ok(())
}

async fn wait_for_unchanged_old_quorum(cluster: &Cluster) -> Result<()> {
    cluster
        .wait_until("the old nodes lead all groups", TIMEOUT, async |cluster, _| {
            let mut leaders = Vec::new();
            for node in OLD_NODES {
                leaders.extend(observe_node(cluster, node).await?.replicas);
            }
            leaders.retain(|replica| replica.is_leader);
            let image_count: u64 = leaders.iter().map(|replica| replica.image_count).sum();
            ensure!(
                leaders.len() == 4 && image_count == IMAGE_COUNT + LOST_IDS.count() as u64,
                "{leaders:?}"
            );
            Ok(())
        })
        .await
}

async fn wait_until_old_nodes_stop(cluster: &Cluster) -> Result<()> {
    for node in OLD_NODES {
        let process = cluster.shard_process(node)?;
        poll_until("an old node stops", || Ok(process.exit_status().is_some())).await?;
        ensure!(process.log_tail(1_000).contains("this node is fenced off"));
        process.kill();
    }
    Ok(())
}

/// Checks that reads at every consistency level see the new images, and none of the lost ones.
async fn check_reads_and_writes(cluster: &Cluster, old_tokens: &[SessionToken]) -> Result<()> {
    write(cluster, NEW_IDS).await?;
    let client = cluster.client()?;
    let levels = [
        (Consistency::Linearizable, &[][..]),
        (Consistency::Any, &[]),
        (Consistency::Session, old_tokens),
    ];
    for (consistency, tokens) in levels {
        for id in LOST_IDS.chain(NEW_IDS).step_by(3) {
            let request = GetImageRequest {
                collection: COLLECTION.to_owned(),
                id: id.to_string(),
                consistency: consistency.into(),
                session_tokens: tokens.to_vec(),
                ..Default::default()
            };
            let error = client.images().get_image(request).await.err();
            let expected = LOST_IDS.contains(&id).then_some(Code::NotFound);
            ensure!(
                error.as_ref().map(tonic::Status::code) == expected,
                "{id}, {consistency:?}: {error:?}"
            );
        }
    }
    Ok(())
}

async fn check_old_leader_is_rejected(cluster: &Cluster) -> Result<()> {
    let term = 1_000_000;
    let heartbeat = AppendRequest {
        group_id: 1,
        vote: Some(RaftVote {
            term,
            node_id: observe_node(cluster, 1).await?.node_id,
            committed: true,
        }),
        to: observe_node(cluster, 0).await?.node_id,
        ..Default::default()
    };
    let mut raft = RaftServiceClient::with_interceptor(channel(cluster.shard_address(0)?)?, Generation::default());
    let error = raft
        .append(heartbeat)
        .await
        .err()
        .context("the heartbeat was accepted")?;
    ensure!(error.message().contains("generation 0"), "{error}");
    ensure!(
        observe_node(cluster, 0)
            .await?
            .replicas
            .iter()
            .all(|replica| replica.term < term)
    );
    Ok(())
}
