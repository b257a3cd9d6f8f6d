//! Checks the state of a cluster after a storm.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use futures::{StreamExt, TryStreamExt};
use omma_proto::v1::{BatchGetImagesRequest, Consistency, GetClusterStatusResponse, Query, SearchRequest};

use super::load::{Records, hits, search};
use super::values;
use crate::client::{Client, by_vector, retrying, vector_image};
use crate::cluster::Cluster;
use crate::history::model::{Answer, Call, unmarked};
use crate::history::{Operation, Outcome};
use crate::vectors::{generator, unit_vector};

/// Time limit of a call. There are no more faults.
const PATIENCE: Duration = Duration::from_secs(20);
/// Ids per request.
const BATCH: usize = 500;
/// Number of existing and of deleted images to search for at level ANY.
const SAMPLE: usize = 100;
const K: u32 = 10;
/// Offsets of the random generators for recall.
const BASE: u64 = 0xBA5E_0000_0000_0000;
const QUERY: u64 = 0x00E5_0000_0000_0000;

/// Reads every image of the history linearizably, as its last operation. Returns the values of the existing ones.
///
/// # Errors
/// If a read fails, or the parts of an image do not belong together.
pub async fn read_all(client: &Client, collection: &str, seen: &Records) -> Result<BTreeMap<String, u64>> {
    let mut present = BTreeMap::new();
    for ids in seen.history.images().chunks(BATCH) {
        let request = BatchGetImagesRequest {
            collection: collection.to_owned(),
            ids: ids.to_vec(),
            include_embeddings: true,
            ..Default::default()
        };
        let start = seen.history.now();
        let answer = retrying("BatchGetImages", PATIENCE, || {
            let mut client = client.images();
            let request = request.clone();
            async move { client.batch_get_images(request).await }
        });
        let images = answer.await?.into_inner().images;
        let end = seen.history.now();
        for image in &images {
            let value = values::of_image(seen.seed, image).map_err(|torn| anyhow!(torn))?;
            present.insert(image.id.clone(), value);
        }
        for id in ids {
            let answer = Answer::Got(present.get(id).copied());
            let outcome = Outcome::Done { end, answer };
            seen.history.add(
                id,
                Operation {
                    client: usize::MAX,
                    call: Call::Get,
                    start,
                    outcome,
                },
            );
        }
    }
    Ok(present)
}

/// Searches at level ANY. All replicas are equal now, so each must find the existing images and no deleted ones.
///
/// # Errors
/// With the first image that is missing, or found although it was deleted.
pub async fn any_replica_agrees(
    client: &Client,
    collection: &str,
    seen: &Records,
    present: &BTreeMap<String, u64>,
) -> Result<()> {
    let gone: Vec<_> = seen
        .last_put()
        .into_iter()
        .filter(|(id, _)| !present.contains_key(id))
        .collect();
    let sample = |n: usize| n.div_ceil(SAMPLE).max(1);
    let there = present
        .iter()
        .map(|(id, value)| (id.clone(), *value))
        .step_by(sample(present.len()));
    let all = there.chain(gone.iter().cloned().step_by(sample(gone.len())));
    for (id, value) in all {
        let request = search(seen, value, Consistency::Any, Vec::new());
        let answer = retrying("Search", PATIENCE, || {
            let mut client = client.searches();
            let request = request.clone();
            async move { client.search(request).await }
        });
        let found = hits(seen, value, answer.await?.get_ref());
        let expected = present.get(&id).copied().map(unmarked);
        let hit = found.iter().find(|(hit, _)| *hit == id).map(|(_, value)| *value);
        ensure!(
            hit == expected,
            "{collection}: a search at level ANY hits {id} with {hit:?}, it is {expected:?}"
        );
        let named = titled(client, collection, value).await?;
        ensure!(
            named.contains(&id) == expected.is_some(),
            "{collection}: the title of {id} finds {named:?}, it is {expected:?}"
        );
    }
    Ok(())
}

/// The images that have all words of the title for `value`, by a search at level ANY.
async fn titled(client: &Client, collection: &str, value: u64) -> Result<Vec<String>> {
    let query = Some(omma_client::query::text(values::title(value), K));
    let request = SearchRequest {
        collection: collection.to_owned(),
        query,
        consistency: Consistency::Any.into(),
        ..Default::default()
    };
    let answer = retrying("Search", PATIENCE, || {
        let mut client = client.searches();
        let request = request.clone();
        async move {
            match client.search(request).await {
                // No text matches, and the collection has no model for words.
                Err(rejection) if rejection.message().contains("has no model") => Ok(Default::default()),
                answer => answer.map(tonic::Response::into_inner),
            }
        }
    });
    Ok(answer
        .await?
        .hits
        .into_iter()
        .filter(|hit| hit.score == 1.0)
        .map(|hit| hit.id)
        .collect())
}

/// Images that a storm does not change, and queries with known nearest neighbors.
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
    /// Codes miss about 5 of 1,000 neighbors, others on each replica. With fewer queries, chance alone could look like a loss.
    const QUERIES: u64 = 400;

    /// Stores the images.
    ///
    /// # Errors
    /// If the images cannot be stored.
    pub async fn prepare(client: &Client, collection: &str, seed: u64) -> Result<Self> {
        let vector = |i: usize| unit_vector(&mut generator(seed, BASE + i as u64), values::DIMENSION);
        let base: Vec<Vec<f32>> = (0..Self::IMAGES).map(vector).collect();
        let images: Vec<_> = base
            .iter()
            .enumerate()
            .map(|(i, v)| vector_image(&name(i), v.clone()))
            .collect();
        for batch in images.chunks(250) {
            client.store(collection, batch.to_vec(), PATIENCE).await?;
        }
        Ok(Self {
            client: client.clone(),
            collection: collection.to_owned(),
            seed,
            base,
        })
    }

    /// Recall@10 of all queries, compared with an exact search over these images and the `others`, which also exist.
    /// First waits until the graphs have all images, because searches scan the others and miss none of them.
    ///
    /// # Errors
    /// If a search fails, or the graphs stay behind.
    pub async fn measure(&self, cluster: &Cluster, others: &BTreeMap<String, u64>) -> Result<f64> {
        cluster
            .wait_until("indexed", PATIENCE, async |_: &Cluster, status| all_indexed(&status))
            .await?;
        let mut all: Vec<(String, Vec<f32>)> = self
            .base
            .iter()
            .enumerate()
            .map(|(i, vector)| (name(i), vector.clone()))
            .collect();
        all.extend(
            others
                .iter()
                .map(|(id, value)| (id.clone(), values::vector(self.seed, *value))),
        );
        let all = &all;
        let found = futures::stream::iter(0..Self::QUERIES)
            .map(|query| async move {
                let query = unit_vector(&mut generator(self.seed, QUERY + query), values::DIMENSION);
                let exact = nearest(all, &query);
                let hits = self.search(query).await?;
                anyhow::Ok(hits.iter().filter(|hit| exact.contains(&hit.as_str())).count())
            })
            .buffer_unordered(4)
            .try_collect::<Vec<usize>>()
            .await?;
        Ok(found.iter().sum::<usize>() as f64 / (Self::QUERIES as f64 * f64::from(K)))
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
        let answer = retrying("Search", PATIENCE, || {
            let mut client = self.client.searches();
            let request = request.clone();
            async move { client.search(request).await }
        });
        let hits = answer.await.context("for recall")?.into_inner().hits;
        Ok(hits.into_iter().map(|hit| hit.id).collect())
    }
}

fn all_indexed(status: &GetClusterStatusResponse) -> Result<()> {
    let waiting: u64 = status
        .groups
        .iter()
        .flat_map(|group| &group.replicas)
        .map(|r| r.unindexed_count)
        .sum();
    ensure!(waiting == 0, "{waiting} images wait for a graph");
    Ok(())
}

fn name(i: usize) -> String {
    format!("base-{i}")
}

/// Ids of the nearest images, by exact search.
fn nearest<'a>(all: &'a [(String, Vec<f32>)], query: &[f32]) -> Vec<&'a str> {
    let mut scored: Vec<(f32, &str)> = all.iter().map(|(id, v)| (values::dot(v, query), id.as_str())).collect();
    scored.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(b.1)));
    scored.truncate(K as usize);
    scored.into_iter().map(|(_, id)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_come_first() {
        let all: Vec<_> = (0..20).map(|i| (name(i), vec![i as f32])).collect();
        assert_eq!(nearest(&all, &[1.0])[..2], ["base-19", "base-18"]);
        assert_eq!(nearest(&all, &[-1.0])[0], "base-0");
        assert_eq!(nearest(&all, &[1.0]).len(), 10);
    }
}
