//! Tests the guarantees of jobs: faults never change a result silently, jobs by filter run in order and before
//! later writes, and skipped images are reported.

mod faults;
pub(crate) mod gate;
mod later_writes;
mod order;
mod skipped;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::proto::*;
use omma_client::{Omma, filter, image_from_content};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{jpeg, scene};
use omma_integration_tests::models;

const TIMEOUT: Duration = Duration::from_secs(120);

/// Starts a cluster with the tiny CLIP model, in which stalled jobs fail after a few seconds.
async fn start(options: ClusterOptions) -> Result<(Cluster, Omma)> {
    let options = options.shard_flags(&[
        "--model",
        &models::tiny("clip").to_string_lossy(),
        "--job-progress-deadline",
        "4",
    ]);
    let cluster = Cluster::start(options).await?;
    let omma = Omma::connect(cluster.address()?).await?.with_unlimited_retries(TIMEOUT);
    Ok((cluster, omma))
}

/// Builds pairs of images with identical pixels but different bytes.
fn pairs(count: u64) -> Result<Vec<NewImage>> {
    let mut images = Vec::new();
    for n in 0..count {
        let file = jpeg(&scene(n), 90)?;
        images.push(image_from_content(format!("{n}-copy"), [&file[..], b"\n"].concat()));
        images.push(image_from_content(n.to_string(), file));
    }
    Ok(images)
}

/// Creates a collection whose embeddings are computed in the background. Returns the ID of the backfill job.
async fn create_with_background_model(cluster: &Cluster, omma: &Omma, name: &str) -> Result<u64> {
    let fields = vec![Field {
        model: "clip".into(),
        background: true,
        ..Field::default()
    }];
    let request = CreateCollectionRequest {
        collection: name.into(),
        fields,
        ..Default::default()
    };
    cluster.client()?.collections().create_collection(request).await?;
    Ok(omma.list_jobs(Some(name)).await?.first().context("no job")?.job_id)
}

async fn wait_for_job(omma: &Omma, job_id: u64) -> Result<Job> {
    Ok(tokio::time::timeout(TIMEOUT, omma.wait_for_job(job_id, |_| {})).await??)
}

async fn expect_done(omma: &Omma, job_id: u64) -> Result<Job> {
    let job = wait_for_job(omma, job_id).await?;
    ensure!(job.state() == JobState::Done, "{job:?}");
    Ok(job)
}

async fn expect_failed(omma: &Omma, job_id: u64, reason: &str) -> Result<()> {
    let job = wait_for_job(omma, job_id).await?;
    ensure!(
        job.state() == JobState::Failed && job.last_error.contains(reason),
        "{job:?}"
    );
    Ok(())
}

/// Returns the image IDs in each group of duplicates.
async fn groups(omma: &Omma, name: &str) -> Result<Vec<Vec<String>>> {
    let groups = omma
        .list_duplicates(name, DuplicateKind::Unspecified, String::new())
        .await?
        .groups;
    Ok(groups
        .into_iter()
        .map(|group| group.images.into_iter().map(|image| image.id).collect())
        .collect())
}

fn sharpness() -> Field {
    Field {
        source: "sharpness".into(),
        ..Field::default()
    }
}
