//! Runs attacks one after the other, while another client (the neighbor) searches through the same coordinator. Checks that
//! the neighbor is served and that the servers stay within their memory. Prints the first table of `docs/internals/security-testing.md`.
//!
//! More tests: `hostile.rs` for pictures, `security.rs` for certificates, and the coordinator's tests for tokens and keys.

mod answers;
mod connections;
mod messages;
mod neighbor;
mod pictures;
mod strangers;
mod tiffs;

use std::time::Duration;

use anyhow::Result;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::{shared_data, target_folder};

use answers::{BATCHES, large_answers, many_batches};
use connections::{
    CONNECTIONS, MANY_CONNECTIONS, MOST_CONNECTIONS, allow_many_connections, full_streams, idle_connections,
    random_bytes, silent_streams, unread_answers, unread_streams, unsolicited_pongs,
};
use messages::{
    concurrent_puts, deep_filters, endless_messages, huge_headers, incomplete_messages, long_name, many_queries,
    oversize, reflection, replay, tiny_parts,
};
use neighbor::{attack, prepared};
use pictures::{BOMBS, bomb, hostile, nested};
use strangers::{JWKS, expired, forged, peer_port, unsigned, without_credentials, wrong_name};
use tiffs::lying_tiffs;

const COLLECTION: &str = "attacked";
/// Memory limit of the shard node, in MiB. The test fails above it.
const NODE_MEMORY: u64 = 1024;
/// Memory for requests at the coordinator, in MiB; one client gets half.
const REQUEST_MEMORY: usize = 128;
/// Longest time from a request's first byte to the start of its answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts a shard node and a coordinator with low limits.
async fn start(name: &str) -> Result<Cluster> {
    allow_many_connections()?;
    let connections = CONNECTIONS.to_string();
    let request_memory = REQUEST_MEMORY.to_string();
    let memory = NODE_MEMORY.to_string();
    let request = REQUEST_TIMEOUT.as_secs().to_string();
    let mut flags = vec!["--max-connections", &connections, "--idle-stream-seconds", "2"];
    flags.extend([
        "--request-memory-mib",
        &request_memory,
        "--max-request-seconds",
        &request,
    ]);
    let options = ClusterOptions::single(name)
        .coordinator_flags(&flags)
        .shard_flags(&["--memory-limit-mib", &memory]);
    Cluster::start(options).await
}

/// The attacks of the default run: slow readers, idle connections, huge messages, many streams and a decompression bomb. The
/// benchmark `overload` has clients that ignore `RetryInfo`.
#[tokio::test(flavor = "multi_thread")]
async fn attacks_cost_the_attacker_and_not_the_neighbor() -> Result<()> {
    let cluster = start("attacks").await?;
    let client = prepared(&cluster).await?;
    attack(
        &cluster,
        "unread streams",
        "50 ingest streams whose answers are not read",
        unread_streams(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "silent streams",
        "200 ingest streams without a message",
        silent_streams(&client),
    )
    .await?;
    let sent = "messages of 30 MiB of empty queries, values of a filter, images";
    attack(&cluster, "tiny parts", sent, tiny_parts(&client)).await?;
    let idle = idle_connections(&cluster, CONNECTIONS + 100);
    attack(
        &cluster,
        "idle connections",
        "100 connections too many, which say nothing",
        idle,
    )
    .await?;
    attack(&cluster, "oversize message", "a picture of 40 MiB", oversize(&client)).await?;
    let sent = "an image with 32,000 strings, and 8 searches for 1,000 with as many bytes as may be";
    attack(&cluster, "large answers", sent, large_answers(&client)).await?;
    let sent =
        "50 TIFFs of 8 x 8 pixels with a JPEG of 16,384 x 16,384 inside, 50 of 8 x 4,096 in a tile of 65,536 x 4,096";
    attack(&cluster, "bomb in a TIFF", sent, lying_tiffs(&client)).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: runs about 25 attacks in turn"]
async fn every_attack_costs_the_attacker_and_not_the_neighbor() -> Result<()> {
    let cluster = start("every_attack").await?;
    let client = prepared(&cluster).await?;
    let quiet = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        Ok("".into())
    };
    attack(&cluster, "none", "nothing", quiet).await?;
    attack(
        &cluster,
        "silent streams",
        "200 ingest streams without a message",
        silent_streams(&client),
    )
    .await?;
    attack(
        &cluster,
        "unread streams",
        "50 ingest streams whose answers are not read",
        unread_streams(&cluster),
    )
    .await?;
    let sent = "40 ingest streams that go on slowly after a picture of 25 MiB";
    attack(&cluster, "full streams", sent, full_streams(&client)).await?;
    let sent = "20 batches of 32 searches for 1,000 images with attributes, whose answers are not read";
    attack(&cluster, "unread answers", sent, unread_answers(&cluster, &client)).await?;
    attack(
        &cluster,
        "slow loris",
        "100 requests of 16 MiB, of which one byte comes",
        endless_messages(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "incomplete messages",
        "20 messages of 30 MiB, of which 8 MiB come",
        incomplete_messages(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "tiny parts",
        "messages of 30 MiB of empty queries, values of a filter, images",
        tiny_parts(&client),
    )
    .await?;
    attack(
        &cluster,
        "concurrent puts",
        "40 puts of 15 MiB at once",
        concurrent_puts(&client),
    )
    .await?;
    attack(&cluster, "huge headers", "headers of 1 MiB", huge_headers(&client)).await?;
    let idle = idle_connections(&cluster, MANY_CONNECTIONS);
    attack(&cluster, "idle connections", "2,000 connections that say nothing", idle).await?;
    attack(
        &cluster,
        "random bytes",
        "5,000 connections with 200 random bytes",
        random_bytes(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "unsolicited pongs",
        "200,000 answers to pings that nobody sent",
        unsolicited_pongs(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "reflection abuse",
        "1,000 requests of unknown files with long names",
        reflection(&client),
    )
    .await?;
    attack(&cluster, "oversize message", "a picture of 40 MiB", oversize(&client)).await?;
    let sent = "an attribute's name of 8 MiB, and 200 of 64 KiB";
    attack(&cluster, "oversize field", sent, long_name(&client)).await?;
    attack(
        &cluster,
        "too many parts",
        "a batch of 100,000 empty queries",
        many_queries(&client),
    )
    .await?;
    let sent = "an image with 32,000 strings, and 8 searches for 1,000 with as many bytes as may be";
    attack(&cluster, "large answers", sent, large_answers(&client)).await?;
    let sent = format!("{BATCHES} batches at once of 16 searches each for 20 images with 64 KB of attributes");
    attack(&cluster, "many large answers", &sent, many_batches(&client)).await?;
    attack(
        &cluster,
        "deep filter",
        "filters 9, 60 and 100,000 levels deep",
        deep_filters(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "replay",
        "a request id again, and for other images",
        replay(&client),
    )
    .await?;
    attack(
        &cluster,
        "nested profiles",
        "20 pictures with profiles in profiles",
        nested(&client),
    )
    .await?;
    let sent =
        "50 TIFFs of 8 x 8 pixels with a JPEG of 16,384 x 16,384 inside, 50 of 8 x 4,096 in a tile of 65,536 x 4,096";
    attack(&cluster, "bomb in a TIFF", sent, lying_tiffs(&client)).await?;
    if let Some(folder) = shared_data("malformed/synthetic") {
        for (name, sent, file) in BOMBS {
            attack(
                &cluster,
                name,
                sent,
                bomb(&client, std::fs::read(folder.join(file))?.into()),
            )
            .await?;
        }
        attack(
            &cluster,
            "hostile pictures",
            "all synthetic ones, 8 at once",
            hostile(&client, &folder),
        )
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats an attack with five times as many connections"]
async fn nightly_ten_thousand_idle_connections_do_not_hurt_the_neighbor() -> Result<()> {
    allow_many_connections()?;
    let connections = CONNECTIONS.to_string();
    let options = ClusterOptions::single("idle").coordinator_flags(&["--max-connections", &connections]);
    let cluster = Cluster::start(options).await?;
    prepared(&cluster).await?;
    let idle = idle_connections(&cluster, MOST_CONNECTIONS);
    attack(
        &cluster,
        "idle connections",
        "10,000 connections that say nothing",
        idle,
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: sends 40,000 unauthenticated requests"]
async fn strangers_cost_themselves_and_not_the_neighbor() -> Result<()> {
    let folder = target_folder()?.join("cluster-logs/strangers-jwks");
    std::fs::create_dir_all(&folder)?;
    let jwks = folder.join("jwks.json");
    std::fs::write(&jwks, JWKS)?;
    let jwks = jwks.display().to_string();
    let flags = [
        "--jwt-issuer",
        "https://id",
        "--jwt-audience",
        "omma",
        "--jwt-jwks",
        &jwks,
    ];
    let cluster = Cluster::start(ClusterOptions::single("strangers").secured().coordinator_flags(&flags)).await?;
    prepared(&cluster).await?;
    attack(
        &cluster,
        "client at the peer port",
        "300 connections: plaintext, TLS without a certificate",
        peer_port(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "expired certificate",
        "100 handshakes with a node's, over since yesterday",
        expired(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "wrong name",
        "a node's certificate for another host, dialled 100 times",
        wrong_name(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "unsigned token",
        "500 calls with an unsigned token of all roles",
        unsigned(&cluster),
    )
    .await?;
    let sent = "20,000 calls with a token whose signature is somebody else's";
    attack(&cluster, "forged tokens", sent, forged(&cluster)).await?;
    let sent = "20,000 calls without credentials, 50 at once over each of 30 connections";
    attack(
        &cluster,
        "calls without credentials",
        sent,
        without_credentials(&cluster),
    )
    .await?;
    Ok(())
}
