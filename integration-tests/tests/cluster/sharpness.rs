//! Tests `sharpness` and the other image quality fields: backfills, upserts, filters, sorting, REST and restores.

use std::time::Duration;

use anyhow::{Result, ensure};
use image::RgbImage;
use image::imageops::blur;
use omma_client::{ListOptions, Omma, filter, image_from_content};
use omma_integration_tests::admin;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{png, scene};
use omma_integration_tests::ports::free_port;
use omma_proto::v1::{CreateSubscriptionRequest, Field, ImageOrder, JobState};
use serde_json::Value;

use crate::backup::Backups;

const TIMEOUT: Duration = Duration::from_secs(60);

async fn upsert(cluster: &Cluster, collection: &str, id: &str, pixels: &RgbImage) -> Result<()> {
    cluster
        .client()?
        .store(collection, vec![image_from_content(id, png(pixels)?)], TIMEOUT)
        .await?;
    Ok(())
}

/// The IDs of the images that satisfy `condition`, the sharpest first.
async fn ids_by_sharpness(omma: &Omma, collection: &str, condition: &str) -> Result<Vec<String>> {
    let order = Some(ImageOrder {
        attribute: "sharpness".into(),
        descending: true,
        ..Default::default()
    });

    let options = ListOptions {
        filter: Some(filter::parse(condition)?),
        order,
        ..Default::default()
    };
    Ok(omma
        .list_images(collection, &options, "")
        .await?
        .images
        .into_iter()
        .map(|image| image.id)
        .collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn sharpness_is_computed_filtered_sorted_and_restored() -> Result<()> {
    let http = format!("127.0.0.1:{}", free_port()?);
    let cluster = Cluster::start(ClusterOptions::single("sharpness").coordinator_flags(&["--http", &http])).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let sharp = scene(1);
    omma.create_collection("photos", None).await?;
    upsert(&cluster, "photos", "sharp", &sharp).await?;
    upsert(&cluster, "photos", "blurred", &blur(&sharp, 5.0)).await?;

    let added = omma
        .add_field(
            "photos",
            Field {
                source: "sharpness".into(),
                ..Field::default()
            },
        )
        .await?;
    let job = cluster.client()?.wait_for_job(added.job_id, TIMEOUT).await?;
    ensure!(job.state() == JobState::Done, "{job:?}");
    upsert(&cluster, "photos", "soft", &blur(&sharp, 1.0)).await?;
    upsert(&cluster, "photos", "dot", &RgbImage::new(1, 1)).await?;
    assert_eq!(
        ids_by_sharpness(&omma, "photos", "sharpness >= 0").await?,
        ["sharp", "soft", "blurred", "dot"]
    );
    assert_eq!(
        ids_by_sharpness(&omma, "photos", "sharpness < 0.5").await?,
        ["blurred", "dot"]
    );

    let read_via_rest = async |collection: &str| -> Result<Vec<Option<f64>>> {
        let path = format!("/v1/collections/{collection}/images?filter=sharpness%3E0&order_by=sharpness");
        let (status, body) = admin::get(&http, &path).await?;
        ensure!(status == 200, "{body}");
        let page: Value = serde_json::from_str(&body)?;
        Ok(page["images"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|image| image["fields"]["sharpness"].as_f64())
            .collect())
    };

    let values = read_via_rest("photos").await?;
    ensure!(
        matches!(values[..], [Some(a), Some(b), Some(c)] if a < b && b < c && c <= 1.0),
        "{values:?}"
    );

    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    backups
        .expect_success(&cluster, &["backup", "-c", "photos", "--to", &backups.location("one")?])
        .await?;
    backups
        .expect_success(
            &cluster,
            &["restore", "--from", &backups.location("one")?, "--as", "again"],
        )
        .await?;
    assert_eq!(read_via_rest("again").await?, values);
    upsert(&cluster, "again", "later", &sharp).await?;
    ensure!(
        read_via_rest("again").await?[2..] == [values[2]; 2],
        "an upsert and the backfill computed different values"
    );

    omma.drop_field("photos", "sharpness").await?;
    ensure!(
        ids_by_sharpness(&omma, "photos", "sharpness >= 0").await?.is_empty(),
        "filters see a dropped field"
    );
    omma.add_field(
        "photos",
        Field {
            source: "sharpness".into(),
            ..Field::default()
        },
    )
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_quality_field_detects_its_defect() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("spoiled")).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    omma.create_collection("photos", None).await?;
    type Degrade = fn(u8) -> u8;
    let defects: [(_, Degrade); 3] = [
        ("darkness", |level| level / 3),
        ("overexposure", |level| level.saturating_mul(3)),
        ("emptiness", |_| 128),
    ];
    upsert(&cluster, "photos", "good", &scene(1)).await?;
    for (source, degrade) in defects {
        let mut pixels = scene(1);
        for level in pixels.iter_mut() {
            *level = degrade(*level);
        }
        upsert(&cluster, "photos", source, &pixels).await?;
    }

    for (source, _) in defects {
        let added = omma
            .add_field(
                "photos",
                Field {
                    source: source.into(),
                    ..Field::default()
                },
            )
            .await?;
        cluster.client()?.wait_for_job(added.job_id, TIMEOUT).await?;
        let order = Some(ImageOrder {
            attribute: source.into(),
            descending: true,
            ..Default::default()
        });
        let images = omma
            .list_images(
                "photos",
                &ListOptions {
                    order,
                    ..Default::default()
                },
                "",
            )
            .await?
            .images;
        ensure!(images.len() == 4 && images[0].id == source, "{source}: {images:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_value_causes_no_deletion_or_event() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("sharpness_missing")).await?;
    let omma = Omma::connect(cluster.address()?).await?;
    omma.create_collection("photos", None).await?;
    upsert(&cluster, "photos", "blurred", &blur(&scene(1), 5.0)).await?;
    let field = |name: &str, background| Field {
        name: name.into(),
        source: "sharpness".into(),
        background,
        ..Field::default()
    };

    let job = omma.add_field("photos", field("now", false)).await?.job_id;
    cluster.client()?.wait_for_job(job, TIMEOUT).await?;
    omma.pause_job(omma.add_field("photos", field("later", true)).await?.job_id)
        .await?;
    upsert(&cluster, "photos", "sharp", &scene(1)).await?;

    let result = omma
        .delete_matching_and_wait("photos", filter::parse("not later >= 0.5")?, |_| {})
        .await;
    ensure!(result.is_err_and(|error| error.to_string().contains("and exists(later)")));
    omma.delete_matching_and_wait("photos", filter::parse("not later >= 0.5 and exists(later)")?, |_| {})
        .await?;
    omma.get_image("photos", "sharp", &Default::default()).await?;

    let subscribe = async |condition: &str| {
        let collection = "photos".into();
        let subscription = "sharp".into();
        let image_id = "sharp".into();
        let filter = Some(filter::parse(condition)?);
        let request = CreateSubscriptionRequest {
            collection,
            subscription,
            image_id,
            filter,
            ..Default::default()
        };
        anyhow::Ok(omma.create_subscription(request).await?)
    };
    ensure!(
        subscribe("later > 0.5")
            .await
            .is_err_and(|error| error.to_string().contains("after an image is stored"))
    );
    subscribe("not now < 0.5").await?;
    ensure!(
        omma.drop_field("photos", "now")
            .await
            .is_err_and(|error| error.to_string().contains("subscription"))
    );
    Ok(())
}
