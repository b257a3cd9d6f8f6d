//! Runs denial-of-service attacks one at a time, while a well-behaved client (the neighbor) searches through the same
//! coordinator. Checks that the neighbor is served, and that the servers stay within their memory limits. Each
//! submodule except `neighbor` has one kind of attack. `docs/internals/testing.md` says how to run them.
//!
//! See also `hostile.rs` for malicious images, `security.rs` for certificates, and the coordinator's tests for tokens
//! and keys.

mod connections;
mod images;
mod messages;
mod neighbor;
mod responses;
mod tiffs;
mod unauthenticated;

use std::time::Duration;

use anyhow::{Context, Result};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::folders::target_folder;
use omma_test_support::malformed::crafted_files;

use connections::{
    ATTACK_CONNECTIONS, MAX_CONNECTIONS, NIGHTLY_ATTACK_CONNECTIONS, allow_many_connections, full_streams,
    idle_connections, random_bytes, silent_streams, unread_responses, unread_streams, unsolicited_pongs,
};
use images::{BOMBS, bomb, malformed_files, nested_color_profiles};
use messages::{
    concurrent_upserts, deep_filters, empty_fields, endless_messages, huge_headers, incomplete_messages, long_name,
    many_queries, oversized_message, reflection, replay,
};
use neighbor::{attack, prepare};
use responses::{BATCHES, large_responses, many_batches};
use tiffs::tiff_bombs;
use unauthenticated::{
    JWKS, expired_certificate, forged_tokens, peer_port, unsigned_token, without_credentials, wrong_name,
};

const COLLECTION: &str = "attacked";
/// Memory limit of the shard node, in MiB. The test fails above it.
const NODE_MEMORY_MIB: u64 = 1024;
/// Memory for requests at the coordinator, in MiB; one client gets half.
const REQUEST_MEMORY_MIB: usize = 128;
/// The maximum time from a request's first byte to the start of its response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts a shard node and a coordinator with low limits.
async fn start(name: &str) -> Result<Cluster> {
    allow_many_connections()?;
    let connections = MAX_CONNECTIONS.to_string();
    let request_memory = REQUEST_MEMORY_MIB.to_string();
    let memory = NODE_MEMORY_MIB.to_string();
    let request_seconds = REQUEST_TIMEOUT.as_secs().to_string();
    let mut flags = vec!["--max-connections", &connections, "--idle-stream-seconds", "2"];
    flags.extend([
        "--request-memory-mib",
        &request_memory,
        "--max-request-seconds",
        &request_seconds,
    ]);

    let options = ClusterOptions::single(name)
        .coordinator_flags(&flags)
        .shard_flags(&["--memory-limit-mib", &memory]);
    // An attack saturates the CPU. Beside another cluster, the neighbor's searches could exceed the request timeout.
    Cluster::start_large(options).await
}

/// The attacks of the default run: slow readers, idle connections, huge messages, many streams and a decompression
/// bomb. The benchmark `overload` has clients that ignore `RetryInfo`.
#[tokio::test(flavor = "multi_thread")]
async fn common_attacks_do_not_affect_other_clients() -> Result<()> {
    let cluster = start("attacks").await?;
    let client = prepare(&cluster).await?;
    attack(
        &cluster,
        "unread streams",
        "50 ingest streams whose responses are not read",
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

    let description = "30 MiB messages of empty queries, filter values or images";
    attack(&cluster, "empty fields", description, empty_fields(&client)).await?;
    let idle = idle_connections(&cluster, MAX_CONNECTIONS + 100);
    attack(
        &cluster,
        "idle connections",
        "100 idle connections above the limit",
        idle,
    )
    .await?;
    attack(
        &cluster,
        "oversize message",
        "an image of 40 MiB",
        oversized_message(&client),
    )
    .await?;

    let description = "an image with 32,000 strings, and 8 searches for 1,000 images with maximum-size attributes";
    attack(&cluster, "large responses", description, large_responses(&client)).await?;
    let description =
        "50 TIFFs of 8 x 8 pixels with a JPEG of 16,384 x 16,384 inside, 50 of 8 x 4,096 in a tile of 65,536 x 4,096";
    attack(&cluster, "bomb in a TIFF", description, tiff_bombs(&client)).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: runs about 25 attacks in turn"]
async fn no_attack_affects_other_clients() -> Result<()> {
    let cluster = start("every_attack").await?;
    let client = prepare(&cluster).await?;
    let baseline = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        Ok("".into())
    };
    attack(&cluster, "none", "nothing", baseline).await?;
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
        "50 ingest streams whose responses are not read",
        unread_streams(&cluster),
    )
    .await?;

    let description = "40 ingest streams that trickle messages after an image of 25 MiB";
    attack(&cluster, "full streams", description, full_streams(&client)).await?;
    let description = "20 batches of 32 searches for 1,000 images with attributes, whose responses are not read";
    attack(
        &cluster,
        "unread responses",
        description,
        unread_responses(&cluster, &client),
    )
    .await?;
    attack(
        &cluster,
        "slow loris",
        "100 requests of 16 MiB, stalled after one byte",
        endless_messages(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "incomplete messages",
        "20 messages of 30 MiB, stalled after 8 MiB",
        incomplete_messages(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "empty fields",
        "30 MiB messages of empty queries, filter values or images",
        empty_fields(&client),
    )
    .await?;
    attack(
        &cluster,
        "concurrent upserts",
        "40 upserts of 15 MiB at once",
        concurrent_upserts(&client),
    )
    .await?;
    attack(&cluster, "huge headers", "headers of 1 MiB", huge_headers(&client)).await?;

    let idle = idle_connections(&cluster, ATTACK_CONNECTIONS);
    attack(
        &cluster,
        "idle connections",
        "2,000 connections that send nothing",
        idle,
    )
    .await?;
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
        "200,000 acknowledgments of pings that were never sent",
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
    attack(
        &cluster,
        "oversize message",
        "an image of 40 MiB",
        oversized_message(&client),
    )
    .await?;

    let description = "an attribute's name of 8 MiB, and 200 of 64 KiB";
    attack(&cluster, "oversize field", description, long_name(&client)).await?;
    attack(
        &cluster,
        "too many queries",
        "a batch of 100,000 empty queries",
        many_queries(&client),
    )
    .await?;

    let description = "an image with 32,000 strings, and 8 searches for 1,000 images with maximum-size attributes";
    attack(&cluster, "large responses", description, large_responses(&client)).await?;
    let description = format!("{BATCHES} batches at once of 16 searches each for 20 images with 64 KB of attributes");
    attack(&cluster, "many large responses", &description, many_batches(&client)).await?;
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
        "a request ID that is reused for the same and for other images",
        replay(&client),
    )
    .await?;
    attack(
        &cluster,
        "nested profiles",
        "20 images with profiles in profiles",
        nested_color_profiles(&client),
    )
    .await?;

    let description =
        "50 TIFFs of 8 x 8 pixels with a JPEG of 16,384 x 16,384 inside, 50 of 8 x 4,096 in a tile of 65,536 x 4,096";
    attack(&cluster, "bomb in a TIFF", description, tiff_bombs(&client)).await?;

    let files = crafted_files()?;
    for (name, description, file_name) in BOMBS {
        let file = files.iter().find(|file| file.name == file_name).context(file_name)?;
        attack(&cluster, name, description, bomb(&client, file.bytes.clone().into())).await?;
    }
    attack(
        &cluster,
        "hostile images",
        "all crafted malformed files, 8 at once",
        malformed_files(&client, files),
    )
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: repeats an attack with five times as many connections"]
async fn nightly_ten_thousand_idle_connections_do_not_hurt_the_neighbor() -> Result<()> {
    allow_many_connections()?;
    let connections = MAX_CONNECTIONS.to_string();
    let options = ClusterOptions::single("idle").coordinator_flags(&["--max-connections", &connections]);
    let cluster = Cluster::start(options).await?;
    prepare(&cluster).await?;
    let idle = idle_connections(&cluster, NIGHTLY_ATTACK_CONNECTIONS);
    attack(
        &cluster,
        "idle connections",
        "10,000 connections that send nothing",
        idle,
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: sends 40,000 unauthenticated requests"]
async fn unauthenticated_clients_do_not_affect_other_clients() -> Result<()> {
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
    prepare(&cluster).await?;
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
        "100 handshakes with a node certificate that expired yesterday",
        expired_certificate(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "wrong name",
        "a node's certificate for another host, dialed 100 times",
        wrong_name(&cluster),
    )
    .await?;
    attack(
        &cluster,
        "unsigned token",
        "500 requests with an unsigned token that claims all roles",
        unsigned_token(&cluster),
    )
    .await?;

    let description = "20,000 requests with a token signed by another key";
    attack(&cluster, "forged tokens", description, forged_tokens(&cluster)).await?;
    let description = "20,000 requests without credentials, 50 at once over each of 30 connections";
    attack(
        &cluster,
        "requests without credentials",
        description,
        without_credentials(&cluster),
    )
    .await?;
    Ok(())
}
