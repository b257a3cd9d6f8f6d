//! Jobs by filter take effect in the order in which they were accepted.

use anyhow::{Result, ensure};
use omma_client::attributes::integer;
use omma_client::proto::{JobState, NewImage, UpdateMatchingImagesRequest};
use omma_client::{Omma, filter, image_from_embedding};
use omma_integration_tests::cluster::ClusterOptions;

use super::gate::hold_jobs;
use super::{TIMEOUT, expect_done, expect_failed, start};

const COLLECTION: &str = "ordered";
const IMAGE_COUNT: u64 = 60;

/// Starts a job that moves the images from one stage to the next, and returns its ID.
async fn start_next_stage(omma: &Omma, stage: i64) -> Result<u64> {
    let request = UpdateMatchingImagesRequest {
        collection: COLLECTION.into(),
        filter: Some(filter::parse(&format!("stage = {stage}"))?),
        set: [("stage".into(), integer(stage + 1))].into(),
        ..Default::default()
    };
    Ok(omma.start_update(request).await?.job_id)
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_wait_behind_a_failed_job_and_see_its_changes_once_it_is_resumed() -> Result<()> {
    let options = ClusterOptions {
        replication: 1,
        ..ClusterOptions::named("jobs_order")
    };
    let (cluster, omma) = start(options).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(2)).await?;

    let images = (0..IMAGE_COUNT).map(|n| NewImage {
        attributes: [("stage".into(), integer(0))].into(),
        ..image_from_embedding(n.to_string(), vec![1.0, n as f32])
    });
    client.store(COLLECTION, images.collect(), TIMEOUT).await?;

    let gate = hold_jobs(&omma, COLLECTION).await?;
    let first = start_next_stage(&omma, 0).await?;
    let canceled = start_next_stage(&omma, 0).await?;
    let second = start_next_stage(&omma, 1).await?;
    let deletion = omma
        .start_deletion(COLLECTION, filter::parse("stage = 2")?)
        .await?
        .job_id;
    omma.cancel_job(canceled).await?;

    // Without one of the shard groups, the first job cannot finish.
    cluster.kill(2)?;
    omma.cancel_job(gate).await?;
    expect_failed(&omma, first, "no leader").await?;

    cluster.restart(2)?;
    cluster.wait_converged(TIMEOUT).await?;
    for job_id in [second, deletion] {
        let job = omma.resume_job(job_id).await?;
        ensure!(
            job.state() == JobState::Queued && job.blocking_job_id == first,
            "{job:?}"
        );
        ensure!(job.last_error.contains("has failed"), "{job:?}");
    }

    omma.resume_job(first).await?;
    for job_id in [deletion, second, first] {
        let job = expect_done(&omma, job_id).await?;
        ensure!(job.done_count == IMAGE_COUNT, "{job:?}");
    }
    Ok(())
}
