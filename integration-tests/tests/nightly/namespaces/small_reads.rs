//! Compares the reads of one namespace among 2,000,000 images with the same reads among 20,000.

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use omma_common::filter::parse;
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::client::{Client, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::attributes::{float, integer, string, strings};
use omma_proto::v1::{CountImagesRequest, ImageOrder, ListImagesRequest, NewImage};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{CPU_METRIC, TIMEOUT};
use crate::ratio::report_cost;
use crate::update_cost::metric;

const DIMENSION: usize = 8;
const BASELINE_IMAGES: usize = 20_000;
/// The namespaces that are measured, with their numbers of images. Each number divides the size of both collections.
const NAMESPACES: [(&str, usize); 2] = [("few", 20), ("many", 500)];
const PAGE_SIZE: usize = 20;
/// The measurement alternates this often between the collections, so that a change in the machine's load affects both.
const ROUNDS: usize = 5;
/// The server's CPU clock has a resolution of 10 ms.
const REQUESTS_PER_ROUND: usize = 400;
const MAX_RATIO: f64 = 1.5;
/// A filter that every image satisfies, so that only the namespace is selective.
const BROAD_FILTER: &str = "price >= 0 and sku begins with 'sku' and not stock > 1000";

#[derive(Clone)]
enum Read {
    List(ListImagesRequest),
    Count(CountImagesRequest),
}

impl Read {
    /// Sends the request, and checks that it covers a namespace of `image_count` images.
    async fn send(&self, client: &Client, collection: &str, image_count: usize) -> Result<()> {
        match self.clone() {
            Self::List(mut request) => {
                request.collection = collection.into();
                let page = client.images().list_images(request).await?.into_inner();
                ensure!(page.images.len() == PAGE_SIZE, "{page:?}");
            }
            Self::Count(mut request) => {
                request.collection = collection.into();
                let counts = client.images().count_images(request).await?.into_inner();
                ensure!(counts.image_count == image_count as u64, "{counts:?}");
                ensure!(counts.attributes.iter().all(|facet| !facet.values.is_empty()));
            }
        }
        Ok(())
    }
}

fn reads() -> Result<Vec<(&'static str, Read)>> {
    let list = |order| {
        Read::List(ListImagesRequest {
            order,
            page_size: PAGE_SIZE as i32,
            ..Default::default()
        })
    };
    let count = |filter, attributes: &[&str]| {
        Read::Count(CountImagesRequest {
            filter,
            attributes: attributes.iter().map(|name| (*name).to_owned()).collect(),
            ..Default::default()
        })
    };
    let by_sku = ImageOrder {
        attribute: "sku".into(),
        ..Default::default()
    };
    let newest_first = ImageOrder {
        by_create_time: true,
        descending: true,
        ..Default::default()
    };
    Ok(vec![
        ("list by ID", list(None)),
        ("list by a string", list(Some(by_sku))),
        ("list of the newest", list(Some(newest_first))),
        ("count", count(None, &[])),
        ("filtered count", count(Some(parse(BROAD_FILTER)?), &[])),
        ("facets", count(None, &["sku", "tags", "stock"])),
    ])
}

/// Returns one of `image_count` images. Those of each namespace are spread evenly over the collection.
fn image(position: usize, image_count: usize, rng: &mut StdRng) -> NewImage {
    let measured = (0..)
        .zip(NAMESPACES)
        .find(|(offset, (_, size))| position % (image_count / size) == *offset);
    let id = match measured {
        Some((_, (namespace, _))) => format!("{namespace}/{position}"),
        None => format!("seller{}/{position}", position % (image_count / 20)),
    };

    let mut image = vector_image(&id, unit_vector(rng, DIMENSION));
    let attributes = [
        ("sku", string(format!("sku{:012x}", rng.random::<u64>() >> 16))),
        (
            "tags",
            strings((0..3).map(|_| format!("tag{}", rng.random_range(0..200)))),
        ),
        ("price", float(rng.random_range(0.0..100.0))),
        ("stock", integer(rng.random_range(0..50))),
    ];
    image
        .attributes
        .extend(attributes.map(|(name, value)| (name.to_owned(), value)));
    image
}

async fn fill(operator: &Client, collection: &str, image_count: usize, rng: &mut StdRng) -> Result<()> {
    operator.create(collection, Some(DIMENSION as u32)).await?;
    let upserts = stream::iter(0..image_count)
        .map(|position| image(position, image_count, rng))
        .chunks(250)
        .map(|batch| operator.store(collection, batch, TIMEOUT));
    upserts.buffer_unordered(2).try_for_each(async |_| Ok(())).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of one namespace among two million images"]
async fn compare_reads_of_a_namespace_in_a_large_and_a_small_collection() -> Result<()> {
    let image_count = std::env::var("OMMA_IMAGES").map_or(Ok(2_000_000), |count| count.parse())?;
    let collections = [("small", BASELINE_IMAGES), ("large", image_count)];

    let patterns = ["*".to_owned()];
    let operator = new_key("operator", &[Role::Read, Role::Write, Role::Admin], &patterns, None)?;
    let mut lines = vec![operator.line];
    let mut keys = Vec::new();
    for (namespace, _) in NAMESPACES {
        let key = new_key(namespace, &[Role::Read], &patterns, None)?.with_namespace(namespace)?;
        lines.push(key.line);
        keys.push(key.key);
    }
    let key_file = tempfile::NamedTempFile::new()?;
    std::fs::write(&key_file, lines.join("\n"))?;
    let options = ClusterOptions {
        api_key: Some(operator.key),
        coordinator_flags: vec![format!("--api-keys={}", key_file.path().display())],
        ..ClusterOptions::single("small_reads")
    };
    let cluster = Cluster::start(options).await?;
    let operator = cluster.client()?;

    let rng = &mut generator(seed("small_reads"), 0);
    for (collection, size) in collections {
        fill(&operator, collection, size, rng).await?;
    }
    crate::search_cost::wait_until_idle(&cluster).await?;

    for ((_, size), key) in NAMESPACES.into_iter().zip(&keys) {
        let seller = Client::with_key(operator.channel(), key)?;
        for (name, read) in reads()? {
            // The first request loads the attribute's values into memory.
            for (collection, _) in collections {
                read.send(&seller, collection, size).await?;
            }

            let mut millis = [0.0; 2];
            for _ in 0..ROUNDS {
                for (mean, (collection, _)) in millis.iter_mut().zip(collections) {
                    let cpu_before = metric(&cluster, CPU_METRIC).await?;
                    for _ in 0..REQUESTS_PER_ROUND {
                        read.send(&seller, collection, size).await?;
                    }
                    let cpu_seconds = metric(&cluster, CPU_METRIC).await? - cpu_before;
                    *mean += 1000.0 * cpu_seconds / (ROUNDS * REQUESTS_PER_ROUND) as f64;
                }
            }
            note!("{name} of {size} images: {millis:.3?} ms");
            let name = format!("namespaces: CPU time of {name}, {size} images among {image_count} / {BASELINE_IMAGES}");
            report_cost(&name, millis[1] / millis[0], MAX_RATIO);
        }
    }
    Ok(())
}
