//! The fields that are computed from embeddings, in several shard groups: backfilled, put, restored and dropped.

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
use omma_proto::v1::{CreateSubscriptionRequest, Field, Image, ImageOrder, NewImage, Projection};

use crate::backup::Backups;

const PATIENCE: Duration = Duration::from_secs(60);
const DIMENSION: usize = 16;
const CLASSES: [&str; 3] = ["boot", "hat", "coat"];

/// An image near an axis.
fn image(seed: u64, number: usize, axis: usize, label: &str) -> NewImage {
    let mut values = unit_vector(&mut generator(seed, number as u64), DIMENSION);
    values[axis] += 3.0;
    NewImage {
        attributes: [("kind".to_owned(), string(label))].into(),
        ..vector_image(&number.to_string(), values)
    }
}

async fn listed(omma: &Omma, collection: &str, order: ImageOrder, page_size: u32) -> Result<Vec<Image>> {
    let options = ListOptions {
        order: Some(order),
        page_size,
        ..Default::default()
    };
    let mut all = Vec::new();
    let take = |image| {
        all.push(image);
        true
    };
    omma.each_image(collection, &options, take).await?;
    Ok(all)
}

async fn highest(omma: &Omma, attribute: &str) -> Result<Vec<Image>> {
    listed(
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

fn place(image: &Image) -> [f64; 2] {
    ["map.x", "map.y"].map(
        |name| match image.fields.get(name).and_then(|value| value.kind.as_ref()) {
            Some(Kind::FloatValue(number)) => *number,
            _ => f64::NAN,
        },
    )
}

fn fields() -> [Field; 4] {
    let axis = |axis: usize| (0..DIMENSION).map(move |at| f32::from(at + 1 == axis));
    let weights = to_bytes(&Vec::from_iter((0..=CLASSES.len()).flat_map(axis)));
    let projection = Projection {
        weights,
        match_threshold: 0.6,
        ..Default::default()
    };
    let of = |source: &str| Field {
        source: source.into(),
        ..Field::default()
    };
    [
        Field {
            words: CLASSES.map(str::to_owned).into(),
            projection: Some(projection),
            ..of("tags")
        },
        of("map"),
        of("outlier"),
        Field {
            label_attribute: "kind".into(),
            ..of("mislabeled")
        },
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn tags_places_outliers_and_wrong_labels_are_found_kept_and_dropped() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions {
        groups: 3,
        ..ClusterOptions::single("exploring_fields")
    })
    .await?;
    let client = cluster.client()?;
    let omma = Omma::connect(cluster.address()?).await?;
    let seed = seed("exploring");
    client.create("shop", Some(DIMENSION as u32)).await?;
    let usual = (0..120).map(|number| image(seed, number, number % 3, CLASSES[number % 3]));
    client
        .store("shop", usual.chain([image(seed, 120, 0, "hat")]).collect(), PATIENCE)
        .await?;
    for field in fields() {
        client
            .wait_for_job(omma.add_field("shop", field).await?.job_id, PATIENCE)
            .await?;
    }
    client
        .store(
            "shop",
            vec![image(seed, 121, 1, "hat"), image(seed, 122, 9, "hat")],
            PATIENCE,
        )
        .await?;
    let has_all = async |_: &Cluster, _| {
        ensure!(highest(&omma, "outlier").await?.len() + highest(&omma, "mislabeled.score").await?.len() == 246);
        Ok(())
    };
    cluster.wait_until("the jobs follow", PATIENCE, has_all).await?;
    let odd = highest(&omma, "outlier").await?.remove(0);
    let wrong = highest(&omma, "mislabeled.score").await?;
    let wrong = wrong
        .iter()
        .find(|image| image.id != odd.id)
        .cloned()
        .unwrap_or_default();
    ensure!(
        odd.id == "122" && odd.fields["tags"] == omma_client::attributes::strings([""; 0]),
        "{odd:?}"
    );
    ensure!(
        wrong.id == "120" && wrong.fields["mislabeled.label"] == string("boot"),
        "{wrong:?}"
    );

    let shuffled = ImageOrder {
        shuffled: true,
        ..Default::default()
    };
    let all = listed(&omma, "shop", shuffled.clone(), 7).await?;
    ensure!(all.len() == 123 && all == listed(&omma, "shop", shuffled.clone(), 0).await?);
    let usual = Vec::from_iter(all.iter().filter(|image| image.id != odd.id));
    for own in &usual {
        let distance = |other: &&&Image| (place(own)[0] - place(other)[0]).hypot(place(own)[1] - place(other)[1]);
        let nearest = usual
            .iter()
            .filter(|other| other.id != own.id)
            .min_by(|a, b| distance(a).total_cmp(&distance(b)));
        ensure!(
            nearest.is_some_and(|other| distance(&other) < 0.2 && other.fields["tags"] == own.fields["tags"]),
            "{own:?}"
        );
    }
    let hats = omma
        .count_images("shop", Some(filter::parse("tags = 'hat' and map.x >= 0")?), vec![], 0)
        .await?;
    ensure!(hats.image_count == 41, "{hats:?}");

    let folder = tempfile::tempdir()?;
    let backups = Backups::in_folder(folder.path());
    backups
        .succeed(&cluster, &["backup", "shop", "--to", &backups.place("one")?])
        .await?;
    backups
        .succeed(
            &cluster,
            &["restore", "--from", &backups.place("one")?, "--as", "again"],
        )
        .await?;
    let values = |all: Vec<Image>| BTreeMap::from_iter(all.into_iter().map(|image| (image.id, image.fields)));
    let before = values(all);
    ensure!(values(listed(&omma, "again", shuffled.clone(), 0).await?) == before);
    client
        .store(
            "again",
            vec![NewImage {
                id: "twin".into(),
                ..image(seed, 121, 1, "hat")
            }],
            PATIENCE,
        )
        .await?;
    ensure!(omma.get_image("again", "twin", &Default::default()).await?.fields["map.y"] == before["121"]["map.y"]);
    their_names_are_taken_until_they_are_dropped(&omma, seed).await
}

async fn their_names_are_taken_until_they_are_dropped(omma: &Omma, seed: u64) -> Result<()> {
    let namesake = NewImage {
        attributes: [("map.x".to_owned(), string("mine"))].into(),
        ..image(seed, 0, 0, "")
    };
    let is_refused = async || {
        !omma
            .upsert_images("shop", vec![namesake.clone()])
            .await
            .is_ok_and(|all| all[0].result.is_ok())
    };
    let watch = async |condition: &str| {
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
    ensure!(is_refused().await && watch("mislabeled.score > 0.9").await.is_err());
    ensure!(
        omma.delete_matching("shop", filter::parse("not mislabeled.score < 0.9")?, |_| {})
            .await
            .is_err()
    );
    watch("map.y > 0.5").await?;
    ensure!(omma.drop_field("shop", "map").await.is_err());
    omma.delete_subscription("shop", "watch").await?;
    omma.drop_field("shop", "map").await?;
    ensure!(highest(omma, "map.y").await?.is_empty() && !is_refused().await);
    let taken = omma
        .add_field(
            "shop",
            Field {
                source: "map".into(),
                ..Field::default()
            },
        )
        .await;
    ensure!(taken.is_err_and(|error| error.to_string().contains("is that of an attribute")));
    Ok(())
}
