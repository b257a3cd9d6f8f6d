//! Tests the fields that are derived from embeddings, across several shard groups: backfills, upserts, restores and
//! drops.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use omma_client::attributes::string;
use omma_client::{ListOptions, Omma, filter};
use omma_common::vector::to_bytes;
use omma_integration_tests::client::vector_image;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{
    CreateSubscriptionRequest, Field, Image, ImageOrder, MislabeledSettings, NewImage, TagSettings, Weights,
};

use crate::backup::Backups;

const TIMEOUT: Duration = Duration::from_secs(60);
const DIMENSION: usize = 16;
const CLASSES: [&str; 3] = ["boot", "hat", "coat"];

/// Builds a labeled image whose embedding is close to a coordinate axis.
fn image(seed: u64, number: usize, axis: usize, label: &str) -> NewImage {
    let mut values = unit_vector(&mut generator(seed, number as u64), DIMENSION);
    values[axis] += 3.0;
    NewImage {
        attributes: [("kind".to_owned(), string(label))].into(),
        ..vector_image(&number.to_string(), values)
    }
}

async fn list_all(omma: &Omma, collection: &str, order: ImageOrder, page_size: u32) -> Result<Vec<Image>> {
    let options = ListOptions {
        order: Some(order),
        page_size,
        ..Default::default()
    };
    let mut images = Vec::new();
    let collect_image = |image| {
        images.push(image);
        true
    };
    omma.for_each_image(collection, &options, collect_image).await?;
    Ok(images)
}

async fn list_descending(omma: &Omma, attribute: &str) -> Result<Vec<Image>> {
    list_all(
        omma,
        "shop",
        ImageOrder {
            attribute: attribute.into(),
            descending: true,
            ..Default::default()
        },
        0,
    )
    .await
}

fn map_position(image: &Image) -> [f64; 2] {
    ["map.x", "map.y"].map(
        |name| match image.fields.get(name).and_then(|value| value.kind.as_ref()) {
            Some(Kind::FloatValue(number)) => *number,
            _ => f64::NAN,
        },
    )
}

fn fields() -> [Field; 4] {
    let axis = |axis: usize| (0..DIMENSION).map(move |index| f32::from(index + 1 == axis));
    let weights = to_bytes(&(0..=CLASSES.len()).flat_map(axis).collect::<Vec<_>>());
    let tags = TagSettings {
        names: CLASSES.map(str::to_owned).into(),
        embeddings: Some(Weights::new(weights)),
        min_score: Some(0.6),
    };
    let with_source = |source: &str| Field {
        source: source.into(),
        ..Field::default()
    };
    [
        Field {
            tags: Some(Box::new(tags)),
            ..with_source("tags")
        },
        with_source("map"),
        with_source("outlier"),
        Field {
            mislabeled: Some(MislabeledSettings {
                label_attribute: "kind".into(),
            }),
            ..with_source("mislabeled")
        },
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn derived_fields_are_computed_restored_and_dropped() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions {
        groups: 3,
        ..ClusterOptions::single("exploring_fields")
    })
    .await?;
    let client = cluster.client()?;
    let omma = Omma::connect(cluster.address()?).await?;
    let seed = seed("exploring");
    client.create("shop", Some(DIMENSION as u32)).await?;

    let inliers = (0..120).map(|number| image(seed, number, number % 3, CLASSES[number % 3]));
    client
        .store("shop", inliers.chain([image(seed, 120, 0, "hat")]).collect(), TIMEOUT)
        .await?;
    for field in fields() {
        client
            .wait_for_job(omma.add_field("shop", field).await?.job_id, TIMEOUT)
            .await?;
    }

    client
        .store(
            "shop",
            vec![image(seed, 121, 1, "hat"), image(seed, 122, 9, "hat")],
            TIMEOUT,
        )
        .await?;

    let check_backfilled = async |_: &Cluster, _| {
        ensure!(
            list_descending(&omma, "outlier").await?.len() + list_descending(&omma, "mislabeled.score").await?.len()
                == 246
        );
        Ok(())
    };
    cluster
        .wait_until("the backfills have caught up", TIMEOUT, check_backfilled)
        .await?;

    let outlier = list_descending(&omma, "outlier").await?.remove(0);
    let mislabeled = list_descending(&omma, "mislabeled.score").await?;
    let mislabeled = mislabeled
        .iter()
        .find(|image| image.id != outlier.id)
        .cloned()
        .unwrap_or_default();
    ensure!(
        outlier.id == "122" && outlier.fields["tags"] == omma_client::attributes::strings([""; 0]),
        "{outlier:?}"
    );
    ensure!(
        mislabeled.id == "120" && mislabeled.fields["mislabeled.label"] == string("boot"),
        "{mislabeled:?}"
    );

    let shuffled = ImageOrder {
        shuffled: true,
        ..Default::default()
    };
    let images = list_all(&omma, "shop", shuffled.clone(), 7).await?;
    ensure!(images.len() == 123 && images == list_all(&omma, "shop", shuffled.clone(), 0).await?);

    let inliers: Vec<_> = images.iter().filter(|image| image.id != outlier.id).collect();
    for image in &inliers {
        let distance = |other: &&&Image| {
            (map_position(image)[0] - map_position(other)[0]).hypot(map_position(image)[1] - map_position(other)[1])
        };
        let nearest = inliers
            .iter()
            .filter(|other| other.id != image.id)
            .min_by(|a, b| distance(a).total_cmp(&distance(b)));
        ensure!(
            nearest.is_some_and(|other| distance(&other) < 0.2 && other.fields["tags"] == image.fields["tags"]),
            "{image:?}"
        );
    }

    let hats = omma
        .count_images("shop", Some(filter::parse("tags = 'hat' and map.x >= 0")?), vec![], 0)
        .await?;
    ensure!(hats.image_count == 41, "{hats:?}");

    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    backups
        .expect_success(&cluster, &["backup", "-c", "shop", "--to", &backups.location("one")?])
        .await?;
    backups
        .expect_success(
            &cluster,
            &["restore", "--from", &backups.location("one")?, "--as", "again"],
        )
        .await?;

    let values =
        |images: Vec<Image>| -> BTreeMap<_, _> { images.into_iter().map(|image| (image.id, image.fields)).collect() };
    let before = values(images);
    ensure!(values(list_all(&omma, "again", shuffled.clone(), 0).await?) == before);
    client
        .store(
            "again",
            vec![NewImage {
                id: "twin".into(),
                ..image(seed, 121, 1, "hat")
            }],
            TIMEOUT,
        )
        .await?;
    ensure!(omma.get_image("again", "twin", &Default::default()).await?.fields["map.y"] == before["121"]["map.y"]);
    check_field_names_are_reserved(&omma, seed).await
}

async fn check_field_names_are_reserved(omma: &Omma, seed: u64) -> Result<()> {
    let conflicting_image = NewImage {
        attributes: [("map.x".to_owned(), string("mine"))].into(),
        ..image(seed, 0, 0, "")
    };
    let is_rejected = async || {
        !omma
            .upsert_images("shop", vec![conflicting_image.clone()])
            .await
            .is_ok_and(|outcomes| outcomes[0].result.is_ok())
    };
    let subscribe = async |condition: &str| {
        let collection = "shop".into();
        let subscription = "watch".into();
        let filter = Some(filter::parse(condition)?);
        anyhow::Ok(
            omma.create_subscription(CreateSubscriptionRequest {
                collection,
                subscription,
                filter,
                ..Default::default()
            })
            .await?,
        )
    };
    ensure!(is_rejected().await && subscribe("mislabeled.score > 0.9").await.is_err());
    ensure!(
        omma.delete_matching_and_wait("shop", filter::parse("not mislabeled.score < 0.9")?, |_| {})
            .await
            .is_err()
    );

    subscribe("map.y > 0.5").await?;
    ensure!(omma.drop_field("shop", "map").await.is_err());
    omma.delete_subscription("shop", "watch").await?;
    omma.drop_field("shop", "map").await?;
    ensure!(list_descending(omma, "map.y").await?.is_empty() && !is_rejected().await);

    let result = omma
        .add_field(
            "shop",
            Field {
                source: "map".into(),
                ..Field::default()
            },
        )
        .await;
    ensure!(result.is_err_and(|error| error.to_string().contains("is already an attribute")));
    Ok(())
}
