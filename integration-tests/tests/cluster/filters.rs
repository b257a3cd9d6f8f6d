//! Tests filtered searches. Filters must see each write immediately, on every replica, and also after all nodes were
//! killed.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::client::{Client, by_vector, ids, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::{Lower, Upper};
use omma_proto::v1::*;
use rand::RngExt;
use rand::rngs::StdRng;

const COLLECTION: &str = "filters";
const DIMENSION: usize = 16;
const IMAGE_COUNT: usize = 600;
const TIMEOUT: Duration = Duration::from_secs(60);

/// The attributes and vector that were last written for an ID.
#[derive(Debug, Clone)]
struct Product {
    vector: Vec<f32>,
    color: &'static str,
    price: f64,
    stock: i64,
    tags: Vec<&'static str>,
}

type Model = BTreeMap<String, Product>;

fn random_product(rng: &mut StdRng) -> Product {
    let colors = ["red", "green", "blue"];
    let tags = ["cat", "dog"].into_iter().filter(|_| rng.random_bool(0.5)).collect();
    Product {
        color: colors[rng.random_range(0..3)],
        price: f64::from(rng.random_range(0..100)) / 4.0,
        stock: rng.random_range(0..100),
        tags,
        vector: unit_vector(rng, DIMENSION),
    }
}

fn value(kind: Kind) -> AttributeValue {
    AttributeValue { kind: Some(kind) }
}

fn text(text: &str) -> AttributeValue {
    value(Kind::StringValue(text.to_owned()))
}

fn image(id: &str, product: &Product) -> NewImage {
    let tags = StringList {
        values: product.tags.iter().map(|&tag| tag.to_owned()).collect(),
    };
    let mut attributes = BTreeMap::from([
        ("color".to_owned(), text(product.color)),
        ("price".to_owned(), value(Kind::FloatValue(product.price))),
        ("tags".to_owned(), value(Kind::StringListValue(tags))),
    ]);
    if product.stock > 0 {
        attributes.insert("stock".to_owned(), value(Kind::IntegerValue(product.stock)));
    }
    NewImage {
        attributes,
        ..vector_image(id, product.vector.clone())
    }
}

fn equals(attribute: &str, value: AttributeValue) -> Filter {
    Filter::from(Condition::Equals(EqualsCondition {
        attribute: attribute.to_owned(),
        value: Some(value),
    }))
}

fn range(attribute: &str, lower: Option<Lower>, upper: Option<Upper>) -> Filter {
    Filter::from(Condition::Range(RangeCondition {
        attribute: attribute.to_owned(),
        lower,
        upper,
    }))
}

fn in_stock() -> Filter {
    Filter::from(Condition::Exists(ExistsCondition {
        attribute: "stock".to_owned(),
    }))
}

type Predicate = fn(&Product) -> bool;

/// Returns test filters, each with an equivalent predicate.
fn filters() -> Vec<(Filter, Predicate)> {
    let list = |filters: Vec<Filter>| FilterList { filters };
    let integer = |n| value(Kind::IntegerValue(n));
    let cats = || equals("tags", text("cat"));
    let colors = InCondition {
        attribute: "color".to_owned(),
        values: vec![text("red"), text("blue"), text("pink")],
    };
    vec![
        (equals("color", text("red")), |product| product.color == "red"),
        (Filter::from(Condition::In(colors)), |product| product.color != "green"),
        // Integers and floats compare by value.
        (range("price", None, Some(Upper::LessThan(integer(5)))), |product| {
            product.price < 5.0
        }),
        (
            range("stock", Some(Lower::AtLeast(value(Kind::FloatValue(89.5)))), None),
            |product| product.stock >= 90,
        ),
        (Filter::from(Condition::Not(Box::new(in_stock()))), |product| {
            product.stock == 0
        }),
        (
            Filter::from(Condition::AllOf(list(vec![cats(), equals("color", text("green"))]))),
            |product| product.tags.contains(&"cat") && product.color == "green",
        ),
        (
            Filter::from(Condition::AnyOf(list(vec![cats(), in_stock()]))),
            |product| product.tags.contains(&"cat") || product.stock > 0,
        ),
        (equals("color", text("pink")), |_| false),
        (equals("price", text("5")), |_| false),
    ]
}

/// The maximum rounding error of a score. Images whose scores differ by less may be in either order.
const TOLERANCE: f32 = 1e-5;

/// Checks that the hits are the best `k` images that satisfy the filter.
fn check_top_hits(
    response: &SearchResponse,
    model: &Model,
    query: &[f32],
    predicate: Predicate,
    k: usize,
) -> Result<()> {
    let score = |product: &Product| product.vector.iter().zip(query).map(|(a, b)| a * b).sum::<f32>();
    let mut best: Vec<_> = model.values().filter(|product| predicate(product)).map(score).collect();
    best.sort_by(|a, b| b.total_cmp(a));
    best.truncate(k);
    ensure!(
        response.hits.len() == best.len(),
        "{} hits of {}: {response:?}",
        response.hits.len(),
        best.len()
    );

    for (hit, best) in response.hits.iter().zip(best) {
        let is_correct = model
            .get(&hit.id)
            .is_some_and(|product| predicate(product) && (score(product) - best).abs() < TOLERANCE);
        ensure!(is_correct, "{hit:?} where the score should be {best}: {response:?}");
    }
    Ok(())
}

/// Compares the hits of every filter with an exact search. Runs several queries per filter, to reach all replicas at
/// level `ANY`.
async fn check(client: &Client, model: &Model, rng: &mut StdRng, consistency: Consistency) -> Result<()> {
    for (filter, predicate) in filters() {
        for _ in 0..5 {
            let query = unit_vector(rng, DIMENSION);
            let request = SearchRequest {
                collection: COLLECTION.to_owned(),
                query: Some(Query {
                    target: Some(by_vector(&query)),
                    filter: Some(filter.clone()),
                    ..Default::default()
                }),
                consistency: consistency.into(),
                ..Default::default()
            };
            let response = client.searches().search(request).await?.into_inner();
            check_top_hits(&response, model, &query, predicate, 10)
                .with_context(|| format!("{filter:?} at {consistency:?}"))?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_see_what_was_written() -> Result<()> {
    let mut rng = generator(seed("filters"), 0);
    let cluster = Cluster::start(ClusterOptions::named("filters")).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, Some(DIMENSION as u32)).await?;
    let mut model: Model = (0..IMAGE_COUNT)
        .map(|i| (format!("i{i}"), random_product(&mut rng)))
        .collect();
    let images: Vec<_> = model.iter().map(|(id, product)| image(id, product)).collect();
    for batch in images.chunks(100) {
        client.store(COLLECTION, batch.to_vec(), TIMEOUT).await?;
    }
    check(&client, &model, &mut rng, Consistency::Linearizable).await?;

    // The next search must see changed attributes, replaced images and deletions.
    for i in 0..60 {
        let id = format!("i{}", i * 7);
        let mut replacement = random_product(&mut rng);
        match i % 3 {
            0 => {
                replacement.vector.clone_from(&model[&id].vector);
                model.insert(id.clone(), replacement);
            }
            1 => {
                model.insert(id.clone(), replacement);
            }
            _ => {
                model.remove(&id);
                client.delete(COLLECTION, &[&id]).await?;
            }
        }
        if let Some(product) = model.get(&id) {
            client.store(COLLECTION, vec![image(&id, product)], TIMEOUT).await?;
            let filter = equals("color", text(product.color));
            let response = client
                .search_where(COLLECTION, by_vector(&product.vector), 1, Some(filter))
                .await?;
            ensure!(ids(&response) == [id.as_str()], "{id} is not found by its new color");
        }
    }
    check(&client, &model, &mut rng, Consistency::Linearizable).await?;
    cluster.wait_converged(TIMEOUT).await?;
    check(&client, &model, &mut rng, Consistency::Any).await?;

    cluster.kill_all()?;
    for node in 0..cluster.nodes() {
        cluster.restart(node)?;
    }
    cluster.wait_ready(TIMEOUT).await?;

    // Run linearizable searches first. Until then, replicas may not know that the last entries are committed.
    check(&client, &model, &mut rng, Consistency::Linearizable).await?;
    cluster.wait_converged(TIMEOUT).await?;
    check(&client, &model, &mut rng, Consistency::Any).await?;
    check_batch_filters(&client, &model, &mut rng).await
}

async fn check_batch_filters(client: &Client, model: &Model, rng: &mut StdRng) -> Result<()> {
    let query = unit_vector(rng, DIMENSION);
    let with_filter = |filter| Query {
        target: Some(by_vector(&query)),
        k: 5,
        filter,
        ..Default::default()
    };
    let filters = filters();
    let queries =
        std::iter::once(with_filter(None)).chain(filters.iter().map(|(filter, _)| with_filter(Some(filter.clone()))));
    let request = BatchSearchRequest {
        collection: COLLECTION.to_owned(),
        queries: queries.collect(),
        ..Default::default()
    };
    let responses = client.searches().batch_search(request).await?.into_inner().results;
    let match_all: fn(&Product) -> bool = |_| true;
    for (predicate, result) in std::iter::once(match_all)
        .chain(filters.iter().map(|(_, predicate)| *predicate))
        .zip(responses)
    {
        let response = result.response.unwrap_or_default();
        check_top_hits(&response, model, &query, predicate, 5)?;
    }
    Ok(())
}
