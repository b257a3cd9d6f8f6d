//! Lists images in all orders, counts and deletes by filter, and searches with several terms and with grouped hits. Meanwhile
//! images are replaced, added and deleted. There are three shard groups.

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
/// Images of one request.
const AT_ONCE: usize = 50;
const PATIENCE: Duration = Duration::from_secs(60);

/// Product and price of each image. Only its vector changes. Images whose ids begin with "other" are added and deleted.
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

async fn listed(client: &Client, request: ListImagesRequest) -> Result<Vec<String>> {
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
    let put_all = async |rng: &mut StdRng| -> Result<()> {
        for some in ids.chunks(AT_ONCE) {
            let images = some.iter().map(|id| image(id, model[id], rng)).collect();
            client.store(COLLECTION, images, PATIENCE).await?;
        }
        Ok(())
    };
    put_all(&mut rng).await?;
    let (done, is_done) = watch::channel(false);
    let mut other = generator(seed("lists"), 1);
    let write = async {
        for round in 0..3 {
            let others: Vec<_> = (0..40).map(|i| format!("other{}", i + round * 20)).collect();
            let images = others.iter().map(|id| image(id, (99, 99.0), &mut other)).collect();
            client.store(COLLECTION, images, PATIENCE).await?;
            put_all(&mut other).await?;
            client
                .delete(COLLECTION, &others.iter().map(String::as_str).collect::<Vec<_>>())
                .await?;
        }
        done.send(true).context("nobody reads")
    };
    let read = async {
        while !*is_done.borrow() {
            check(&client, &model).await?;
        }
        Ok(())
    };
    tokio::try_join!(write, read)?;
    few_of_each_value(&client, &model, &mut rng).await?;
    several_terms(&client, &ids).await?;
    delete_cheap(&client, &model).await
}

async fn check(client: &Client, model: &Model) -> Result<()> {
    let is_cheap = |id: &String| model[id].1 < 5.0;
    let all = ListImagesRequest {
        page_size: 70,
        ..Default::default()
    };
    let mut ids = listed(client, all.clone()).await?;
    ids.retain(|id| !id.starts_with("other"));
    ensure!(ids.iter().eq(model.keys()), "all by id");
    let some = ListImagesRequest {
        filter: Some(cheap()),
        id_prefix: "i1".into(),
        ..all.clone()
    };
    let want = model.keys().filter(|id| id.starts_with("i1") && is_cheap(id));
    ensure!(listed(client, some).await?.iter().eq(want), "some by id");

    let order = Some(ImageOrder {
        attribute: "price".into(),
        descending: true,
        by_create_time: false,
        shuffled: false,
    });
    let by_price = ListImagesRequest {
        order,
        page_size: 600,
        ..all.clone()
    };
    let mut by_price = listed(client, by_price).await?;
    by_price.retain(|id| !id.starts_with("other"));
    ensure!(
        by_price.iter().map(|id| model[id].1).is_sorted_by(|a, b| a >= b),
        "by price"
    );
    ensure!(
        by_price.iter().collect::<BTreeSet<_>>().len() == IMAGES,
        "each once by price"
    );

    // The order stays the same, although all images are replaced between two pages.
    for (descending, filter) in [(false, None), (true, None), (true, Some(cheap()))] {
        let order = Some(ImageOrder {
            attribute: String::new(),
            descending,
            by_create_time: true,
            shuffled: false,
        });
        let mut by_age = listed(
            client,
            ListImagesRequest {
                order,
                filter: filter.clone(),
                ..all.clone()
            },
        )
        .await?;
        by_age.retain(|id| !id.starts_with("other"));
        let request_of = |id: &String| id[1..].parse::<usize>().map(|i| i / AT_ONCE);
        let requests = by_age.iter().map(request_of).collect::<Result<Vec<_>, _>>()?;
        ensure!(
            requests.is_sorted_by(|a, b| if descending { a >= b } else { a <= b }),
            "by age: {by_age:?}"
        );
        let mut want: Vec<_> = model.keys().filter(|id| filter.is_none() || is_cheap(id)).collect();
        let mut got: Vec<_> = by_age.iter().collect();
        want.sort_unstable();
        got.sort_unstable();
        ensure!(got == want, "each once by age");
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
    for counted in &counts.attributes[0].values {
        let has =
            |(product, price): &&(i64, f64)| Some(value(Kind::IntegerValue(*product))) == counted.value && *price < 5.0;
        ensure!(
            counted.image_count as usize == model.values().filter(has).count(),
            "{counted:?}"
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
async fn few_of_each_value(client: &Client, model: &Model, rng: &mut StdRng) -> Result<()> {
    let target = Some(by_vector(&unit_vector(rng, DIMENSION)));
    let all = search(
        client,
        Query {
            target: target.clone(),
            k: IMAGES as u32,
            ..Default::default()
        },
    )
    .await?;
    ensure!(all.len() == IMAGES, "{} hits", all.len());
    let mut seen = BTreeSet::new();
    let want: Vec<_> = all.into_iter().filter(|hit| seen.insert(model[&hit.id].0)).collect();
    let group_by = Some(GroupBy {
        attribute: "product".into(),
        max_hits: 0,
    });
    let got = search(
        client,
        Query {
            target,
            k: 100,
            group_by,
            ..Default::default()
        },
    )
    .await?;
    let of = |hits: &[Hit]| hits.iter().map(|hit| hit.id.clone()).collect::<Vec<_>>();
    ensure!(of(&got) == of(&want), "{got:?}\n{want:?}");
    Ok(())
}

/// Searches for images that are similar to one image but not to another one.
async fn several_terms(client: &Client, ids: &[String]) -> Result<()> {
    let part = |id: &String, weight| WeightedTarget {
        target: Some(weighted_target::Target::ImageId(id.clone())),
        weight: Some(weight),
        r#box: None,
    };
    let terms = vec![part(&ids[0], 1.0), part(&ids[1], -0.5)];
    let got = search(
        client,
        Query {
            targets: terms,
            k: 20,
            ..Default::default()
        },
    )
    .await?;
    let mut sum = vec![0.0; DIMENSION];
    for (id, weight) in [(&ids[0], 1.0), (&ids[1], -0.5)] {
        let image = client.get(COLLECTION, id).await?.context("it is gone")?;
        let values = image.embeddings["default"].values.clone();
        sum.iter_mut()
            .zip(values)
            .for_each(|(sum, value)| *sum += weight * value);
    }
    let want = search(
        client,
        Query {
            target: Some(by_vector(&sum)),
            k: 22,
            ..Default::default()
        },
    )
    .await?;
    let want: Vec<_> = want
        .iter()
        .map(|hit| &hit.id)
        .filter(|id| **id != ids[0] && **id != ids[1])
        .take(20)
        .collect();
    ensure!(
        got.iter().map(|hit| &hit.id).eq(want.iter().copied()),
        "{got:?}\n{want:?}"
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
    let refused = client.images().delete_matching_images(request).await;
    ensure!(
        refused.is_err_and(|error| error.message().contains("prise")),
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
    let answer = client.wait_for_job(job.job_id, Duration::from_secs(60)).await?;
    let left: Vec<_> = model
        .iter()
        .filter(|(_, (_, price))| *price >= 5.0)
        .map(|(id, _)| id)
        .collect();
    let deleted = (model.len() - left.len()) as u64;
    ensure!(
        (answer.done_count, answer.remaining_count) == (deleted, 0),
        "{answer:?}, not {deleted}"
    );
    ensure!(
        listed(client, ListImagesRequest::default()).await?.iter().eq(left),
        "what is left"
    );
    Ok(())
}
