//! Checks the state of a cluster at the end of a chaos test.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use futures::{StreamExt, TryStreamExt};
use omma_proto::v1::{BatchGetImagesRequest, Consistency, GetClusterStatusResponse, Query, SearchRequest};

use super::load::{Records, hits, search};
use super::values;
use crate::client::{Client, by_vector, retrying, vector_image};
use crate::cluster::Cluster;
use crate::history::model::{Input, Output, unmarked};
use crate::history::{Operation, Outcome};
use crate::vectors::{generator, unit_vector};

/// The timeout of each request, including retries.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Indexing has a low priority, and shares its thread with calibration, which can take a minute on a busy machine.
const INDEXING_TIMEOUT: Duration = Duration::from_secs(180);
/// The number of IDs per request.
const BATCH_SIZE: usize = 500;
/// Number of existing and of deleted images to search for at level ANY.
const SAMPLE_SIZE: usize = 100;
const K: u32 = 10;
/// Random number streams for the base vectors and the queries of the recall measurement.
const BASE_STREAM: u64 = 0xBA5E_0000_0000_0000;
const QUERY_STREAM: u64 = 0x00E5_0000_0000_0000;

/// Appends a final linearizable read of every image to the history, and returns the values of the images that exist.
/// Fails if an image's attributes and embedding come from different writes.
pub async fn read_all(client: &Client, collection: &str, records: &Records) -> Result<BTreeMap<String, u64>> {
    let mut present = BTreeMap::new();
    for ids in records.history.images().chunks(BATCH_SIZE) {
        let request = BatchGetImagesRequest {
            collection: collection.to_owned(),
            ids: ids.to_vec(),
            include_embeddings: true,
            ..Default::default()
        };
        let start = records.history.now();
        let response = retrying("BatchGetImages", TIMEOUT, || {
            let mut client = client.images();
            let request = request.clone();
            async move { client.batch_get_images(request).await }
        });
        let images = response.await?.into_inner().images;
        let end = records.history.now();
        for image in &images {
            let value = values::from_image(records.seed, image).map_err(|error| anyhow!(error))?;
            present.insert(image.id.clone(), value);
        }
        for id in ids {
            let output = Output::Read(present.get(id).copied());
            let outcome = Outcome::Done { end, output };
            records.history.add(
                id,
                Operation {
                    client: usize::MAX,
                    input: Input::Get,
                    start,
                    outcome,
                },
            );
        }
    }
    Ok(present)
}

/// Checks that searches at consistency level ANY find the existing images and none of the deleted ones. The replicas
/// must have converged.
pub async fn check_searches_on_any_replica(
    client: &Client,
    collection: &str,
    records: &Records,
    present: &BTreeMap<String, u64>,
) -> Result<()> {
    let deleted: Vec<_> = records
        .last_upserts()
        .into_iter()
        .filter(|(id, _)| !present.contains_key(id))
        .collect();
    let stride = |n: usize| n.div_ceil(SAMPLE_SIZE).max(1);
    let existing = present
        .iter()
        .map(|(id, value)| (id.clone(), *value))
        .step_by(stride(present.len()));
    let sample = existing.chain(deleted.iter().cloned().step_by(stride(deleted.len())));
    for (id, value) in sample {
        let request = search(records, value, Consistency::Any, Vec::new());
        let response = retrying("Search", TIMEOUT, || {
            let mut client = client.searches();
            let request = request.clone();
            async move { client.search(request).await }
        });
        let results = hits(records, value, response.await?.get_ref());
        let expected = present.get(&id).copied().map(unmarked);
        let hit = results.iter().find(|(hit, _)| *hit == id).map(|(_, value)| *value);
        ensure!(
            hit == expected,
            "{collection}: a search at level ANY returned {hit:?} for {id}, expected {expected:?}"
        );
        let title_matches = search_by_title(client, collection, value).await?;
        ensure!(
            title_matches.contains(&id) == expected.is_some(),
            "{collection}: a search for the title of {id} returned {title_matches:?}, but its state is {expected:?}"
        );
    }
    Ok(())
}

/// Runs a keyword search at level ANY, and returns the IDs of the images that fully match the title of `value`.
async fn search_by_title(client: &Client, collection: &str, value: u64) -> Result<Vec<String>> {
    /// A title with all words of the query scores about 0.8, and one with half of them about 0.2.
    const MIN_FULL_MATCH_SCORE: f32 = 0.7;

    let query = Some(omma_client::query::text(values::title(value), K));
    let request = SearchRequest {
        collection: collection.to_owned(),
        query,
        consistency: Consistency::Any.into(),
        ..Default::default()
    };
    let response = retrying("Search", TIMEOUT, || {
        let mut client = client.searches();
        let request = request.clone();
        async move {
            match client.search(request).await {
                // No keyword matches, and there is no text encoder to fall back to semantic search.
                Err(rejection) if rejection.message().contains("has no model") => Ok(Default::default()),
                response => response.map(tonic::Response::into_inner),
            }
        }
    });
    Ok(response
        .await?
        .hits
        .into_iter()
        .filter(|hit| hit.score >= MIN_FULL_MATCH_SCORE)
        .map(|hit| hit.id)
        .collect())
}

/// A data set for measuring recall. Its images do not change during the chaos test.
#[derive(Debug)]
pub struct Recall {
    client: Client,
    collection: String,
    seed: u64,
    base: Vec<Vec<f32>>,
}

impl Recall {
    /// Number of images.
    pub const IMAGES: usize = 1500;
    /// A quantized index misses about 5 in 1,000 neighbors, and different ones on each replica. With fewer queries,
    /// this noise could look like a drop in recall.
    const QUERIES: u64 = 400;

    /// Stores the images.
    pub async fn prepare(client: &Client, collection: &str, seed: u64) -> Result<Self> {
        let vector = |i: usize| unit_vector(&mut generator(seed, BASE_STREAM + i as u64), values::DIMENSION);
        let base: Vec<Vec<f32>> = (0..Self::IMAGES).map(vector).collect();
        let images: Vec<_> = base
            .iter()
            .enumerate()
            .map(|(i, v)| vector_image(&base_id(i), v.clone()))
            .collect();

        for batch in images.chunks(250) {
            client.store(collection, batch.to_vec(), TIMEOUT).await?;
        }
        Ok(Self {
            client: client.clone(),
            collection: collection.to_owned(),
            seed,
            base,
        })
    }

    /// Measures recall@10 against an exact search. `others` lists the remaining images of the collection. Waits until
    /// all vectors are indexed first, because unindexed vectors are scanned exactly and would inflate the result.
    pub async fn measure(&self, cluster: &Cluster, others: &BTreeMap<String, u64>) -> Result<f64> {
        cluster
            .wait_until("indexed", INDEXING_TIMEOUT, async |_: &Cluster, status| {
                all_indexed(&status)
            })
            .await?;
        let mut vectors: Vec<(String, Vec<f32>)> = self
            .base
            .iter()
            .enumerate()
            .map(|(i, vector)| (base_id(i), vector.clone()))
            .collect();
        vectors.extend(
            others
                .iter()
                .map(|(id, value)| (id.clone(), values::vector(self.seed, *value))),
        );

        let vectors = &vectors;
        let match_counts = futures::stream::iter(0..Self::QUERIES)
            .map(|query| async move {
                let query = unit_vector(&mut generator(self.seed, QUERY_STREAM + query), values::DIMENSION);
                let exact = nearest(vectors, &query);
                let hits = self.search(query).await?;
                anyhow::Ok(hits.iter().filter(|hit| exact.contains(&hit.as_str())).count())
            })
            .buffer_unordered(4)
            .try_collect::<Vec<usize>>()
            .await?;
        Ok(match_counts.iter().sum::<usize>() as f64 / (Self::QUERIES as f64 * f64::from(K)))
    }

    async fn search(&self, query: Vec<f32>) -> Result<Vec<String>> {
        let request = SearchRequest {
            collection: self.collection.clone(),
            query: Some(Query {
                target: Some(by_vector(&query)),
                k: K,
                ..Default::default()
            }),
            ..Default::default()
        };
        let response = retrying("Search", TIMEOUT, || {
            let mut client = self.client.searches();
            let request = request.clone();
            async move { client.search(request).await }
        });
        let hits = response.await.context("measuring recall")?.into_inner().hits;
        Ok(hits.into_iter().map(|hit| hit.id).collect())
    }
}

fn all_indexed(status: &GetClusterStatusResponse) -> Result<()> {
    let unindexed: u64 = status
        .groups
        .iter()
        .flat_map(|group| &group.replicas)
        .map(|replica| replica.unindexed_count)
        .sum();
    ensure!(unindexed == 0, "{unindexed} images are not indexed yet");
    Ok(())
}

fn base_id(i: usize) -> String {
    format!("base-{i}")
}

/// Returns the IDs of the `K` nearest images, by exact search.
fn nearest<'a>(vectors: &'a [(String, Vec<f32>)], query: &[f32]) -> Vec<&'a str> {
    let mut scored: Vec<(f32, &str)> = vectors
        .iter()
        .map(|(id, v)| (values::dot(v, query), id.as_str()))
        .collect();
    scored.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(b.1)));
    scored.truncate(K as usize);
    scored.into_iter().map(|(_, id)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_come_first() {
        let vectors: Vec<_> = (0..20).map(|i| (base_id(i), vec![i as f32])).collect();
        assert_eq!(nearest(&vectors, &[1.0])[..2], ["base-19", "base-18"]);
        assert_eq!(nearest(&vectors, &[-1.0])[0], "base-0");
        assert_eq!(nearest(&vectors, &[1.0]).len(), 10);
    }
}
