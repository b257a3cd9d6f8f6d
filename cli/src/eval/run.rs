//! Searches a collection for the neighbors of each labeled image.

use std::collections::HashMap;

use futures::{StreamExt, TryStreamExt, stream};
use omma_client::proto::{Query, WeightedField};
use omma_client::{ClientError, Omma, ReadOptions, SearchOptions, query};
use omma_common::error::Reason;
use omma_common::limits::{MAX_IDS, MAX_K};

use super::measure::{Labels, Means, Quality, judge};
use super::models;
use crate::exit::CliError;
use crate::progress;

/// Queries of one request.
const PER_CALL: usize = 4;
/// Requests that run at once.
const CALLS: usize = 4;

#[derive(Clone)]
pub(super) struct Variant {
    pub(super) omma: Omma,
    pub(super) collection: String,
    /// `accuracy` of the searches; `None` is the server's default.
    pub(super) accuracy: Option<f32>,
    /// The fields that searches compare; none for the collection's default.
    pub(super) fields: Vec<WeightedField>,
    /// Name in the report.
    pub(super) name: String,
}

#[derive(Debug, Clone)]
pub(super) struct QueryResult {
    pub(super) id: String,
    pub(super) class: String,
    pub(super) quality: Quality,
    /// The first hits, with their scores.
    pub(super) hits: Vec<(String, f32)>,
}

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) means: Means,
    /// Worst first.
    pub(super) worst: Vec<QueryResult>,
    /// Labeled images that are in the collection.
    pub(super) images: usize,
    /// Queries whose image is the only one of its class, so that there is nothing to find.
    pub(super) alone: usize,
    /// Queries with so many unlabeled hits that the figures are too low.
    pub(super) crowded: usize,
    /// The compared fields that were learned, perhaps from these very images: the cluster does not keep their ids.
    pub(super) learned: Vec<String>,
}

impl Variant {
    /// The labels of the images that the collection has.
    async fn present(&self, labels: &Labels) -> Result<Labels, ClientError> {
        let mut ids: Vec<String> = labels.keys().cloned().collect();
        ids.sort_unstable();
        let mut present = Labels::new();
        for some in ids.chunks(MAX_IDS) {
            let images = self
                .omma
                .batch_get_images(&self.collection, some.to_vec(), &ReadOptions::default())
                .await?;
            present.extend(
                images
                    .into_iter()
                    .filter_map(|image| Some((image.id.clone(), labels.get(&image.id)?.clone()))),
            );
        }
        Ok(present)
    }

    /// Searches with up to `queries` of the labeled images, and keeps the `worst`, each with its first `k` hits.
    pub(super) async fn measure(
        &self,
        labels: &Labels,
        k: usize,
        queries: usize,
        worst: usize,
    ) -> Result<Outcome, CliError> {
        let labels = &self.present(labels).await?;
        let mut sizes = HashMap::<&str, usize>::new();
        labels
            .values()
            .for_each(|class| *sizes.entry(class.as_str()).or_default() += 1);
        let mut asked: Vec<(&String, &String)> = labels.iter().collect();
        asked.sort_unstable();
        let asked = spread(asked, queries);
        let bar = progress::bar(asked.len() as u64, "eval").with_message(self.name.clone());
        let calls = asked.chunks(PER_CALL).map(|some| {
            let query = |(id, _): &(&String, &String)| {
                let query = query::stored((*id).clone(), MAX_K);
                Query {
                    accuracy: self.accuracy,
                    fields: self.fields.clone(),
                    ..query
                }
            };
            let queries = some.iter().map(query).collect();
            let bar = &bar;
            async move {
                let answers = self
                    .omma
                    .batch_search(&self.collection, queries, &SearchOptions::default())
                    .await?;
                bar.inc(some.len() as u64);
                Ok::<_, ClientError>(some.iter().zip(answers))
            }
        });
        let answers: Vec<_> = stream::iter(calls).buffered(CALLS).try_collect().await?;
        bar.finish_and_clear();
        let learned = models::learned(&self.omma.get_collection(&self.collection).await?, &self.fields);
        let mut outcome = Outcome {
            images: labels.len(),
            learned,
            ..Outcome::default()
        };
        let mut all = Vec::new();
        for ((id, class), answer) in answers.into_iter().flatten() {
            let hits = match answer {
                Ok(answer) => answer.hits,
                // The image was deleted after the lookup, or lacks the field.
                Err(error) if error.reason() == Some(Reason::ImageNotFound) => continue,
                Err(error) => return Err(error.into()),
            };
            let relevant = sizes.get(class.as_str()).copied().unwrap_or_default().saturating_sub(1);
            let Some(quality) = judge(class, hits.iter().map(|hit| hit.id.as_str()), labels, relevant, k) else {
                outcome.alone += 1;
                continue;
            };
            let labeled = hits.iter().filter(|hit| labels.contains_key(&hit.id)).count();
            // The image itself is not among the hits.
            outcome.crowded += usize::from(hits.len() + 1 >= MAX_K as usize && labeled < relevant.min(k));
            outcome.means.add(class, quality);
            let hits = hits.into_iter().take(k).map(|hit| (hit.id, hit.score)).collect();
            all.push(QueryResult {
                id: (*id).clone(),
                class: (*class).clone(),
                quality,
                hits,
            });
        }
        all.sort_by(|a, b| {
            a.quality
                .average_precision
                .total_cmp(&b.quality.average_precision)
                .then(a.id.cmp(&b.id))
        });
        all.truncate(worst);
        outcome.worst = all;
        Ok(outcome)
    }
}

/// Up to `most` items, evenly spread.
fn spread<T: Copy>(all: Vec<T>, most: usize) -> Vec<T> {
    let n = all.len();
    if n <= most {
        all
    } else {
        (0..most).map(|i| all[i * n / most]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_come_from_all_over() {
        assert_eq!(spread(vec![1, 2, 3], 5), [1, 2, 3]);
        assert_eq!(spread((0..100).collect(), 4), [0, 25, 50, 75]);
    }
}
