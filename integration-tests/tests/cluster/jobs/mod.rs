//! No job lies: a `disturbed` one comes to the same result or fails, and what it has `skipped` is counted and listed.

mod disturbed;
mod order;
mod skipped;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::proto::*;
use omma_client::{Omma, filter, image_from_content};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::models;
use omma_integration_tests::pictures::{jpeg, scene};

const PATIENCE: Duration = Duration::from_secs(120);

/// A cluster whose default model is the tiny "clip", and whose jobs fail soon.
async fn start(options: ClusterOptions) -> Result<(Cluster, Omma)> {
    let options = options.shard_flags(&[
        "--model",
        &models::tiny("clip").to_string_lossy(),
        "--job-progress-deadline",
        "4",
    ]);
    let cluster = Cluster::start(options).await?;
    let omma = Omma::connect(cluster.address()?)
        .await?
        .with_unlimited_retries(PATIENCE);
    Ok((cluster, omma))
}

/// Pairs of files with the same pixels and other bytes.
fn pairs(count: u64) -> Result<Vec<NewImage>> {
    let mut images = Vec::new();
    for n in 0..count {
        let file = jpeg(&scene(n), 90)?;
        images.push(image_from_content(format!("{n}-copy"), [&file[..], b"\n"].concat()));
        images.push(image_from_content(n.to_string(), file));
    }
    Ok(images)
}

/// Creates a collection whose model works in the background, and returns the job for that.
async fn create_with_late_model(cluster: &Cluster, omma: &Omma, name: &str) -> Result<u64> {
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

async fn settled(omma: &Omma, job_id: u64) -> Result<Job> {
    Ok(tokio::time::timeout(PATIENCE, omma.wait_for_job(job_id, |_| {})).await??)
}

async fn done(omma: &Omma, job_id: u64) -> Result<Job> {
    let job = settled(omma, job_id).await?;
    ensure!(job.state() == JobState::Done, "{job:?}");
    Ok(job)
}

async fn fails(omma: &Omma, job_id: u64, reason: &str) -> Result<()> {
    let job = settled(omma, job_id).await?;
    ensure!(
        job.state() == JobState::Failed && job.last_error.contains(reason),
        "{job:?}"
    );
    Ok(())
}

/// The ids in each group of duplicates.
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
