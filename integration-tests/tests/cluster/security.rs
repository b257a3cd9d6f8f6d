//! Tests a cluster with TLS and API keys: it works, and clients without valid credentials are rejected.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use omma_common::error::{Reason, reason_of};
use omma_integration_tests::client::{Client, by_vector, channel, ids, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_proto_internal::v1::metadata_service_client::MetadataServiceClient;
use omma_proto_internal::v1::raft_service_client::RaftServiceClient;
use omma_proto_internal::v1::{DiscoverRequest, GetMetadataRequest, JoinRequest, VoteRequest};
use omma_server::tls::PeerRole;
use tonic::Code;
use tonic::transport::Channel;

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn a_secured_cluster_serves_only_authenticated_clients() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::named("security").secured()).await?;
    let client = cluster.client()?;
    client.create("c", Some(2)).await?;
    client
        .store(
            "c",
            vec![vector_image("a", vec![1.0, 0.0]), vector_image("b", vec![0.0, 1.0])],
            TIMEOUT,
        )
        .await?;
    let response = client.search("c", by_vector(&[1.0, 0.1]), 1).await?;
    ensure!(ids(&response) == ["a"], "{response:?}");

    check_public_port_authentication(&cluster).await?;
    check_audit_log(&cluster)?;
    check_peer_port_authentication(&cluster).await?;
    check_restart_with_new_certificate(&cluster).await
}

async fn check_public_port_authentication(cluster: &Cluster) -> Result<()> {
    let secured = cluster.secrets()?;
    let address = cluster.address()?;
    let plain = Client::new(address)?
        .status()
        .await
        .err()
        .context("plaintext was served")?;
    ensure!(plain.code() != Code::Ok && reason_of(&plain).is_none(), "{plain:?}");

    let wrong = Client::with_key(secured.channel(address)?, "omma.test.wrong")?;
    let error = wrong.status().await.err().context("an invalid key was accepted")?;
    ensure!(reason_of(&error) == Some(Reason::Unauthenticated), "{error:?}");
    Ok(())
}

fn check_audit_log(cluster: &Cluster) -> Result<()> {
    let log = cluster.coordinator_process(0)?.log()?;
    for (rpc, principal, outcome) in [
        ("CreateCollection", "key:test", "OK"),
        ("UpsertImages", "key:test", "OK"),
        ("GetClusterStatus", "unknown", "UNAUTHENTICATED"),
    ] {
        let is_match = |line: &str| {
            [rpc, principal, outcome, "audit", "127.0.0.1"]
                .iter()
                .all(|part| line.contains(part))
        };
        ensure!(log.lines().any(is_match), "no line about {rpc} of {principal}: {log}");
    }
    Ok(())
}

async fn check_peer_port_authentication(cluster: &Cluster) -> Result<()> {
    let secured = cluster.secrets()?;
    let shard = cluster.shard_address(0)?;

    // Plaintext is rejected.
    let plain = MetadataServiceClient::new(channel(shard)?)
        .discover(DiscoverRequest {})
        .await;
    ensure!(plain.is_err(), "plaintext was served");

    // TLS without a client certificate is rejected.
    let client = MetadataServiceClient::new(secured.channel(shard)?)
        .discover(DiscoverRequest {})
        .await;
    ensure!(client.is_err(), "a client was served");

    // A coordinator may read the metadata, but neither vote nor join.
    let coordinator = secured.peer_channel("coordinator", shard)?;
    let mut metadata = MetadataServiceClient::new(coordinator.clone());
    metadata.get_metadata(GetMetadataRequest::default()).await?;
    let vote = RaftServiceClient::new(coordinator)
        .vote(VoteRequest::default())
        .await
        .err()
        .context("a coordinator was allowed to vote")?;
    ensure!(reason_of(&vote) == Some(Reason::PermissionDenied), "{vote:?}");
    rejections_are_logged_up_to_a_limit(cluster, &mut metadata).await?;
    let join = metadata
        .join(JoinRequest::default())
        .await
        .err()
        .context("a coordinator was allowed to join")?;
    ensure!(reason_of(&join) == Some(Reason::PermissionDenied), "{join:?}");

    // A shard node's certificate is accepted, so another check rejects the empty request.
    let vote = RaftServiceClient::new(secured.peer_channel("shard", shard)?)
        .vote(VoteRequest::default())
        .await;
    ensure!(
        vote.as_ref().err().and_then(reason_of) != Some(Reason::PermissionDenied),
        "{vote:?}"
    );
    Ok(())
}

/// The number of log lines about rejected requests is limited, so that a coordinator's certificate cannot be used to
/// fill the disk.
async fn rejections_are_logged_up_to_a_limit(
    cluster: &Cluster,
    peer: &mut MetadataServiceClient<Channel>,
) -> Result<()> {
    let started_at = Instant::now();
    for _ in 0..200 {
        ensure!(
            peer.join(JoinRequest::default()).await.is_err(),
            "a coordinator was allowed to join"
        );
    }

    let log = cluster.shard_process(0)?.log()?;
    let lines = log
        .lines()
        .filter(|line| line.contains("certificate does not allow"))
        .count();
    let max_lines = 22 + (20.0 * started_at.elapsed().as_secs_f64()) as usize;
    ensure!(
        (10..=max_lines).contains(&lines),
        "{lines} log lines, expected 10 to {max_lines}"
    );
    Ok(())
}

async fn check_restart_with_new_certificate(cluster: &Cluster) -> Result<()> {
    cluster.secrets()?.issue("shard", Some(PeerRole::Shard))?;
    cluster.kill(1)?;
    cluster.restart(1)?;
    let status = cluster.wait_converged(Duration::from_secs(60)).await?;
    ensure!(status.nodes.iter().all(|n| n.reachable), "{status:?}");

    let response = cluster.client()?.search("c", by_vector(&[0.1, 1.0]), 1).await?;
    ensure!(ids(&response) == ["b"], "{response:?}");
    Ok(())
}
