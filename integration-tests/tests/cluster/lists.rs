//! Tests listing in every order and counting, while images are concurrently replaced, added and deleted in three shard
//! groups. Also tests grouped hits, weighted targets, and deletion by filter.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::{Client, by_vector, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::*;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::sync::watch;

const COLLECTION: &str = "lists";
const DIMENSION: usize = 16;
const IMAGES: usize = 500;
/// The number of images per request.
const BATCH_SIZE: usize = 50;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Product and price of each image. Only its vector changes. Images whose IDs begin with "other" are added and deleted.
type Model = BTreeMap<String, (i64, f64)>;

fn value(kind: Kind) -> AttributeValue {
    AttributeValue { kind: Some(kind) }
}

fn image(id: &str, (product, price): (i64, f64), rng: &mut StdRng) -> NewImage {
    let attributes = BTreeMap::from([
        ("product".to_owned(), value(Kind::IntegerValue(product))),
        ("price".to_owned(), value(Kind::FloatValue(price))),
    ]);
    NewImage {
        attributes,
        ..vector_image(id, unit_vector(rng, DIMENSION))
    }
}

fn cheap() -> Filter {
    let upper = Some(range_condition::Upper::LessThan(value(Kind::IntegerValue(5))));
    Filter::from(Condition::Range(RangeCondition {
        attribute: "price".into(),
        lower: None,
        upper,
    }))
}

async fn list_ids(client: &Client, request: ListImagesRequest) -> Result<Vec<String>> {
    let mut page_token = String::new();
    let mut ids = Vec::new();
    loop {
        let request = ListImagesRequest {
            collection: COLLECTION.to_owned(),
            page_token,
            ..request.clone()
        };
        let page = client.images().list_images(request).await?.into_inner();
        ids.extend(page.images.into_iter().map(|image| image.id));
        if page.next_page_token.is_empty() {
            return Ok(ids);
        }
        page_token = page.next_page_token;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_image_is_listed_and_counted_once_while_all_are_replaced() -> Result<()> {
    let mut rng = generator(seed("lists"), 0);
    let cluster = Cluster::start(ClusterOptions::named("lists")).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let ids: Vec<_> = (0..IMAGES).map(|i| format!("i{i}")).collect();
    let mut draw = || (rng.random_range(0..20), f64::from(rng.random_range(0..40)) / 4.0);
    let model: Model = ids.iter().map(|id| (id.clone(), draw())).collect();
    let upsert_all = async |rng: &mut StdRng| -> Result<()> {
        for batch in ids.chunks(BATCH_SIZE) {
            let images = batch.iter().map(|id| image(id, model[id], rng)).collect();
            client.store(COLLECTION, images, TIMEOUT).await?;
        }
        Ok(())
    };
    upsert_all(&mut rng).await?;

    let (done, is_done) = watch::channel(false);
    let mut writer_rng = generator(seed("lists"), 1);
    let write = async {
        for round in 0..3 {
            let temporary_ids: Vec<_> = (0..40).map(|i| format!("other{}", i + round * 20)).collect();
            let images = temporary_ids
                .iter()
                .map(|id| image(id, (99, 99.0), &mut writer_rng))
                .collect();
            client.store(COLLECTION, images, TIMEOUT).await?;
            upsert_all(&mut writer_rng).await?;
            client
                .delete(
                    COLLECTION,
                    &temporary_ids.iter().map(String::as_str).collect::<Vec<_>>(),
                )
                .await?;
        }
        done.send(true).context("the reader has stopped")
    };

    let read = async {
        while !*is_done.borrow() {
            check(&client, &model).await?;
        }
        Ok(())
    };
    tokio::try_join!(write, read)?;
    check_group_by(&client, &model, &mut rng).await?;
    check_weighted_targets(&client, &ids).await?;
    delete_cheap(&client, &model).await
}

async fn check(client: &Client, model: &Model) -> Result<()> {
    let is_cheap = |id: &String| model[id].1 < 5.0;
    let base_request = ListImagesRequest {
        page_size: 70,
        ..Default::default()
    };
    let mut ids = list_ids(client, base_request.clone()).await?;
    ids.retain(|id| !id.starts_with("other"));
    ensure!(ids.iter().eq(model.keys()), "wrong listing by ID");

    let filtered_request = ListImagesRequest {
        filter: Some(cheap()),
        id_prefix: "i1".into(),
        ..base_request.clone()
    };
    let expected = model.keys().filter(|id| id.starts_with("i1") && is_cheap(id));
    ensure!(
        list_ids(client, filtered_request).await?.iter().eq(expected),
        "wrong filtered listing"
    );

    let order = Some(ImageOrder {
        attribute: "price".into(),
        descending: true,
        by_create_time: false,
        shuffled: false,
    });
    let by_price = ListImagesRequest {
        order,
        page_size: 600,
        ..base_request.clone()
    };

    let mut by_price = list_ids(client, by_price).await?;
    by_price.retain(|id| !id.starts_with("other"));
    ensure!(
        by_price.iter().map(|id| model[id].1).is_sorted_by(|a, b| a >= b),
        "wrong order by price"
    );
    ensure!(
        by_price.iter().collect::<BTreeSet<_>>().len() == IMAGES,
        "missing or repeated images in the listing by price"
    );

    // The order stays the same, although all images are replaced between two pages.
    for (descending, filter) in [(false, None), (true, None), (true, Some(cheap()))] {
        let order = Some(ImageOrder {
            attribute: String::new(),
            descending,
            by_create_time: true,
            shuffled: false,
        });
        let mut by_age = list_ids(
            client,
            ListImagesRequest {
                order,
                filter: filter.clone(),
                ..base_request.clone()
            },
        )
        .await?;
        by_age.retain(|id| !id.starts_with("other"));
        let batch_index = |id: &String| id[1..].parse::<usize>().map(|i| i / BATCH_SIZE);
        let requests = by_age.iter().map(batch_index).collect::<Result<Vec<_>, _>>()?;
        ensure!(
            requests.is_sorted_by(|a, b| if descending { a >= b } else { a <= b }),
            "wrong order by age: {by_age:?}"
        );
        let mut expected: Vec<_> = model.keys().filter(|id| filter.is_none() || is_cheap(id)).collect();
        let mut actual: Vec<_> = by_age.iter().collect();
        expected.sort_unstable();
        actual.sort_unstable();
        ensure!(actual == expected, "missing or repeated images in the listing by age");
    }

    let attributes = vec!["product".to_owned()];
    let request = CountImagesRequest {
        collection: COLLECTION.into(),
        filter: Some(cheap()),
        attributes,
        ..Default::default()
    };
    let counts = client.images().count_images(request).await?.into_inner();
    ensure!(
        counts.image_count as usize == model.keys().filter(|id| is_cheap(id)).count(),
        "{counts:?}"
    );

    for bucket in &counts.attributes[0].values {
        let is_in_bucket =
            |(product, price): &&(i64, f64)| Some(value(Kind::IntegerValue(*product))) == bucket.value && *price < 5.0;
        ensure!(
            bucket.image_count as usize == model.values().filter(is_in_bucket).count(),
            "{bucket:?}"
        );
    }
    Ok(())
}

async fn search(client: &Client, query: Query) -> Result<Vec<Hit>> {
    let request = SearchRequest {
        collection: COLLECTION.into(),
        query: Some(query),
        ..Default::default()
    };
    Ok(client.searches().search(request).await?.into_inner().hits)
}

/// Searches for one hit per product: its nearest image.
async fn check_group_by(client: &Client, model: &Model, rng: &mut StdRng) -> Result<()> {
    let target = Some(by_vector(&unit_vector(rng, DIMENSION)));
    let ranking = search(
        client,
        Query {
            target: target.clone(),
            k: IMAGES as u32,
            ..Default::default()
        },
    )
    .await?;
    ensure!(ranking.len() == IMAGES, "{} hits", ranking.len());

    let mut seen = BTreeSet::new();
    let expected: Vec<_> = ranking
        .into_iter()
        .filter(|hit| seen.insert(model[&hit.id].0))
        .collect();
    let group_by = Some(GroupBy {
        attribute: "product".into(),
        max_hits: 0,
    });
    let actual = search(
        client,
        Query {
            target,
            k: 100,
            group_by,
            ..Default::default()
        },
    )
    .await?;
    let hit_ids = |hits: &[Hit]| hits.iter().map(|hit| hit.id.clone()).collect::<Vec<_>>();
    ensure!(hit_ids(&actual) == hit_ids(&expected), "{actual:?}\n{expected:?}");
    Ok(())
}

/// Searches for images that are similar to one image but not to another one.
async fn check_weighted_targets(client: &Client, ids: &[String]) -> Result<()> {
    let target = |id: &String, weight| WeightedTarget {
        target: Some(weighted_target::Target::ImageId(id.clone())),
        weight: Some(weight),
        r#box: None,
    };
    let targets = vec![target(&ids[0], 1.0), target(&ids[1], -0.5)];
    let actual = search(
        client,
        Query {
            targets,
            k: 20,
            ..Default::default()
        },
    )
    .await?;

    let mut sum = vec![0.0; DIMENSION];
    for (id, weight) in [(&ids[0], 1.0), (&ids[1], -0.5)] {
        let image = client.get(COLLECTION, id).await?.context("the image is missing")?;
        let values = image.embeddings["default"].values.clone();
        for (sum, value) in sum.iter_mut().zip(values) {
            *sum += weight * value;
        }
    }

    let expected = search(
        client,
        Query {
            target: Some(by_vector(&sum)),
            k: 22,
            ..Default::default()
        },
    )
    .await?;
    let expected: Vec<_> = expected
        .iter()
        .map(|hit| &hit.id)
        .filter(|id| **id != ids[0] && **id != ids[1])
        .take(20)
        .collect();
    ensure!(
        actual.iter().map(|hit| &hit.id).eq(expected.iter().copied()),
        "{actual:?}\n{expected:?}"
    );
    Ok(())
}

async fn delete_cheap(client: &Client, model: &Model) -> Result<()> {
    let misspelled = Condition::Exists(ExistsCondition {
        attribute: "prise".into(),
    });
    let misspelled = Condition::Not(Box::new(Filter::from(misspelled)));
    let filter = Some(Filter::from(misspelled));
    let request = DeleteMatchingImagesRequest {
        collection: COLLECTION.into(),
        filter,
        ..Default::default()
    };
    let result = client.images().delete_matching_images(request).await;
    ensure!(
        result.is_err_and(|error| error.message().contains("prise")),
        "a misspelled name deletes nothing"
    );

    let request = DeleteMatchingImagesRequest {
        collection: COLLECTION.into(),
        filter: Some(cheap()),
        ..Default::default()
    };
    let job = client
        .images()
        .delete_matching_images(request)
        .await?
        .into_inner()
        .job
        .unwrap_or_default();
    let response = client.wait_for_job(job.job_id, Duration::from_secs(60)).await?;
    let remaining: Vec<_> = model
        .iter()
        .filter(|(_, (_, price))| *price >= 5.0)
        .map(|(id, _)| id)
        .collect();
    let deleted = (model.len() - remaining.len()) as u64;
    ensure!(
        (response.done_count, response.remaining_count) == (deleted, 0),
        "{response:?}, not {deleted}"
    );
    ensure!(
        list_ids(client, ListImagesRequest::default())
            .await?
            .iter()
            .eq(remaining),
        "the wrong images remain"
    );
    Ok(())
}
