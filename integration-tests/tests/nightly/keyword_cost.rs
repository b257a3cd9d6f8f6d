//! Compares the CPU cost of hybrid search and pure semantic search, on a million images with titles.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use omma_client::attributes::string;
use omma_client::{CollectionOptions, Omma, SearchOptions, image_from_embedding, query};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::{EmbedInput, Field, Query};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::update_cost::metric;

const MODEL: &str = "efficientnet-lite0-512";
const TIMEOUT: Duration = Duration::from_secs(3600);
const SUBJECTS: &str = "dog cat kettle lamp chair table guitar piano bicycle ship train sofa jacket shoe hat clock camera bottle \
                      umbrella backpack pizza banana castle bridge";
const ADJECTIVES: &str = "small large old new wooden classic modern soft heavy handmade cheap";

/// Builds a query from the words of a title.
type QueryBuilder = fn(&[&str]) -> String;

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
        let (subject, title) = title(seed, n);
        let rng = &mut generator(seed ^ 1, n);
        let [a, b, c] = [(); 3].map(|()| &noise[rng.random_range(0..noise.len())]);
        let weight = rng.random_range(0.1..0.6);
        let values =
            (0..a.len()).map(|index| weight * subjects[subject][index] + a[index] + 0.6 * b[index] + 0.4 * c[index]);
        let mut image = image_from_embedding(format!("shop/{}/IMG_{n:07}.jpg", n % 500), values.collect());
        image.attributes.insert("title".into(), string(title));
        image
    };

    let client = cluster.client()?;
    let upserts = stream::iter(0..count / 250)
        .map(|index| client.store("c", (index * 250..index * 250 + 250).map(image).collect(), TIMEOUT));
    upserts.buffer_unordered(2).try_for_each(async |_| Ok(())).await?;
    let is_indexed = async |cluster: &Cluster, _| {
        tokio::time::sleep(Duration::from_secs(2)).await;
        ensure!(metric(cluster, "omma_index_unindexed_images").await? == 0.0);
        Ok(())
    };
    cluster.wait_until("all images are indexed", TIMEOUT, is_indexed).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of keyword search in a million images"]
async fn hybrid_search_costs_at_most_50_percent_more() -> Result<()> {
    let count = std::env::var("OMMA_IMAGES").map_or(Ok(1_000_000), |count| count.parse())?;
    let seed = seed("keyword_cost");
    let cluster = &Cluster::start(ClusterOptions::single("keyword_cost")).await?;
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

    let kinds: [(&str, QueryBuilder); 6] = [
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
    note!("| {count} images, searched by | CPU ms without titles | with them |");
    let mut sums = [0.0; 2];
    for (kind, build_query) in kinds {
        let mut cpu_millis = [0.0; 2];
        for (round, (index, weight)) in (0..4).zip([(0, 0.0), (1, 1.0), (1, 1.0), (0, 0.0)]) {
            let before = metric(cluster, "omma_process_cpu_seconds_total").await?;
            for n in 0..50 {
                let (_, title) = title(seed, round * 50 + n);
                let words: Vec<_> = title.split(' ').collect();
                let text = build_query(&words);
                let query = Query {
                    text_weight: Some(weight),
                    ..query::text(text, 10)
                };
                ensure!(omma.search("c", query, &SearchOptions::default()).await?.hits.len() == 10);
            }
            cpu_millis[index] += 10.0 * (metric(cluster, "omma_process_cpu_seconds_total").await? - before);
        }
        note!("| {kind} | {:.1} | {:.1} |", cpu_millis[0], cpu_millis[1]);
        sums = [sums[0] + cpu_millis[0], sums[1] + cpu_millis[1]];
    }
    ensure!(sums[1] <= 1.5 * sums[0], "{sums:?}");
    Ok(())
}
