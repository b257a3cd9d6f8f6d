//! Puts pictures: their thumbnails, when they are encoded, and how many can be put at once.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use image::{Rgb, RgbImage};
use omma_integration_tests::admin;
use omma_integration_tests::client::image_with_content;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::pictures::{draw, jpeg};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::*;

const PATIENCE: Duration = Duration::from_secs(30);

/// The thumbnail stays when only the attributes of an image change. Collections without thumbnails have none.
#[tokio::test(flavor = "multi_thread")]
async fn pictures_have_thumbnails() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    let picture = jpeg(&draw(5, 800, 600), 92)?;
    for (collection, kept) in [("with_thumbnails", true), ("without_thumbnails", false)] {
        let request = CreateCollectionRequest {
            collection: collection.to_owned(),
            without_thumbnails: !kept,
            image_url: "https://example.org/{id}".to_owned(),
            ..Default::default()
        };
        let made = client
            .collections()
            .create_collection(request)
            .await?
            .into_inner()
            .collection;
        ensure!(made.context("collection")?.image_url == "https://example.org/{id}");
        for color in ["red", "blue"] {
            let attributes = [(
                "color".to_owned(),
                AttributeValue {
                    kind: Some(Kind::StringValue(color.into())),
                },
            )];
            let image = NewImage {
                attributes: attributes.into(),
                ..image_with_content("a/b #1.jpg", picture.clone())
            };
            client.store(collection, vec![image], PATIENCE).await?;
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
                image.thumbnail.is_empty() != kept,
                "{color}: {} bytes",
                image.thumbnail.len()
            );
            if kept {
                let small = image::load_from_memory(&image.thumbnail)?;
                ensure!((small.width(), small.height()) == (341, 256));
            }
        }
    }
    let refused = CreateCollectionRequest {
        collection: "script".to_owned(),
        image_url: "javascript:alert(1)".to_owned(),
        ..Default::default()
    };
    ensure!(client.collections().create_collection(refused).await.is_err());
    Ok(())
}

/// Clients see the colors among an image's fields, not among its attributes, and can limit hits by them.
#[tokio::test(flavor = "multi_thread")]
async fn hits_can_be_limited_by_their_colors() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("by_colors", None).await?;
    let [red, blue] = [[220, 0, 0], [0, 0, 220]].map(|rgb| jpeg(&RgbImage::from_pixel(64, 48, Rgb(rgb)), 90));
    let red = red?;
    let blue = blue?;
    let images =
        (0..12).map(|i| image_with_content(&format!("{i:02}"), if i < 8 { red.clone() } else { blue.clone() }));
    client.store("by_colors", images.collect(), PATIENCE).await?;
    for (attribute, hits) in [("omma.colors", 2), ("other", 10)] {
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
        let found = client.searches().search(request).await?.into_inner().hits;
        let has_only_colors = |hit: &Hit| hit.attributes.is_empty() && hit.fields.contains_key("omma.colors");
        ensure!(found.len() == hits && found.iter().all(has_only_colors), "{found:?}");
    }
    Ok(())
}

/// Each call has more pictures than the encoder's queue has places.
#[tokio::test(flavor = "multi_thread")]
async fn large_requests_wait_for_each_other_s_pictures() -> Result<()> {
    let options = ClusterOptions::single("encoder_places").shard_flags(&["--max-encoder-queue", "8"]);
    let cluster = Cluster::start(options).await?;
    let client = cluster.client()?;
    client.create("places", None).await?;
    let images = |of: u32| -> Result<Vec<NewImage>> {
        let one = |i: u32| {
            Ok(image_with_content(
                &format!("{of}/{i}"),
                jpeg(&draw(u64::from(of * 40 + i), 64, 48), 80)?,
            ))
        };
        (0..40).map(one).collect()
    };
    let (one, other) = tokio::join!(
        client.store("places", images(0)?, PATIENCE),
        client.store("places", images(1)?, PATIENCE)
    );
    for answer in [one, other] {
        let answer = answer?;
        ensure!(
            answer.results.iter().all(|r| r.effect() == WriteEffect::Created),
            "{answer:?}"
        );
    }
    // A stored picture is only encoded again if the client requests it, and stays one image.
    let encoded = async || {
        let samples = admin::metrics(cluster.admin_ports()[0]).await?;
        admin::sum(&samples, "omma_encoder_images_total", &[("outcome", "ok")]).context("no pictures are counted")
    };
    for reencode in [false, true] {
        let before = encoded().await?;
        let again = images(0)?.into_iter().map(|image| NewImage { reencode, ..image });
        let answer = client.store("places", again.collect(), PATIENCE).await?;
        ensure!(
            answer.results.iter().all(|r| r.effect() != WriteEffect::Created),
            "{answer:?}"
        );
        let more = encoded().await? - before;
        ensure!(
            if reencode { more >= 40.0 } else { more == 0.0 },
            "{more} pictures were encoded, reencode: {reencode}"
        );
    }
    Ok(())
}
