//! Counts elections under load without any fault. They are the cost of a short election timeout. Run with
//! `cargo test --workspace --test nightly elections -- --ignored --nocapture`.
//!
//! `OMMA_ELECTION_TIMEOUT` is passed on to the nodes. `OMMA_MINUTES` is the duration; the default is 1.

use std::time::Duration;

use anyhow::Result;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::ingest::{Ingest, IngestOptions};
use omma_integration_tests::note;
use omma_integration_tests::vectors::seed;
use omma_proto::v1::GetClusterStatusResponse;

const COLLECTION: &str = "elections";

fn sum_of_terms(status: &GetClusterStatusResponse) -> u64 {
    status.groups.iter().map(|group| group.term).sum()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of leader stability under load"]
async fn count_elections_without_faults() -> Result<()> {
    let duration = Duration::from_mins(std::env::var("OMMA_MINUTES").map_or(Ok(1), |minutes| minutes.parse())?);
    let cluster = Cluster::start(ClusterOptions::named("elections")).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(8)).await?;
    let writers = IngestOptions {
        collection: COLLECTION.to_owned(),
        dimension: 8,
        writers: 8,
        seed: seed("elections"),
    };
    let ingest = Ingest::start(&client, &writers);

    let before = sum_of_terms(&cluster.status().await?);
    let count = ingest.count();
    tokio::time::sleep(duration).await;
    let after = sum_of_terms(&cluster.status().await?);
    let writes = ingest.count() - count;
    note!(
        "{} elections of 4 groups in {duration:.0?} of load ({writes} writes), without faults",
        after - before
    );
    ingest.finish().await.map(drop)
}
