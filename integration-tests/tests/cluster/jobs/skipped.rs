//! Checks that jobs count and list the images that they skip, and that later jobs retry them.

use omma_common::vector::to_bytes;
use omma_integration_tests::client::vector_image;
use prost::Message;

use super::*;

/// Lists the skipped images of a job, one per page, and checks their number against the job's counter.
async fn list_skipped(cluster: &Cluster, job: &Job) -> Result<Vec<String>> {
    let mut request = ListSkippedImagesRequest {
        job_id: job.job_id,
        page_size: 1,
        ..Default::default()
    };
    let mut entries = Vec::new();
    loop {
        let page = cluster
            .client()?
            .jobs()
            .list_skipped_images(request.clone())
            .await?
            .into_inner();
        entries.extend(
            page.images
                .iter()
                .map(|image| format!("{} {:?}", image.id, image.reason())),
        );
        if page.next_page_token.is_empty() {
            ensure!(entries.len() as u64 == job.skipped_count, "{entries:?} of {job:?}");
            return Ok(entries);
        }
        request.page_token = page.next_page_token;
    }
}

async fn find_duplicates(omma: &Omma, name: &str) -> Result<Job> {
    expect_done(omma, omma.find_duplicates(name).await?.job_id).await
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_images_are_listed_and_tried_again() -> Result<()> {
    let (cluster, omma) = start(ClusterOptions {
        groups: 2,
        ..ClusterOptions::single("jobs_skipped")
    })
    .await?;
    omma.cancel_job(create_with_background_model(&cluster, &omma, "photos").await?)
        .await?;

    let client = cluster.client()?;
    client.store("photos", pairs(1)?, TIMEOUT).await?;
    assert_eq!(
        list_skipped(&cluster, &find_duplicates(&omma, "photos").await?).await?,
        ["0 NoEmbedding", "0-copy NoEmbedding"]
    );

    client.add_model("photos", "clip", true).await?;
    ensure!(
        list_skipped(&cluster, &find_duplicates(&omma, "photos").await?)
            .await?
            .is_empty()
    );
    ensure!(groups(&omma, "photos").await?.len() == 1);

    let collection = omma.create_collection("damaged", None).await?;
    let mut embedding = vec![0.0; collection.vector_space.as_ref().context("no space")?.dimension as usize];
    embedding[0] = 1.0;
    let whole = EmbeddingsValue {
        whole: to_bytes(&embedding),
        ..Default::default()
    }
    .encode_to_vec();
    let values = [("clip", whole), ("omma.thumbnail", jpeg(&scene(1), 90)?[..20].to_vec())];
    let values = values
        .map(|(field, value)| BackupValue {
            field: field.into(),
            value: value.into(),
        })
        .into();
    let broken = BackupImage {
        id: "broken".into(),
        content_digest: vec![1; 32],
        values,
        ..BackupImage::default()
    };
    omma.restore_images(&collection, vec![broken]).await?;
    client
        .store(
            "damaged",
            vec![pairs(1)?.remove(1), vector_image("bare", embedding)],
            TIMEOUT,
        )
        .await?;

    let backfill = wait_for_job(&omma, omma.add_field("damaged", sharpness()).await?.job_id).await?;
    assert_eq!(
        list_skipped(&cluster, &backfill).await?,
        ["bare NoThumbnail", "broken Unusable"]
    );
    assert_eq!(
        list_skipped(&cluster, &find_duplicates(&omma, "damaged").await?).await?,
        ["0 Unusable", "bare NoThumbnail", "broken Unusable"]
    );

    client.delete("damaged", &["broken"]).await?;
    assert_eq!(
        list_skipped(&cluster, &find_duplicates(&omma, "damaged").await?).await?,
        ["bare NoThumbnail"]
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_images_are_tried_again_after_resharding() -> Result<()> {
    let (cluster, omma) = start(ClusterOptions {
        groups: 2,
        ..ClusterOptions::single("jobs_skipped_resharding")
    })
    .await?;
    let backfill_id = create_with_background_model(&cluster, &omma, "photos").await?;
    omma.cancel_job(backfill_id).await?;
    let client = cluster.client()?;
    client.store("photos", pairs(1)?, TIMEOUT).await?;
    assert_eq!(find_duplicates(&omma, "photos").await?.skipped_count, 2);

    client.add_model("photos", "clip", true).await?;
    omma.set_group_count(1).await?;
    crate::slots::shared(&cluster, 1).await?;

    assert_eq!(find_duplicates(&omma, "photos").await?.skipped_count, 0);
    assert_eq!(groups(&omma, "photos").await?.len(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unique_image_joins_the_group_of_any_number_of_later_duplicates() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let client = cluster.client()?;
    let omma = Omma::connect(cluster.address()?).await?;
    let duplicate = |id: &str| vector_image(id, vec![0.6, 0.8]);
    for count in [2, 250] {
        let name = &format!("twins-{count}");
        client.create(name, Some(2)).await?;
        client.store(name, vec![duplicate("last by id")], TIMEOUT).await?;
        find_duplicates(&omma, name).await?;
        client
            .store(name, (0..count).map(|n| duplicate(&n.to_string())).collect(), TIMEOUT)
            .await?;
        find_duplicates(&omma, name).await?;
        assert_eq!(
            groups(&omma, name).await?.iter().map(Vec::len).collect::<Vec<_>>(),
            [count + 1]
        );
    }
    Ok(())
}
