//! Tests that a large index gets the built-in prompts as its query sample, and that a node embeds them only once.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use std::time::Duration;

use anyhow::{Result, ensure};
use omma_client::{Omma, SearchOptions, image_from_content, query};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, png};
use omma_proto::v1::Query;

const TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread")]
async fn the_built_in_prompts_are_embedded_once_and_reused_after_a_restart() -> Result<()> {
    let options = ClusterOptions {
        groups: 1,
        ..ClusterOptions::single("query_samples")
    };
    let cluster = Cluster::start(options.shard_flags(&["--ivf-threshold", "64", "--exact-search-below", "1"])).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    omma.create_collection("photos", None).await?;
    let mut images = Vec::new();
    for seed in 0..80 {
        images.push(image_from_content(format!("{seed}.png"), png(&draw(seed, 64, 48))?));
    }
    cluster.client()?.store("photos", images, TIMEOUT).await?;

    wait_for_sample_loads(&cluster, 1).await?;
    check_text_recall(&omma).await?;

    cluster.kill(0)?;
    cluster.restart(0)?;
    cluster.wait_ready(TIMEOUT).await?;
    wait_for_sample_loads(&cluster, 2).await?;
    check_text_recall(&omma).await?;

    let runs = count_in_log(&cluster, "embedding the built-in prompts")?;
    ensure!(runs == 1, "the prompts were embedded {runs} times");
    let files = std::fs::read_dir(cluster.data_folder(0)?.join("query-samples"))?.count();
    ensure!(files == 1, "the node has stored {files} samples");
    Ok(())
}

/// Counts how often the shard node has logged `message`, including before a restart.
fn count_in_log(cluster: &Cluster, message: &str) -> Result<usize> {
    Ok(cluster.shard_process(0)?.log()?.matches(message).count())
}

async fn wait_for_sample_loads(cluster: &Cluster, expected: usize) -> Result<()> {
    let is_loaded = async |cluster: &Cluster, _| {
        let loads = count_in_log(cluster, "loaded a query sample")?;
        ensure!(loads == expected, "the sample was loaded {loads} times");
        Ok(())
    };
    cluster
        .wait_until("the query sample is loaded", TIMEOUT, is_loaded)
        .await
}

/// Compares text searches with exact searches. The texts are not among the built-in prompts.
async fn check_text_recall(omma: &Omma) -> Result<()> {
    let options = SearchOptions::default();
    let mut found = 0;
    for text in ["envelope", "pinwheel", "a balloon", "traffic light", "a ship"] {
        let exact_query = Query {
            accuracy: Some(100.0),
            ..query::text(text, 10)
        };
        let exact_hits = omma.search("photos", exact_query, &options).await?.hits;
        let hits = omma.search("photos", query::text(text, 10), &options).await?.hits;
        found += hits.iter().filter(|hit| exact_hits.contains(hit)).count();
    }
    ensure!(found >= 47, "text search has found {found} of 50 exact hits");
    Ok(())
}
