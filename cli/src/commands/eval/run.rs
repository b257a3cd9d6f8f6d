//! Searches a collection for the neighbors of each labeled image.

use std::collections::HashMap;

use futures::{StreamExt, TryStreamExt, stream};
use omma_client::proto::{Query, WeightedField};
use omma_client::{ClientError, Omma, ReadOptions, SearchOptions, query};
use omma_common::error::Reason;
use omma_common::limits::{MAX_IDS, MAX_K};
use omma_terminal::exit::CliError;
use omma_terminal::progress;

use super::measure::{Labels, MetricsByClass, RankingMetrics, score_ranking};
use super::models;

const QUERIES_PER_REQUEST: usize = 4;
const CONCURRENT_REQUESTS: usize = 4;

/// One search configuration to evaluate.
#[derive(Clone)]
pub(super) struct Variant {
    pub(super) omma: Omma,
    pub(super) collection: String,
    /// A multiplier for the number of candidates that a search examines, or `None` for the server's default.
    pub(super) accuracy: Option<f32>,
    /// The fields to search, each of which holds one model's embeddings. If empty, the default field is used.
    pub(super) fields: Vec<WeightedField>,
    /// Name in the report.
    pub(super) name: String,
}

#[derive(Debug, Clone)]
pub(super) struct QueryResult {
    pub(super) id: String,
    pub(super) class: String,
    pub(super) quality: RankingMetrics,
    /// The IDs and scores of the top hits.
    pub(super) hits: Vec<(String, f32)>,
}

/// The results of evaluating one [`Variant`].
#[derive(Debug, Default)]
pub(super) struct VariantResult {
    pub(super) metrics: MetricsByClass,
    /// The queries with the lowest average precision, worst first.
    pub(super) worst_queries: Vec<QueryResult>,
    /// The number of labeled images that exist in the collection.
    pub(super) image_count: usize,
    /// The number of queries that were skipped because no other image has their class.
    pub(super) singleton_count: usize,
    /// The number of queries with so many unlabeled hits that their metrics are underestimated.
    pub(super) mostly_unlabeled_count: usize,
    /// The searched fields that `omma learn` has trained on labels. Their metrics may be inflated, because the query
    /// images may have been in the training set.
    pub(super) learned_fields: Vec<String>,
}

impl Variant {
    /// Returns the labels of the images that exist in the collection.
    async fn existing_labels(&self, labels: &Labels) -> Result<Labels, ClientError> {
        let mut ids: Vec<String> = labels.keys().cloned().collect();
        ids.sort_unstable();
        let mut existing_labels = Labels::new();
        for batch in ids.chunks(MAX_IDS) {
            let images = self
                .omma
                .batch_get_images(&self.collection, batch.to_vec(), &ReadOptions::default())
                .await?;
            existing_labels.extend(
                images
                    .into_iter()
                    .filter_map(|image| Some((image.id.clone(), labels.get(&image.id)?.clone()))),
            );
        }
        Ok(existing_labels)
    }

    /// Runs up to `max_queries` labeled images as queries. Keeps the top `k` hits of the `worst_count` worst queries.
    pub(super) async fn measure(
        &self,
        labels: &Labels,
        k: usize,
        max_queries: usize,
        worst_count: usize,
    ) -> Result<VariantResult, CliError> {
        let labels = &self.existing_labels(labels).await?;
        let mut class_sizes = HashMap::<&str, usize>::new();
        for class in labels.values() {
            *class_sizes.entry(class.as_str()).or_default() += 1;
        }

        let mut query_images: Vec<(&String, &String)> = labels.iter().collect();
        query_images.sort_unstable();
        let query_images = sample_evenly(query_images, max_queries);
        let bar = progress::bar(query_images.len() as u64, "eval").with_message(self.name.clone());
        let requests = query_images.chunks(QUERIES_PER_REQUEST).map(|batch| {
            let build_query = |(id, _): &(&String, &String)| {
                let query = query::image_id((*id).clone(), MAX_K);
                Query {
                    accuracy: self.accuracy,
                    fields: self.fields.clone(),
                    ..query
                }
            };
            let queries = batch.iter().map(build_query).collect();
            let bar = &bar;
            async move {
                let responses = self
                    .omma
                    .batch_search(&self.collection, queries, &SearchOptions::default())
                    .await?;
                bar.inc(batch.len() as u64);
                Ok::<_, ClientError>(batch.iter().zip(responses))
            }
        });
        let responses: Vec<_> = stream::iter(requests)
            .buffered(CONCURRENT_REQUESTS)
            .try_collect()
            .await?;
        bar.finish_and_clear();

        let learned_fields = models::learned_fields(&self.omma.get_collection(&self.collection).await?, &self.fields);
        let mut variant_result = VariantResult {
            image_count: labels.len(),
            learned_fields,
            ..VariantResult::default()
        };
        let mut results = Vec::new();
        for ((id, class), response) in responses.into_iter().flatten() {
            let hits = match response {
                Ok(response) => response.hits,
                // The query image was deleted after `existing_labels` ran, or has no embedding in the searched field.
                Err(error) if error.reason() == Some(Reason::ImageNotFound) => continue,
                Err(error) => return Err(error.into()),
            };
            // All images of the class are relevant, except for the query image itself.
            let relevant_count = class_sizes
                .get(class.as_str())
                .copied()
                .unwrap_or_default()
                .saturating_sub(1);
            let Some(quality) = score_ranking(class, hits.iter().map(|hit| hit.id.as_str()), labels, relevant_count, k)
            else {
                variant_result.singleton_count += 1;
                continue;
            };
            let labeled_count = hits.iter().filter(|hit| labels.contains_key(&hit.id)).count();
            // A search returns at most `MAX_K` hits. If it has reached that limit with too few labeled hits to score,
            // unlabeled images have crowded them out. The query image is excluded from its own hits, so add 1 for it.
            let is_truncated = hits.len() + 1 >= MAX_K as usize;
            if is_truncated && labeled_count < relevant_count.min(k) {
                variant_result.mostly_unlabeled_count += 1;
            }
            variant_result.metrics.add(class, quality);
            let hits = hits.into_iter().take(k).map(|hit| (hit.id, hit.score)).collect();
            results.push(QueryResult {
                id: (*id).clone(),
                class: (*class).clone(),
                quality,
                hits,
            });
        }

        results.sort_by(|a, b| {
            a.quality
                .average_precision
                .total_cmp(&b.quality.average_precision)
                .then(a.id.cmp(&b.id))
        });
        results.truncate(worst_count);
        variant_result.worst_queries = results;
        Ok(variant_result)
    }
}

/// Returns up to `limit` evenly spaced items.
fn sample_evenly<T: Copy>(items: Vec<T>, limit: usize) -> Vec<T> {
    let n = items.len();
    if n <= limit {
        items
    } else {
        (0..limit).map(|i| items[i * n / limit]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_evenly_spaced() {
        assert_eq!(sample_evenly(vec![1, 2, 3], 5), [1, 2, 3]);
        assert_eq!(sample_evenly((0..100).collect(), 4), [0, 25, 50, 75]);
    }
}
