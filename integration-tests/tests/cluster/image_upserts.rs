//! Tests upserts of image files: thumbnails, colors, re-encoding, and concurrent batches.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use image::{Rgb, RgbImage};
use omma_integration_tests::admin;
use omma_integration_tests::client::image_with_content;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, jpeg};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::*;

const TIMEOUT: Duration = Duration::from_secs(30);

/// The thumbnail stays when only the attributes of an image change. Collections without thumbnails have none.
#[tokio::test(flavor = "multi_thread")]
async fn images_have_thumbnails() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    let content = jpeg(&draw(5, 800, 600), 92)?;
    for (collection, has_thumbnails) in [("with_thumbnails", true), ("without_thumbnails", false)] {
        let request = CreateCollectionRequest {
            collection: collection.to_owned(),
            without_thumbnails: !has_thumbnails,
            image_url: "https://example.org/{id}".to_owned(),
            ..Default::default()
        };
        let new_collection = client
            .collections()
            .create_collection(request)
            .await?
            .into_inner()
            .collection;
        ensure!(new_collection.context("collection")?.image_url == "https://example.org/{id}");
        for color in ["red", "blue"] {
            let attributes = [(
                "color".to_owned(),
                AttributeValue {
                    kind: Some(Kind::StringValue(color.into())),
                },
            )];
            let image = NewImage {
                attributes: attributes.into(),
                ..image_with_content("a/b #1.jpg", content.clone())
            };
            client.store(collection, vec![image], TIMEOUT).await?;
            let request = GetImageRequest {
                collection: collection.to_owned(),
                id: "a/b #1.jpg".to_owned(),
                include_thumbnail: true,
                ..Default::default()
            };
            let image = client
                .images()
                .get_image(request)
                .await?
                .into_inner()
                .image
                .context("image")?;
            ensure!(
                image.thumbnail.is_empty() != has_thumbnails,
                "{color}: {} bytes",
                image.thumbnail.len()
            );
            if has_thumbnails {
                let thumbnail = image::load_from_memory(&image.thumbnail)?;
                ensure!((thumbnail.width(), thumbnail.height()) == (341, 256));
            }
        }
    }

    let invalid_request = CreateCollectionRequest {
        collection: "script".to_owned(),
        image_url: "javascript:alert(1)".to_owned(),
        ..Default::default()
    };
    ensure!(client.collections().create_collection(invalid_request).await.is_err());
    Ok(())
}

/// Colors appear among an image's fields, not among its attributes, and hits can be grouped by them.
#[tokio::test(flavor = "multi_thread")]
async fn hits_can_be_grouped_by_color() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("by_colors", None).await?;
    let red = jpeg(&RgbImage::from_pixel(64, 48, Rgb([220, 0, 0])), 90)?;
    let blue = jpeg(&RgbImage::from_pixel(64, 48, Rgb([0, 0, 220])), 90)?;
    let images =
        (0..12).map(|i| image_with_content(&format!("{i:02}"), if i < 8 { red.clone() } else { blue.clone() }));
    client.store("by_colors", images.collect(), TIMEOUT).await?;
    for (attribute, expected_count) in [("omma.colors", 2), ("other", 10)] {
        let group_by = Some(GroupBy {
            attribute: attribute.to_owned(),
            max_hits: 1,
        });
        let query = Some(Query {
            target: Some(query::Target::Image(red.clone())),
            group_by,
            ..Default::default()
        });
        let request = SearchRequest {
            collection: "by_colors".into(),
            query,
            include_attributes: true,
            ..Default::default()
        };
        let hits = client.searches().search(request).await?.into_inner().hits;
        let has_only_colors = |hit: &Hit| hit.attributes.is_empty() && hit.fields.contains_key("omma.colors");
        ensure!(
            hits.len() == expected_count && hits.iter().all(has_only_colors),
            "{hits:?}"
        );
    }
    Ok(())
}

/// Each request has more images than the encoder's queue can hold.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_large_upserts_wait_for_the_encoder_queue() -> Result<()> {
    let options = ClusterOptions::single("encoder_places").shard_flags(&["--max-encoder-queue", "8"]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    client.create("places", None).await?;
    let images = |batch: u32| -> Result<Vec<NewImage>> {
        let image = |i: u32| {
            Ok(image_with_content(
                &format!("{batch}/{i}"),
                jpeg(&draw(u64::from(batch * 40 + i), 64, 48), 80)?,
            ))
        };
        (0..40).map(image).collect()
    };
    let (first, second) = tokio::join!(
        client.store("places", images(0)?, TIMEOUT),
        client.store("places", images(1)?, TIMEOUT)
    );

    for response in [first, second] {
        let response = response?;
        ensure!(
            response
                .results
                .iter()
                .all(|result| result.effect() == WriteEffect::Created),
            "{response:?}"
        );
    }

    // A stored image is encoded again only if the client requests it.
    let encoded_count = async || {
        let samples = admin::metrics(cluster.admin_ports()[0]).await?;
        admin::sum(&samples, "omma_encoder_images_total", &[("outcome", "ok")]).context("no images are counted")
    };
    for reencode in [false, true] {
        let before = encoded_count().await?;
        let same_images = images(0)?.into_iter().map(|image| NewImage { reencode, ..image });
        let response = client.store("places", same_images.collect(), TIMEOUT).await?;
        ensure!(
            response
                .results
                .iter()
                .all(|result| result.effect() != WriteEffect::Created),
            "{response:?}"
        );
        let increase = encoded_count().await? - before;
        ensure!(
            if reencode { increase >= 40.0 } else { increase == 0.0 },
            "{increase} images were encoded, reencode: {reencode}"
        );
    }
    Ok(())
}
