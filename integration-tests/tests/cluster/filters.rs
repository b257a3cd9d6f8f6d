//! Filtered searches in a real cluster. Filters must see each write at once, on every replica, and also after all nodes were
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
const IMAGES: usize = 600;
const PATIENCE: Duration = Duration::from_secs(60);

/// The attributes and vector that were last written for an id.
#[derive(Debug, Clone)]
struct Written {
    vector: Vec<f32>,
    color: &'static str,
    price: f64,
    stock: i64,
    tags: Vec<&'static str>,
}

type Model = BTreeMap<String, Written>;

fn draw(rng: &mut StdRng) -> Written {
    let colors = ["red", "green", "blue"];
    let tags = ["cat", "dog"].into_iter().filter(|_| rng.random_bool(0.5)).collect();
    Written {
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

fn image(id: &str, written: &Written) -> NewImage {
    let tags = StringList {
        values: written.tags.iter().map(|&t| t.to_owned()).collect(),
    };
    let mut attributes = BTreeMap::from([
        ("color".to_owned(), text(written.color)),
        ("price".to_owned(), value(Kind::FloatValue(written.price))),
        ("tags".to_owned(), value(Kind::StringListValue(tags))),
    ]);
    if written.stock > 0 {
        attributes.insert("stock".to_owned(), value(Kind::IntegerValue(written.stock)));
    }
    NewImage {
        attributes,
        ..vector_image(id, written.vector.clone())
    }
}

fn of(condition: Condition) -> Filter {
    Filter::from(condition)
}

fn equals(attribute: &str, value: AttributeValue) -> Filter {
    of(Condition::Equals(EqualsCondition {
        attribute: attribute.to_owned(),
        value: Some(value),
    }))
}

fn range(attribute: &str, lower: Option<Lower>, upper: Option<Upper>) -> Filter {
    of(Condition::Range(RangeCondition {
        attribute: attribute.to_owned(),
        lower,
        upper,
    }))
}

fn in_stock() -> Filter {
    of(Condition::Exists(ExistsCondition {
        attribute: "stock".to_owned(),
    }))
}

type Meaning = fn(&Written) -> bool;

/// Filters, each with the same condition as a function.
fn filters() -> Vec<(Filter, Meaning)> {
    let list = |filters: Vec<Filter>| FilterList { filters };
    let integer = |n| value(Kind::IntegerValue(n));
    let cats = || equals("tags", text("cat"));
    let colors = InCondition {
        attribute: "color".to_owned(),
        values: vec![text("red"), text("blue"), text("pink")],
    };
    vec![
        (equals("color", text("red")), |w| w.color == "red"),
        (of(Condition::In(colors)), |w| w.color != "green"),
        // Integers and floats compare by value.
        (range("price", None, Some(Upper::LessThan(integer(5)))), |w| {
            w.price < 5.0
        }),
        (
            range("stock", Some(Lower::AtLeast(value(Kind::FloatValue(89.5)))), None),
            |w| w.stock >= 90,
        ),
        (of(Condition::Not(Box::new(in_stock()))), |w| w.stock == 0),
        (
            of(Condition::AllOf(list(vec![cats(), equals("color", text("green"))]))),
            |w| w.tags.contains(&"cat") && w.color == "green",
        ),
        (of(Condition::AnyOf(list(vec![cats(), in_stock()]))), |w| {
            w.tags.contains(&"cat") || w.stock > 0
        }),
        (equals("color", text("pink")), |_| false),
        (equals("price", text("5")), |_| false),
    ]
}

/// Largest rounding error of a score. Images whose scores differ by less may be in either order.
const ROUNDING: f32 = 1e-5;

/// Checks that the hits are the best `k` images that satisfy the filter.
fn are_best(found: &SearchResponse, model: &Model, query: &[f32], holds: Meaning, k: usize) -> Result<()> {
    let score = |w: &Written| w.vector.iter().zip(query).map(|(a, b)| a * b).sum::<f32>();
    let mut best: Vec<_> = model.values().filter(|w| holds(w)).map(score).collect();
    best.sort_by(|a, b| b.total_cmp(a));
    best.truncate(k);
    ensure!(
        found.hits.len() == best.len(),
        "{} hits of {}: {found:?}",
        found.hits.len(),
        best.len()
    );
    for (hit, best) in found.hits.iter().zip(best) {
        let right = model
            .get(&hit.id)
            .is_some_and(|w| holds(w) && (score(w) - best).abs() < ROUNDING);
        ensure!(right, "{hit:?} where the score should be {best}: {found:?}");
    }
    Ok(())
}

/// Compares the hits of every filter with those of an exact search. At `ANY` it repeats this, to reach all replicas.
async fn check(client: &Client, model: &Model, rng: &mut StdRng, consistency: Consistency) -> Result<()> {
    for (filter, holds) in filters() {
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
            let found = client.searches().search(request).await?.into_inner();
            are_best(&found, model, &query, holds, 10).with_context(|| format!("{filter:?} at {consistency:?}"))?;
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
    let mut model: Model = (0..IMAGES).map(|i| (format!("i{i}"), draw(&mut rng))).collect();
    let images: Vec<_> = model.iter().map(|(id, written)| image(id, written)).collect();
    for batch in images.chunks(100) {
        client.store(COLLECTION, batch.to_vec(), PATIENCE).await?;
    }
    check(&client, &model, &mut rng, Consistency::Linearizable).await?;

    // The next search must see changed attributes, replaced images and deletions.
    for i in 0..60 {
        let id = format!("i{}", i * 7);
        let new = draw(&mut rng);
        match i % 3 {
            0 => drop(model.insert(
                id.clone(),
                Written {
                    vector: model[&id].vector.clone(),
                    ..new
                },
            )),
            1 => drop(model.insert(id.clone(), new)),
            _ => drop((model.remove(&id), client.delete(COLLECTION, &[&id]).await?)),
        }
        if let Some(written) = model.get(&id) {
            client.store(COLLECTION, vec![image(&id, written)], PATIENCE).await?;
            let only = equals("color", text(written.color));
            let found = client
                .search_where(COLLECTION, by_vector(&written.vector), 1, Some(only))
                .await?;
            ensure!(ids(&found) == [id.as_str()], "{id} is not found by its new color");
        }
    }
    check(&client, &model, &mut rng, Consistency::Linearizable).await?;
    cluster.wait_converged(PATIENCE).await?;
    check(&client, &model, &mut rng, Consistency::Any).await?;

    cluster.kill_all()?;
    (0..cluster.nodes()).try_for_each(|node| cluster.restart(node))?;
    cluster.wait_ready(PATIENCE).await?;
    // The linearizable searches come first: before, replicas may not know yet that the last entries are committed.
    check(&client, &model, &mut rng, Consistency::Linearizable).await?;
    cluster.wait_converged(PATIENCE).await?;
    check(&client, &model, &mut rng, Consistency::Any).await?;
    each_query_of_a_batch_has_its_own(&client, &model, &mut rng).await
}

async fn each_query_of_a_batch_has_its_own(client: &Client, model: &Model, rng: &mut StdRng) -> Result<()> {
    let query = unit_vector(rng, DIMENSION);
    let of = |filter| Query {
        target: Some(by_vector(&query)),
        k: 5,
        filter,
        ..Default::default()
    };
    let filters = filters();
    let queries = std::iter::once(of(None)).chain(filters.iter().map(|(filter, _)| of(Some(filter.clone()))));
    let request = BatchSearchRequest {
        collection: COLLECTION.to_owned(),
        queries: queries.collect(),
        ..Default::default()
    };
    let answers = client.searches().batch_search(request).await?.into_inner().results;
    let all: fn(&Written) -> bool = |_| true;
    for (holds, answer) in std::iter::once(all)
        .chain(filters.iter().map(|(_, holds)| *holds))
        .zip(answers)
    {
        let found = answer.response.unwrap_or_default();
        are_best(&found, model, &query, holds, 5)?;
    }
    Ok(())
}
