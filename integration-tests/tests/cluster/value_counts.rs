//! Compares counts by value with brute force, for attributes with more distinct values than a shard group returns in
//! full, while the number of groups changes.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::attributes::{float, integer, numbers, string, strings, timestamp};
use omma_client::{Omma, filter, image_from_embedding};
use omma_common::attribute_keys::{members, value_key};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeCounts, AttributeValue, NewImage, Period};
use prost_types::Timestamp;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::slots::{set_groups, shared};

const COLLECTION: &str = "counts";
const IMAGES: usize = 4000;
const ATTRIBUTES: [&str; 6] = ["sku", "price", "tags", "sizes", "added", "text"];
const SECONDS_PER_DAY: i64 = 86_400;
const TIMEOUT: Duration = Duration::from_secs(120);

fn midnight(seconds: i64) -> AttributeValue {
    timestamp(Timestamp {
        seconds: seconds - seconds % SECONDS_PER_DAY,
        nanos: 0,
    })
}

fn random_image(number: usize, rng: &mut StdRng) -> NewImage {
    let price = rng.random_range(0..3000);
    let added = Timestamp {
        seconds: rng.random_range(0..3000 * SECONDS_PER_DAY),
        nanos: 0,
    };
    let values = [
        string(format!("sku{}", rng.random_range(0..3000))),
        if rng.random() {
            integer(price)
        } else {
            float(price as f64)
        },
        strings([0; 3].map(|_| format!("t{}", rng.random_range(0..4000)))),
        numbers([0; 3].map(|_| f64::from(rng.random_range(0..4000)) / 2.0)),
        timestamp(added),
        // These values exceed the size of a group's response before they exceed its number of values.
        string(format!("{}{}", "-".repeat(700), rng.random_range(0..3000))),
    ];
    let mut attributes: BTreeMap<_, _> = ATTRIBUTES.map(str::to_owned).into_iter().zip(values).collect();
    attributes.insert("number".to_owned(), integer(number as i64));
    NewImage {
        attributes,
        ..image_from_embedding(number.to_string(), vec![1.0, number as f32])
    }
}

fn check_counts(counts: &AttributeCounts, images: &[NewImage], max_values: usize) -> Result<()> {
    let mut expected = HashMap::<Vec<u8>, u64>::new();
    for member in images
        .iter()
        .flat_map(|image| members(&image.attributes[&counts.attribute]))
    {
        let value = match member.kind {
            Some(Kind::TimestampValue(time)) => midnight(time.seconds),
            _ => member,
        };
        *expected.entry(value_key(&value)).or_default() += 1;
    }

    let is_cut_by_size = counts.attribute == "text" && counts.values.len() > 100;
    ensure!(
        counts.values.len() == max_values || is_cut_by_size,
        "{}",
        counts.values.len()
    );
    ensure!(counts.truncated && !counts.ranking_uncertain);
    for count in &counts.values {
        let true_count = expected.remove(&value_key(count.value.as_ref().context("no value")?));
        ensure!(true_count == Some(count.image_count), "{count:?} is {true_count:?}");
    }
    let lowest_count = counts.values.iter().map(|count| count.image_count).min();
    ensure!(
        expected.into_values().max() <= lowest_count,
        "a frequent value is missing"
    );
    Ok(())
}

async fn check_random_request(omma: &Omma, images: &[NewImage], rng: &mut StdRng) -> Result<()> {
    let image_count = rng.random_range(IMAGES * 3 / 4..=IMAGES);
    let max_values = [1, 100, 1000][rng.random_range(0..3)];
    let filter = filter::less_than("number", integer(image_count as i64));
    let attributes = ATTRIBUTES.map(str::to_owned).into();
    let response = omma
        .count_by_period(COLLECTION, Some(filter), attributes, Period::Day, max_values)
        .await?;

    ensure!(response.image_count == image_count as u64 && response.attributes.len() == ATTRIBUTES.len());
    for counts in &response.attributes {
        check_counts(counts, &images[..image_count], max_values as usize)
            .with_context(|| format!("the top {max_values} of {}", counts.attribute))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_most_frequent_values_and_their_counts_are_exact() -> Result<()> {
    let mut rng = generator(seed("value_counts"), 0);
    let cluster = Cluster::start(ClusterOptions::single("value_counts")).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(2)).await?;
    let images: Vec<_> = (0..IMAGES).map(|number| random_image(number, &mut rng)).collect();
    for batch in images.chunks(250) {
        client.store(COLLECTION, batch.to_vec(), TIMEOUT).await?;
    }

    let omma = Omma::connect(cluster.address()?).await?;
    for groups in [1, 3] {
        set_groups(&client, groups).await?;
        let mut resharding = std::pin::pin!(shared(&cluster, groups as usize));
        loop {
            let (checked, resharded) = tokio::join!(
                check_random_request(&omma, &images, &mut rng),
                tokio::time::timeout(Duration::from_millis(500), &mut resharding)
            );
            checked.with_context(|| format!("on the way to {groups} groups"))?;
            if let Ok(result) = resharded {
                break result?;
            }
        }
        for _ in 0..4 {
            let result = check_random_request(&omma, &images, &mut rng).await;
            result.with_context(|| format!("{groups} groups"))?;
        }
    }
    Ok(())
}
