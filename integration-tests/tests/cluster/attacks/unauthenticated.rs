//! Attacks by clients whose certificate or token is missing or invalid.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use omma_common::error::{Reason, reason_of};
use omma_integration_tests::client::{Client, channel};
use omma_integration_tests::cluster::Cluster;
use omma_proto_internal::v1::DiscoverRequest;
use omma_proto_internal::v1::metadata_service_client::MetadataServiceClient;
use omma_server::serve::{ConnectionLimits, Security, listen};
use omma_server::tls::PeerRole;
use tokio::net::TcpListener;

/// The example key of RFC 7517, A.1.
pub(crate) const JWKS: &str = r#"{"keys":[{"kty":"EC","crv":"P-256","use":"sig","kid":"1","alg":"ES256",
"x":"MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4","y":"4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM"}]}"#;
/// A token with the header `{"alg":"none","kid":"1"}`, no signature, and claims for all roles until 2100.
const UNSIGNED_TOKEN: &str = concat!(
    "eyJhbGciOiJub25lIiwia2lkIjoiMSJ9.eyJpc3MiOiJodHRwczovL2lkIiwiYXVkIjoib21tYSIsInN1YiI6ImV2Z",
    "SIsImV4cCI6NDEwMjQ0NDgwMCwib21tYV9yb2xlcyI6WyJyZWFkIiwid3JpdGUiLCJhZG1pbiJdLCJvbW1hX2NvbGx",
    "lY3Rpb25zIjpbIioiXX0.",
);

/// The header `{"alg":"ES256","kid":"1"}`, and a signature by another key.
const FORGED_TOKEN_PARTS: [&str; 2] = [
    "eyJhbGciOiJFUzI1NiIsImtpZCI6IjEifQ",
    "XtYrdWuI1R3BE__kF3Ir5uslWTMZRPOLTkUXI376_ibiqnlLgHI3e3DFHo2UxsldhbaexIxhlv9FZfq5tEaWGg",
];

/// Connects to a shard node's port without TLS, and with TLS but without a certificate of the cluster.
pub(crate) async fn peer_port(cluster: &Cluster) -> Result<String> {
    let secrets = cluster.secrets()?;
    let node = cluster.shard_address(0)?;
    let started_at = Instant::now();
    for n in 0..300 {
        let channel = if n % 2 == 0 {
            channel(node)?
        } else {
            secrets.channel(node)?
        };
        let response = MetadataServiceClient::new(channel).discover(DiscoverRequest {}).await;
        ensure!(
            response.as_ref().is_err_and(|error| reason_of(error).is_none()),
            "a client was served: {response:?}"
        );
    }

    // The log is rate-limited, so it reports only some of the failed handshakes.
    let log = cluster.shard_process(0)?.log()?;
    let lines: Vec<_> = log
        .lines()
        .filter(|line| line.contains("its TLS handshake failed"))
        .collect();

    // 20 lines per second, and some from the start of the cluster.
    let max_lines = 30 + (20.0 * started_at.elapsed().as_secs_f64()) as usize;
    ensure!(
        (10..=max_lines).contains(&lines.len()),
        "{} log lines, expected 10 to {max_lines}",
        lines.len()
    );
    Ok("the handshake fails".into())
}

pub(crate) async fn expired_certificate(cluster: &Cluster) -> Result<String> {
    let secrets = cluster.secrets()?;
    let not_before = SystemTime::now() - Duration::from_secs(2 * 86_400);
    secrets.issue_for("expired", Some(PeerRole::Shard), "127.0.0.1", not_before)?;
    for _ in 0..100 {
        let channel = secrets.peer_channel("expired", cluster.shard_address(0)?)?;
        let response = MetadataServiceClient::new(channel).discover(DiscoverRequest {}).await;
        ensure!(
            response.as_ref().is_err_and(|error| reason_of(error).is_none()),
            "an expired certificate was accepted: {response:?}"
        );
    }
    Ok("the handshake fails".into())
}

/// Dials, as a coordinator, a server whose certificate is signed by the cluster's authority but names another host.
pub(crate) async fn wrong_name(cluster: &Cluster) -> Result<String> {
    let secrets = cluster.secrets()?;
    secrets.issue_for("other", Some(PeerRole::Shard), "shard-9.example", SystemTime::now())?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    let security = Security::MutualTls(secrets.peer("other").watch()?);
    let limits = ConnectionLimits {
        max_connections: 4096,
        handshake_seconds: 10,
        max_connection_age_seconds: 3600,
    };

    let mut incoming = listen(listener, security, limits);
    let server = async {
        let _ = incoming.next().await;
        bail!("the handshake succeeded despite the wrong host name")
    };
    let client = async {
        for _ in 0..100 {
            let channel = secrets.peer_channel("coordinator", &address)?;
            let response = MetadataServiceClient::new(channel).discover(DiscoverRequest {}).await;
            ensure!(response.is_err(), "{response:?}");
        }
        Ok("the dialing side aborts the handshake".to_owned())
    };
    tokio::select! {
        result = server => result,
        result = client => result,
    }
}

pub(crate) async fn unsigned_token(cluster: &Cluster) -> Result<String> {
    let secrets = cluster.secrets()?;
    let address = cluster.address()?;
    let attacker = Client::with_key(secrets.channel(address)?, UNSIGNED_TOKEN)?;
    for _ in 0..500 {
        let status = attacker
            .status()
            .await
            .err()
            .context("an unsigned token was accepted")?;
        ensure!(reason_of(&status) == Some(Reason::Unauthenticated), "{status:?}");
    }
    Ok("`UNAUTHENTICATED`".into())
}

/// Sends tokens with a wrong signature. Each one costs a signature check.
pub(crate) async fn forged_tokens(cluster: &Cluster) -> Result<String> {
    let claims = UNSIGNED_TOKEN.split('.').nth(1).context("a token without claims")?;
    let token = [FORGED_TOKEN_PARTS[0], claims, FORGED_TOKEN_PARTS[1]].join(".");
    let attacker = Client::with_key(cluster.secrets()?.channel(cluster.address()?)?, &token)?;
    expect_all_rejected(&vec![attacker; 64], 20_000).await
}

/// Sends requests without credentials, 50 at a time on each of 30 connections.
pub(crate) async fn without_credentials(cluster: &Cluster) -> Result<String> {
    let secrets = cluster.secrets()?;
    let attacker = || Client::with_key(secrets.channel(cluster.address()?)?, "");
    let attackers = (0..30).map(|_| attacker()).collect::<Result<Vec<_>>>()?;
    let clients: Vec<_> = attackers
        .iter()
        .flat_map(|client| std::iter::repeat_n(client.clone(), 50))
        .collect();
    expect_all_rejected(&clients, 20_000).await
}

/// Sends `request_count` requests in total, sequentially for each client. Fails if any is served.
async fn expect_all_rejected(clients: &[Client], request_count: usize) -> Result<String> {
    let per_client = request_count / clients.len();
    // Separate tasks, so that they do not delay the neighbor, which runs in this one.
    let tasks = clients
        .iter()
        .cloned()
        .map(|client| tokio::spawn(count_rejections(client, per_client)));
    let mut total_rejected = 0;
    let mut total_disconnected = 0;
    for counts in futures::future::try_join_all(tasks).await? {
        let (rejected, disconnected) = counts?;
        total_rejected += rejected;
        total_disconnected += disconnected;
    }
    ensure!(
        total_rejected > clients.len(),
        "{total_rejected} rejected, {total_disconnected} disconnected"
    );
    Ok(format!(
        "{total_rejected} × `UNAUTHENTICATED`; {total_disconnected} × connection closed"
    ))
}

/// Sends `request_count` requests. Returns how many failed with `UNAUTHENTICATED`, and how many with a closed
/// connection.
async fn count_rejections(client: Client, request_count: usize) -> Result<(usize, usize)> {
    let mut rejected = 0;
    for _ in 0..request_count {
        let response = client
            .status()
            .await
            .err()
            .context("an unauthenticated client was served")?;
        match reason_of(&response) {
            Some(Reason::Unauthenticated) => rejected += 1,
            // An error of the transport, which has no reason.
            None => {}
            _ => bail!("{response:?}"),
        }
    }
    Ok((rejected, request_count - rejected))
}
