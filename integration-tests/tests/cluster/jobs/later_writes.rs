//! Conditional writes and cancellations while jobs by filter are unfinished. The model-based test covers plain writes.

use omma_client::attributes::integer;
use omma_client::{ReadOptions, attribute_update, image_from_embedding};
use omma_common::error::Reason;

use super::gate::hold_jobs;
use super::*;

const COLLECTION: &str = "shop";
const IDS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

type Outcome = Result<WriteEffect, Option<Reason>>;

fn image(id: &str) -> NewImage {
    NewImage {
        attributes: [("stage".into(), integer(0))].into(),
        ..image_from_embedding(id, vec![1.0, 0.0])
    }
}

/// Starts a cluster with the images in [`IDS`]. Returns clients of two coordinators, and the ID of a paused job.
async fn start_with_held_jobs(name: &str) -> Result<(Cluster, [Omma; 2], u64)> {
    let options = ClusterOptions {
        groups: 2,
        coordinators: 2,
        ..ClusterOptions::single(name)
    };
    let (cluster, omma) = start(options).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(2)).await?;
    client.store(COLLECTION, IDS.map(image).into(), TIMEOUT).await?;

    let gate = hold_jobs(&omma, COLLECTION).await?;
    let other = Omma::connect(cluster.coordinator_address(1)?).await?;
    Ok((cluster, [omma, other.with_unlimited_retries(TIMEOUT)], gate))
}

async fn update(omma: &Omma, update: AttributeUpdate) -> Result<Outcome> {
    let outcome = omma.update_attributes(COLLECTION, vec![update]).await?.remove(0);
    Ok(outcome.result.map_err(|error| error.reason()))
}

async fn upsert(omma: &Omma, image: NewImage) -> Result<Outcome> {
    let outcome = omma.upsert_images(COLLECTION, vec![image]).await?.remove(0);
    Ok(outcome.result.map_err(|error| error.reason()))
}

async fn etag(omma: &Omma, id: &str) -> Result<String> {
    Ok(omma.get_image(COLLECTION, id, &ReadOptions::default()).await?.etag)
}

/// Returns the concatenated IDs of the images that match a filter.
async fn matching_ids(omma: &Omma, text: &str) -> Result<String> {
    let options = omma_client::ListOptions {
        filter: Some(filter::parse(text)?),
        ..Default::default()
    };
    let images = omma.list_images(COLLECTION, &options, "").await?.images;
    Ok(images.into_iter().map(|image| image.id).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_and_etags_account_for_an_unfinished_update() -> Result<()> {
    let (_cluster, [omma, writer], gate) = start_with_held_jobs("jobs_conditions").await?;
    let request = UpdateMatchingImagesRequest {
        collection: COLLECTION.into(),
        all_images: true,
        set: [("stage".into(), integer(1))].into(),
        ..Default::default()
    };
    let job_id = omma.start_update(request).await?.job_id;

    for (id, condition, expected) in [
        ("a", "stage = 1", Ok(WriteEffect::Updated)),
        ("b", "stage = 0", Err(Some(Reason::ConditionNotMet))),
    ] {
        let conditional = AttributeUpdate {
            condition: Some(filter::parse(condition)?),
            ..attribute_update(id, [("seen", integer(1))])
        };
        assert_eq!(update(&writer, conditional).await?, expected);
    }

    // The etag from before the job is good for one update, but not for a replacement, which would undo the job.
    let checked = AttributeUpdate {
        if_match: etag(&writer, "c").await?,
        ..attribute_update("c", [("seen", integer(1))])
    };
    assert_eq!(update(&writer, checked.clone()).await?, Ok(WriteEffect::Updated));
    assert_eq!(update(&writer, checked).await?, Err(Some(Reason::ImageChanged)));
    for (id, expected) in [
        ("d", Err(Some(Reason::ImageChanged))),
        ("e", Err(Some(Reason::ImageChanged))),
        ("e", Ok(WriteEffect::Updated)),
    ] {
        let replacement = NewImage {
            if_match: etag(&writer, id).await?,
            ..image(id)
        };
        assert_eq!(upsert(&writer, replacement).await?, expected);
    }

    // The canceled job counts the images that it has changed, and changes no others.
    omma.cancel_job(job_id).await?;
    let after_cancellation = attribute_update("f", [("seen", integer(1))]);
    assert_eq!(update(&writer, after_cancellation).await?, Ok(WriteEffect::Updated));
    omma.cancel_job(gate).await?;
    assert_eq!(matching_ids(&omma, "stage = 1").await?, "abcd");
    assert_eq!(matching_ids(&omma, "seen = 1").await?, "acf");
    let count_is_reported = async {
        while omma.get_job(job_id).await?.done_count != 5 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    };
    tokio::time::timeout(TIMEOUT, count_is_reported).await?
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_fails_because_of_a_stopped_deletion_does_not_delete_its_image() -> Result<()> {
    let (_cluster, [omma, writer], _gate) = start_with_held_jobs("jobs_stopped_deletion").await?;
    let deletion = omma.start_deletion(COLLECTION, filter::parse("stage = 0")?).await?;
    omma.pause_job(deletion.job_id).await?;

    let patch = attribute_update("a", [("stage", integer(1))]);
    let replacement = NewImage {
        if_match: etag(&writer, "b").await?,
        ..image("b")
    };
    assert_eq!(update(&writer, patch.clone()).await?, Err(Some(Reason::ImageNotFound)));
    assert_eq!(upsert(&writer, replacement).await?, Err(Some(Reason::ImageNotFound)));
    assert_eq!(upsert(&writer, image("c")).await?, Ok(WriteEffect::Created));

    omma.cancel_job(deletion.job_id).await?;
    assert_eq!(update(&writer, patch).await?, Ok(WriteEffect::Updated));
    assert_eq!(matching_ids(&omma, "exists(stage)").await?, IDS.concat());
    Ok(())
}
