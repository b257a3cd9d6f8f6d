//! Compares searches within a namespace with unrestricted searches, for 100,000 namespaces in a million images.

mod small_reads;

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::client::{Client, by_vector, ids, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::attributes::string;
use omma_proto::v1::{Query, SearchRequest, SearchResponse};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::ratio::report_cost;
use crate::update_cost::metric;

const TIMEOUT: Duration = Duration::from_secs(3600);
const CPU_METRIC: &str = "omma_process_cpu_seconds_total";
const DIMENSION: usize = 64;
const CATEGORY_COUNT: usize = 1000;
const IMAGES_PER_NAMESPACE: usize = 10;
const K: usize = 10;
/// Each row of the table alternates this often between restricted and unrestricted searches, so that a change in the
/// machine's load affects both alike.
const ROUNDS: usize = 5;
const QUERIES_PER_ROUND: usize = 200;
/// The number of queries per round that are compared with brute force.
const CHECKED_QUERIES: usize = 20;
/// The rows of the table, by the number of images in a namespace.
const SIZE_CLASSES: [Range<usize>; 5] = [1..10, 10..100, 100..1000, 1000..10_000, 10_000..usize::MAX];

struct Catalog {
    /// The center of each product category.
    centers: Vec<Vec<f32>>,
    images: Vec<Product>,
    /// For each namespace, the positions of its images in `images`.
    members: Vec<Vec<usize>>,
}

struct Product {
    namespace: usize,
    title: String,
    embedding: Vec<f32>,
}

impl Catalog {
    /// Gives each namespace one image, and distributes the others by Zipf's law.
    fn new(image_count: usize, rng: &mut StdRng) -> Self {
        let namespace_count = image_count / IMAGES_PER_NAMESPACE;
        let mut catalog = Self {
            centers: (0..CATEGORY_COUNT).map(|_| unit_vector(rng, DIMENSION)).collect(),
            images: Vec::new(),
            members: vec![Vec::new(); namespace_count],
        };
        for position in 0..image_count {
            let namespace = if position.is_multiple_of(IMAGES_PER_NAMESPACE) {
                position / IMAGES_PER_NAMESPACE
            } else {
                (namespace_count as f64).powf(rng.random()) as usize - 1
            };
            let product = catalog.random_product(namespace, rng);
            catalog.images.push(product);
            catalog.members[namespace].push(position);
        }
        catalog
    }

    /// Returns an image or a query. Half of a namespace's products come from ten categories, and the rest from any.
    fn random_product(&self, namespace: usize, rng: &mut StdRng) -> Product {
        let choices = if rng.random() { 10 } else { CATEGORY_COUNT };
        let category = (10 * namespace + rng.random_range(0..choices)) % CATEGORY_COUNT;
        let mut embedding = unit_vector(rng, DIMENSION);
        for (value, center) in embedding.iter_mut().zip(&self.centers[category]) {
            *value += center;
        }
        assert!(omma_common::vector::normalize(&mut embedding, DIMENSION).is_ok());

        let color = ["red", "green", "blue", "black"][rng.random_range(0..4)];
        Product {
            namespace,
            title: format!("{color} {category}"),
            embedding,
        }
    }

    fn id(&self, position: usize) -> String {
        format!("seller{}/{position}", self.images[position].namespace)
    }

    /// Returns the fraction of the query's true nearest neighbors in its namespace that are in `response`.
    fn recall(&self, query: &Product, response: &SearchResponse) -> f64 {
        let mut ranking = Vec::new();
        for &position in &self.members[query.namespace] {
            let pairs = query.embedding.iter().zip(&self.images[position].embedding);
            ranking.push((pairs.map(|(a, b)| a * b).sum::<f32>(), position));
        }
        ranking.sort_unstable_by(|a, b| b.0.total_cmp(&a.0));
        ranking.truncate(K);

        let hits = ids(response);
        let found = ranking
            .iter()
            .filter(|(_, position)| hits.contains(&self.id(*position).as_str()));
        found.count() as f64 / ranking.len() as f64
    }
}

struct Benchmark {
    catalog: Catalog,
    cluster: Cluster,
    operator: Client,
    /// The API key of each namespace.
    keys: Vec<String>,
    _key_file: tempfile::NamedTempFile,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum SearchKind {
    Vector,
    Hybrid,
}

/// The means over the queries of one row.
#[derive(Debug, Default)]
struct Measurement {
    /// Only measured for vector searches.
    recall: Option<f64>,
    restricted_millis: f64,
    unrestricted_millis: f64,
}

impl Benchmark {
    async fn start(catalog: Catalog) -> Result<Self> {
        let collections = ["*".to_owned()];
        let operator = new_key("operator", &[Role::Read, Role::Write, Role::Admin], &collections, None)?;
        let mut lines = vec![operator.line];
        let mut keys = Vec::new();
        for namespace in 0..catalog.members.len() {
            let name = format!("seller{namespace}");
            let key = new_key(&name, &[Role::Read], &collections, None)?.with_namespace(&name)?;
            lines.push(key.line);
            keys.push(key.key);
        }
        let key_file = tempfile::NamedTempFile::new()?;
        std::fs::write(&key_file, lines.join("\n"))?;

        let options = ClusterOptions {
            api_key: Some(operator.key),
            coordinator_flags: vec![format!("--api-keys={}", key_file.path().display())],
            ..ClusterOptions::single("namespace_cost")
        };
        let cluster = Cluster::start(options).await?;
        Ok(Self {
            catalog,
            operator: cluster.client()?,
            cluster,
            keys,
            _key_file: key_file,
        })
    }

    /// Stores the catalog, and waits until it is indexed and the servers are idle.
    async fn fill(&self) -> Result<()> {
        self.operator.create("c", Some(DIMENSION as u32)).await?;
        let images = self.catalog.images.iter().enumerate().map(|(position, product)| {
            let mut image = vector_image(&self.catalog.id(position), product.embedding.clone());
            image.attributes.insert("title".into(), string(&product.title));
            image
        });
        let upserts = stream::iter(images)
            .chunks(250)
            .map(|batch| self.operator.store("c", batch, TIMEOUT));
        upserts.buffer_unordered(2).try_for_each(async |_| Ok(())).await?;
        crate::search_cost::wait_until_idle(&self.cluster).await
    }

    /// Runs each query with the client at the same position. Returns the responses, and the servers' mean CPU time in
    /// milliseconds.
    async fn run(
        &self,
        kind: SearchKind,
        queries: &[Product],
        clients: &[Client],
    ) -> Result<(Vec<SearchResponse>, f64)> {
        let mut responses = Vec::new();
        let cpu_before = metric(&self.cluster, CPU_METRIC).await?;
        for (product, client) in queries.iter().zip(clients) {
            let mut query = Query {
                target: Some(by_vector(&product.embedding)),
                k: K as u32,
                ..Default::default()
            };
            if kind == SearchKind::Hybrid {
                query.keywords.clone_from(&product.title);
            }
            let request = SearchRequest {
                collection: "c".into(),
                query: Some(query),
                ..Default::default()
            };
            responses.push(client.searches().search(request).await?.into_inner());
        }
        let cpu_seconds = metric(&self.cluster, CPU_METRIC).await? - cpu_before;
        Ok((responses, 1000.0 * cpu_seconds / queries.len() as f64))
    }

    /// Measures searches by random members of `namespaces`.
    async fn measure(&self, kind: SearchKind, namespaces: &[usize], rng: &mut StdRng) -> Result<Measurement> {
        let mut measurement = Measurement::default();
        let operators = vec![self.operator.clone(); QUERIES_PER_ROUND];
        for _ in 0..ROUNDS {
            let mut queries = Vec::new();
            let mut sellers = Vec::new();
            for _ in 0..QUERIES_PER_ROUND {
                let namespace = namespaces[rng.random_range(0..namespaces.len())];
                queries.push(self.catalog.random_product(namespace, rng));
                sellers.push(Client::with_key(self.operator.channel(), &self.keys[namespace])?);
            }

            let (responses, millis) = self.run(kind, &queries, &sellers).await?;
            measurement.restricted_millis += millis / ROUNDS as f64;
            let (_, millis) = self.run(kind, &queries, &operators).await?;
            measurement.unrestricted_millis += millis / ROUNDS as f64;

            for (position, (query, response)) in queries.iter().zip(&responses).enumerate() {
                let prefix = format!("seller{}/", query.namespace);
                ensure!(ids(response).iter().all(|id| id.starts_with(&prefix)), "{response:?}");
                if kind == SearchKind::Vector && position < CHECKED_QUERIES {
                    let recall = self.catalog.recall(query, response);
                    *measurement.recall.get_or_insert_default() += recall / (ROUNDS * CHECKED_QUERIES) as f64;
                }
            }
        }
        Ok(measurement)
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "nightly: benchmark of 100,000 namespaces in a million images"]
async fn compare_searches_in_namespaces_with_unrestricted_ones() -> Result<()> {
    let image_count = std::env::var("OMMA_IMAGES").map_or(Ok(1_000_000), |count| count.parse())?;
    let rng = &mut generator(seed("namespace_cost"), 0);
    let benchmark = Benchmark::start(Catalog::new(image_count, rng)).await?;
    benchmark.fill().await?;
    let Catalog { images, members, .. } = &benchmark.catalog;
    note!(
        "{} namespaces, the largest with {} images",
        members.len(),
        members[0].len()
    );

    // Larger sellers have more traffic, so the overall result weights each namespace by its size.
    let weighted_by_size: Vec<usize> = images.iter().map(|image| image.namespace).collect();
    let mut overall = Vec::new();
    for kind in [SearchKind::Vector, SearchKind::Hybrid] {
        for sizes in SIZE_CLASSES {
            let namespaces: Vec<usize> = (0..members.len())
                .filter(|n| sizes.contains(&members[*n].len()))
                .collect();
            if !namespaces.is_empty() {
                let measurement = benchmark.measure(kind, &namespaces, rng).await?;
                note!(
                    "{kind:?}, {} namespaces from {} images: {measurement:.3?}",
                    namespaces.len(),
                    sizes.start
                );
            }
        }
        let measurement = benchmark.measure(kind, &weighted_by_size, rng).await?;
        note!("{kind:?}, all namespaces: {measurement:.3?}");
        let name = format!("namespaces: CPU time of {kind:?} searches among {image_count}, restricted / unrestricted");
        let ratio = measurement.restricted_millis / measurement.unrestricted_millis;
        report_cost(&name, ratio, 1.0);
        overall.push(measurement);
    }

    for measurement in overall {
        ensure!(
            measurement.recall.is_none_or(|recall| recall >= 0.99),
            "{measurement:?}"
        );
    }
    Ok(())
}
