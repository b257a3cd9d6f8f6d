//! Clients without a certificate or a token, or with an invalid one.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use omma_common::error::{Reason, reason_of};
use omma_common::serve::{ConnectionLimits, Security, listen};
use omma_common::tls::PeerKind;
use omma_integration_tests::client::{Client, channel};
use omma_integration_tests::cluster::Cluster;
use omma_proto::internal::v1::DiscoverRequest;
use omma_proto::internal::v1::metadata_service_client::MetadataServiceClient;
use tokio::net::TcpListener;

/// The example key of RFC 7517, A.1.
pub(crate) const JWKS: &str = r#"{"keys":[{"kty":"EC","crv":"P-256","use":"sig","kid":"1","alg":"ES256",
"x":"MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4","y":"4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM"}]}"#;
/// A token with the header `{"alg":"none","kid":"1"}`, no signature, and claims for all roles until 2100.
const UNSIGNED: &str = concat!(
    "eyJhbGciOiJub25lIiwia2lkIjoiMSJ9.eyJpc3MiOiJodHRwczovL2lkIiwiYXVkIjoib21tYSIsInN1YiI6ImV2Z",
    "SIsImV4cCI6NDEwMjQ0NDgwMCwib21tYV9yb2xlcyI6WyJyZWFkIiwid3JpdGUiLCJhZG1pbiJdLCJvbW1hX2NvbGx",
    "lY3Rpb25zIjpbIioiXX0.",
);

/// The header `{"alg":"ES256","kid":"1"}`, and a signature by another key.
const FORGED: [&str; 2] = [
    "eyJhbGciOiJFUzI1NiIsImtpZCI6IjEifQ",
    "XtYrdWuI1R3BE__kF3Ir5uslWTMZRPOLTkUXI376_ibiqnlLgHI3e3DFHo2UxsldhbaexIxhlv9FZfq5tEaWGg",
];

/// Connects to a shard node's port without TLS, and with TLS but without a certificate of the cluster.
pub(crate) async fn peer_port(cluster: &Cluster) -> Result<String> {
    let secured = cluster.secured()?;
    let node = cluster.shard_address(0)?;
    let begin = Instant::now();
    for n in 0..300 {
        let channel = if n % 2 == 0 {
            channel(node)?
        } else {
            secured.channel(node)?
        };
        let answer = MetadataServiceClient::new(channel).discover(DiscoverRequest {}).await;
        ensure!(
            answer.as_ref().is_err_and(|e| reason_of(e).is_none()),
            "a client was served: {answer:?}"
        );
    }
    // The log has lines for some of the handshakes, and the number of skipped lines.
    let log = cluster.shard_process(0)?.log()?;
    let lines: Vec<_> = log
        .lines()
        .filter(|line| line.contains("its TLS handshake failed"))
        .collect();
    // 20 lines per second, and some from the start of the cluster.
    let most = 30 + (20.0 * begin.elapsed().as_secs_f64()) as usize;
    ensure!(
        (10..=most).contains(&lines.len()),
        "{} lines where {most} may be",
        lines.len()
    );
    Ok("the handshake fails".into())
}

pub(crate) async fn expired(cluster: &Cluster) -> Result<String> {
    let secured = cluster.secured()?;
    let over = SystemTime::now() - Duration::from_secs(2 * 86_400);
    secured.issue_for("expired", Some(PeerKind::Shard), "127.0.0.1", over)?;
    for _ in 0..100 {
        let channel = secured.peer_channel("expired", cluster.shard_address(0)?)?;
        let answer = MetadataServiceClient::new(channel).discover(DiscoverRequest {}).await;
        ensure!(
            answer.as_ref().is_err_and(|e| reason_of(e).is_none()),
            "an expired certificate was taken: {answer:?}"
        );
    }
    Ok("the handshake fails".into())
}

/// A coordinator dials a server whose certificate is of the cluster's authority, but for another host.
pub(crate) async fn wrong_name(cluster: &Cluster) -> Result<String> {
    let secured = cluster.secured()?;
    secured.issue_for("other", Some(PeerKind::Shard), "shard-9.example", SystemTime::now())?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    let security = Security::Peers(secured.peer("other").watch()?);
    let limits = ConnectionLimits {
        max_connections: 4096,
        handshake_seconds: 10,
        max_connection_age_seconds: 3600,
    };
    let mut incoming = listen(listener, security, limits);
    let served = async {
        let _ = incoming.next().await;
        bail!("a node was dialled that is another")
    };
    let dialled = async {
        for _ in 0..100 {
            let channel = secured.peer_channel("coordinator", &address)?;
            let answer = MetadataServiceClient::new(channel).discover(DiscoverRequest {}).await;
            ensure!(answer.is_err(), "{answer:?}");
        }
        Ok("whoever dials ends the handshake".to_owned())
    };
    tokio::select! {
        served = served => served,
        dialled = dialled => dialled,
    }
}

pub(crate) async fn unsigned(cluster: &Cluster) -> Result<String> {
    let secured = cluster.secured()?;
    let address = cluster.address()?;
    let stranger = Client::with_key(secured.channel(address)?, UNSIGNED)?;
    for _ in 0..500 {
        let refused = stranger.status().await.err().context("an unsigned token was taken")?;
        ensure!(reason_of(&refused) == Some(Reason::Unauthenticated), "{refused:?}");
    }
    Ok("`UNAUTHENTICATED`".into())
}

/// Sends tokens with a wrong signature. Each one costs a signature check.
pub(crate) async fn forged(cluster: &Cluster) -> Result<String> {
    let claims = UNSIGNED.split('.').nth(1).context("a token without claims")?;
    let token = [FORGED[0], claims, FORGED[1]].join(".");
    let stranger = Client::with_key(cluster.secured()?.channel(cluster.address()?)?, &token)?;
    refused(&vec![stranger; 64], 20_000).await
}

/// Sends calls without credentials, 50 at once on each of 30 connections.
pub(crate) async fn without_credentials(cluster: &Cluster) -> Result<String> {
    let secured = cluster.secured()?;
    let stranger = || Client::with_key(secured.channel(cluster.address()?)?, "");
    let strangers = (0..30).map(|_| stranger()).collect::<Result<Vec<_>>>()?;
    let at_once: Vec<_> = strangers
        .iter()
        .flat_map(|one| std::iter::repeat_n(one.clone(), 50))
        .collect();
    refused(&at_once, 20_000).await
}

/// Makes `calls` calls, one at a time for each client. Fails if one is served.
async fn refused(clients: &[Client], calls: usize) -> Result<String> {
    let each = calls / clients.len();
    // Separate tasks, so that they do not delay the neighbor, which runs in this one.
    let callers = clients
        .iter()
        .cloned()
        .map(|client| tokio::spawn(rejections(client, each)));
    let mut said = 0;
    let mut ended = 0;
    for counts in futures::future::try_join_all(callers).await? {
        let (told, cut_off) = counts?;
        said += told;
        ended += cut_off;
    }
    ensure!(said > clients.len(), "{said} were told, {ended} were not");
    Ok(format!(
        "{said} × `UNAUTHENTICATED`; {ended} × the end of the connection"
    ))
}

/// Makes `calls` calls. Returns how many got `UNAUTHENTICATED`, and how many only a closed connection.
async fn rejections(client: Client, calls: usize) -> Result<(usize, usize)> {
    let mut said = 0;
    for _ in 0..calls {
        let answer = client.status().await.err().context("a stranger was served")?;
        match reason_of(&answer) {
            Some(Reason::Unauthenticated) => said += 1,
            // An error of the transport, which has no reason.
            None => {}
            _ => bail!("{answer:?}"),
        }
    }
    Ok((said, calls - said))
}
