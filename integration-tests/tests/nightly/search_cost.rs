//! Measures the server's CPU time for each feature of a shop's result page, on a million images with titles.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use omma_client::attributes::{float, integer, string, strings};
use omma_client::{CollectionOptions, Omma, SearchOptions, image_from_embedding, query};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{AttributeValue, Boost, EmbedInput, Facet, Field, GroupBy, OrderBy, Query, ValueBoost};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::ratio::report_cost;
use crate::update_cost::metric;

const MODEL: &str = "efficientnet-lite0-512";
const TIMEOUT: Duration = Duration::from_secs(3600);
const SUBJECTS: &str = "dog cat kettle lamp chair table guitar piano bicycle ship train sofa jacket shoe hat clock camera bottle \
                      umbrella backpack pizza banana castle bridge";
const ADJECTIVES: &str = "small large old new wooden classic modern soft heavy handmade cheap";

const COLORS: &str = "black white gray red green blue yellow brown";
const QUERIES_PER_RUN: u64 = 30;
/// The number of measured runs of each query. The server's CPU clock has a resolution of 10 ms, so one run is too short.
const ROUNDS: usize = 8;

/// Builds a query from the words of a title.
type QueryBuilder = fn(&[&str]) -> String;

const QUERY_KINDS: [(&str, QueryBuilder); 6] = [
    ("a subject", |title| title[2].into()),
    ("an adjective and a subject", |title| title[1..3].join(" ")),
    ("a name and a subject", |title| format!("{} {}", title[0], title[2])),
    ("a misspelled name and a subject", |title| {
        format!("{} {}", &title[0][1..], title[2])
    }),
    ("a whole title", |title| title.join(" ")),
    ("a sentence", |title| {
        format!("a {} in the garden behind a house", title[2])
    }),
];

/// Adds a feature to a query.
type Feature = fn(&mut Query);

/// Each feature is measured together with all features before it.
const FEATURES: [(&str, Feature); 6] = [
    ("plain", |query| query.text_weight = Some(0.0)),
    ("hybrid", |query| query.text_weight = None),
    ("+ boost", add_boost),
    ("+ three facets", add_facets),
    ("+ group_by", |query| {
        query.group_by = Some(GroupBy {
            attribute: "product".into(),
            max_hits: 1,
        });
    }),
    ("+ order_by", |query| {
        query.order_by = Some(OrderBy {
            attribute: "price".into(),
            descending: false,
        });
    }),
];

fn add_boost(query: &mut Query) {
    query.boosts.push(Boost {
        value: Some(ValueBoost {
            attribute: "sales".into(),
            min: 0.0,
            max: 10_000.0,
            logarithmic: true,
        }),
        ..Boost::default()
    });
}

fn add_facets(query: &mut Query) {
    for (attribute, boundaries) in [
        ("brand", vec![]),
        ("colors", vec![]),
        ("price", vec![25.0, 50.0, 100.0]),
    ] {
        query.facets.push(Facet {
            attribute: attribute.into(),
            boundaries,
            ..Facet::default()
        });
    }
}

fn pick<'a>(words: &'a str, rng: &mut StdRng) -> (usize, &'a str) {
    let all: Vec<_> = words.split(' ').enumerate().collect();
    all[rng.random_range(0..all.len())]
}

/// Returns one of 100,000 made-up words, whose frequencies follow Zipf's law.
fn random_name(rng: &mut StdRng) -> String {
    let digits = format!("{:05}", 100_000f64.powf(rng.random()) as u32);
    digits
        .bytes()
        .map(|digit| ["ka", "lo", "mi", "zu", "re", "vin", "tor", "bex", "qua", "sy"][usize::from(digit - b'0')])
        .collect()
}

/// Returns the index of an image's subject, and its title, such as "Kalomizure wooden lamp, kakarelomi 48213".
fn title(seed: u64, n: u64) -> (usize, String) {
    let rng = &mut generator(seed, n);
    let (index, subject) = pick(SUBJECTS, rng);
    let (_, kind) = pick(ADJECTIVES, rng);
    (
        index,
        format!(
            "{} {kind} {subject}, {} {}",
            random_name(rng),
            random_name(rng),
            rng.random_range(10_000..100_000)
        ),
    )
}

fn product_attributes(product: u64, title: String, rng: &mut StdRng) -> [(String, AttributeValue); 6] {
    [
        ("product".into(), string(format!("P{product}"))),
        ("title".into(), string(title)),
        ("brand".into(), string(random_name(rng))),
        ("colors".into(), strings([pick(COLORS, rng).1, pick(COLORS, rng).1])),
        ("price".into(), float(500f64.powf(rng.random()))),
        ("sales".into(), integer(10_000f64.powf(rng.random()) as i64)),
    ]
}

/// Stores `count` images, two of each product, and waits until they are indexed and the servers are idle.
async fn fill(cluster: &Cluster, omma: &Omma, seed: u64, count: u64) -> Result<()> {
    let inputs = SUBJECTS.split(' ').map(|subject| EmbedInput {
        text: subject.into(),
        ..Default::default()
    });
    let mut subjects = Vec::new();
    for result in omma.embed("c", inputs.collect(), "").await?.1 {
        subjects.push(result?.embedding.context("no embedding")?.values);
    }

    let noise: Vec<_> = (0..1000)
        .map(|n| unit_vector(&mut generator(!seed, n), subjects[0].len()))
        .collect();
    let image = |n: u64| {
        let product = n / 2;
        let (subject, title) = title(seed, product);
        let rng = &mut generator(seed ^ 1, n);
        let [a, b, c] = [(); 3].map(|()| &noise[rng.random_range(0..noise.len())]);
        let weight = rng.random_range(0.1..0.6);
        let values =
            (0..a.len()).map(|index| weight * subjects[subject][index] + a[index] + 0.6 * b[index] + 0.4 * c[index]);
        let mut image = image_from_embedding(format!("shop/{}/IMG_{n:07}.jpg", n % 500), values.collect());
        image.attributes.extend(product_attributes(product, title, rng));
        image
    };

    let client = cluster.client()?;
    let upserts = stream::iter(0..count / 250)
        .map(|index| client.store("c", (index * 250..index * 250 + 250).map(image).collect(), TIMEOUT));
    upserts.buffer_unordered(2).try_for_each(async |_| Ok(())).await?;
    wait_until_idle(cluster).await
}

/// Waits until all images are indexed and the servers are idle.
pub(crate) async fn wait_until_idle(cluster: &Cluster) -> Result<()> {
    let is_indexed = async |cluster: &Cluster, _| {
        let cpu_before = metric(cluster, "omma_process_cpu_seconds_total").await?;
        tokio::time::sleep(Duration::from_secs(5)).await;
        let cpu_seconds = metric(cluster, "omma_process_cpu_seconds_total").await? - cpu_before;
        ensure!(cpu_seconds < 0.5, "background work would count as search time");
        ensure!(metric(cluster, "omma_index_unindexed_images").await? == 0.0);
        Ok(())
    };
    cluster.wait_until("all images are indexed", TIMEOUT, is_indexed).await
}

fn queries(seed: u64, build_text: QueryBuilder) -> Vec<Query> {
    let build_query = |product| {
        let (_, title) = title(seed, product);
        let words: Vec<_> = title.split(' ').collect();
        query::text(build_text(&words), 10)
    };
    (0..QUERIES_PER_RUN).map(build_query).collect()
}

/// The means over one run of queries.
#[derive(Default)]
struct Measurement {
    cpu_millis: f64,
    total: f64,
    capped_percent: f64,
}

async fn measure(cluster: &Cluster, omma: &Omma, queries: &[Query]) -> Result<Measurement> {
    let count = queries.len() as f64;
    let mut measurement = Measurement::default();
    let before = metric(cluster, "omma_process_cpu_seconds_total").await?;
    for query in queries {
        let response = omma.search("c", query.clone(), &SearchOptions::default()).await?;
        let expected_hits = response.total.map_or(query.k, |total| total.count.min(query.k));
        ensure!(response.hits.len() == expected_hits as usize);

        let total = response.total.unwrap_or_default();
        measurement.total += f64::from(total.count) / count;
        measurement.capped_percent += 100.0 * f64::from(total.capped) / count;
    }

    let after = metric(cluster, "omma_process_cpu_seconds_total").await?;
    measurement.cpu_millis = 1000.0 * (after - before) / count;
    Ok(measurement)
}

/// Measures `queries` with each of [`FEATURES`], and returns the means over [`ROUNDS`] runs in that order.
///
/// Each round runs all features, so that a change in the machine's speed affects them equally.
async fn measure_features(cluster: &Cluster, omma: &Omma, mut queries: Vec<Query>) -> Result<Vec<Measurement>> {
    let mut variants = Vec::new();
    let mut measurements = Vec::new();
    for (_, add_feature) in FEATURES {
        queries.iter_mut().for_each(add_feature);
        // The first run builds the doc values and warms the caches, so its CPU time does not count.
        let warm_up = measure(cluster, omma, &queries).await?;
        measurements.push(Measurement {
            cpu_millis: 0.0,
            ..warm_up
        });
        variants.push(queries.clone());
    }

    for _ in 0..ROUNDS {
        for (queries, measurement) in variants.iter().zip(&mut measurements) {
            measurement.cpu_millis += measure(cluster, omma, queries).await?.cpu_millis / ROUNDS as f64;
        }
    }
    Ok(measurements)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of keywords, boosts and facets in a million images"]
async fn compare_result_pages_with_plain_queries() -> Result<()> {
    let count = std::env::var("OMMA_IMAGES").map_or(Ok(1_000_000), |count| count.parse())?;
    let seed = seed("search_cost");
    let cluster = &Cluster::start(ClusterOptions::single("search_cost")).await?;
    let omma = &Omma::connect(cluster.address()?).await?;
    omma.load_model(MODEL, &[], |_| {}).await?;
    let fields = vec![Field {
        model: MODEL.into(),
        ..Field::default()
    }];
    omma.create_collection_with(
        "c",
        CollectionOptions {
            fields,
            ..Default::default()
        },
    )
    .await?;
    fill(cluster, omma, seed, count).await?;

    note!("| {count} images, searched by | Features | CPU ms | Mean total | Capped |");
    let mut means = [0.0; FEATURES.len()];
    for (kind, build_text) in QUERY_KINDS {
        let measurements = measure_features(cluster, omma, queries(seed, build_text)).await?;
        for (((name, _), measurement), mean) in FEATURES.into_iter().zip(measurements).zip(&mut means) {
            let Measurement {
                cpu_millis,
                total,
                capped_percent,
            } = measurement;
            note!("| {kind} | {name} | {cpu_millis:.1} | {total:.0} | {capped_percent:.0} % |");
            *mean += cpu_millis / QUERY_KINDS.len() as f64;
        }
    }
    for ((name, _), mean) in FEATURES.into_iter().zip(means) {
        note!("| all kinds | {name} | {mean:.1} | | |");
    }

    let [plain, hybrid, _, with_facets, ..] = means;
    for (kind, cost, target) in [("hybrid", hybrid, 1.5), ("with facets", with_facets, 3.0)] {
        let name = format!("search_cost: CPU time among {count}, {kind} / plain");
        report_cost(&name, cost / plain, target);
    }
    Ok(())
}
