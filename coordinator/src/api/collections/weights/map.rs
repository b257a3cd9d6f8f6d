//! Builds the 2D map of a collection: lays out a random sample of its images, and names the resulting clusters.
//!
//! The layout is computed from the embeddings in the vector field `input`. A cluster is named after a word whose text
//! embedding is similar to the cluster's mean embedding.

use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAP_PCA_DIMENSION, MAX_CLASS_NAME_BYTES};
use omma_common::schema::{FieldView, values};
use omma_common::vector::to_bytes;
use omma_learn::{Cluster, Layout};
use omma_proto::internal::v1::ListGroupRequest;
use omma_proto::v1 as pb;

use super::{default_min_score, embed_names, supports_text};
use crate::reads::list;
use crate::router::GroupReader;

/// The maximum number of images that are laid out.
const MAX_SAMPLE_SIZE: usize = 10_000;
/// The maximum number of images to list while sampling, because some may lack the input field.
const MAX_LISTED_IMAGES: usize = 10 * MAX_SAMPLE_SIZE;
const PAGE_SIZE: u32 = 500;
/// Clusters with the same best word are merged if their centers are at most this far apart. The map is a unit square.
const MERGE_DISTANCE: f32 = 0.15;
/// The name of a cluster that matches no word. A number is appended.
const FALLBACK_NAME: &str = "cluster";
/// Common subjects of photos, separated by commas.
const EVERYDAY_WORDS: &str = include_str!("everyday_words.txt");

/// Computes the layout of a map, and names its clusters after the `candidates`, or after everyday words by default.
pub(super) async fn build(
    reader: GroupReader<'_>,
    input: FieldView<'_>,
    candidates: &[String],
) -> Result<pb::MapSettings, ApiError> {
    let context = reader.context;
    let Some(permit) = context.coordinator.limiters.training.acquire(context.client.0).await else {
        return Err(ApiError::new(
            Reason::Overloaded,
            "this client has too many queued training requests: send fewer at once",
        ));
    };
    let sample = sample_embeddings(reader, input).await?;
    let layout_task = tokio::task::spawn_blocking(move || {
        // Hold the permit until the computation ends, even if the request is canceled.
        let _permit = permit;
        omma_learn::compute_layout(&sample, MAP_PCA_DIMENSION)
    });

    let words = embed_candidates(reader, input, candidates).await?;
    let Layout {
        projection,
        landmarks,
        clusters,
    } = layout_task
        .await
        .map_err(|error| ApiError::new(Reason::Internal, format!("the layout failed: {error}")))?;
    let cluster_words = best_words(&clusters, &words, default_min_score(reader, input));
    let (cluster_names, name_indexes) = name_clusters(&clusters, &cluster_words);

    // Serialize the layout as one array of floats: the PCA projection, and then a row for each landmark (sampled image)
    // with its projected embedding, its position, and the index of its cluster's name.
    let mut layout = projection;
    for landmark in landmarks {
        layout.extend(landmark.projected);
        layout.extend(landmark.position);
        layout.push(name_indexes[landmark.cluster] as f32);
    }
    Ok(pb::MapSettings {
        cluster_names,
        layout: Some(pb::Weights::new(to_bytes(&layout))),
    })
}

/// Returns the candidate cluster names with their text embeddings. Names that the model cannot embed are omitted.
async fn embed_candidates(
    reader: GroupReader<'_>,
    input: FieldView<'_>,
    candidates: &[String],
) -> Result<Vec<(String, Vec<f32>)>, ApiError> {
    let words = if !candidates.is_empty() {
        candidates.to_vec()
    } else if supports_text(reader, input) {
        EVERYDAY_WORDS.split(',').map(|word| word.trim().to_owned()).collect()
    } else {
        return Ok(Vec::new());
    };

    let embeddings = embed_names(reader, input, &words).await?;
    Ok(words
        .into_iter()
        .zip(embeddings)
        .filter_map(|(word, embedding)| Some((word, embedding?)))
        .collect())
}

/// Whether [`name_clusters`] could have produced `cluster_names` from these `candidates`.
pub(super) fn could_be_named_from(cluster_names: &[String], candidates: &[String]) -> bool {
    let is_candidate = |name: &str| name == FALLBACK_NAME || candidates.iter().any(|word| word == name);
    // A name may have a number appended, as in "dog 2".
    cluster_names
        .iter()
        .all(|name| is_candidate(name) || name.rsplit_once(' ').is_some_and(|(word, _)| is_candidate(word)))
}

/// Returns the embeddings of a reproducible random sample of the collection.
async fn sample_embeddings(reader: GroupReader<'_>, input: FieldView<'_>) -> Result<Vec<Vec<f32>>, ApiError> {
    let order = Some(pb::ImageOrder {
        shuffled: true,
        ..Default::default()
    });
    let mut request = ListGroupRequest {
        order,
        count: PAGE_SIZE,
        field_ids: vec![input.id],
        ..Default::default()
    };

    let mut sample = Vec::new();
    let mut listed_count = 0;
    while sample.len() < MAX_SAMPLE_SIZE && listed_count < MAX_LISTED_IMAGES {
        // Each page gets its own context, so that its memory reservation is released before the next page is read.
        let page_reader = GroupReader {
            context: &reader.context.with_own_memory_scope(),
            ..reader
        };
        let (images, next_cursor) = list::read_merged_page(page_reader, &request).await?;
        listed_count += images.len();
        sample.extend(
            images
                .iter()
                .filter_map(|image| values::whole_image_embedding(&image.values, input.id)),
        );
        let Some(cursor) = next_cursor else { break };
        request.after = cursor;
    }

    if sample.is_empty() {
        return Err(ApiError::invalid_field(
            "field.input",
            format!("is {:?}, which no image has: store some images first", input.name),
        ));
    }
    sample.truncate(MAX_SAMPLE_SIZE);
    Ok(sample)
}

/// Chooses the most distinctive word for each cluster. Among the words that reach `min_score`, this is the word whose
/// score exceeds its mean score over all clusters by the largest margin. Without subtracting the mean, a few generic
/// words would win everywhere.
fn best_words<'a>(clusters: &[Cluster], words: &'a [(String, Vec<f32>)], min_score: f32) -> Vec<Option<&'a str>> {
    let score = |cluster: &Cluster, word: &[f32]| cluster.mean.iter().zip(word).map(|(a, b)| a * b).sum::<f32>();
    // Shape: [words, clusters].
    let scores: Vec<Vec<f32>> = words
        .iter()
        .map(|(_, word)| clusters.iter().map(|cluster| score(cluster, word)).collect())
        .collect();
    // Add one imaginary cluster with a score of 0 to the mean. A word that matches all clusters equally well then still
    // has a positive margin.
    let means: Vec<f32> = scores
        .iter()
        .map(|row| row.iter().sum::<f32>() / (row.len() + 1) as f32)
        .collect();

    let best_word = |cluster: usize| {
        let margin = |word: &usize| scores[*word][cluster] - means[*word];
        (0..words.len())
            .filter(|word| scores[*word][cluster] >= min_score)
            .max_by(|a, b| margin(a).total_cmp(&margin(b)))
            .map(|word| words[word].0.as_str())
    };
    (0..clusters.len()).map(best_word).collect()
}

/// Returns the distinct cluster names, and the index of each cluster's name. Nearby clusters with the same word share
/// a name.
fn name_clusters(clusters: &[Cluster], words: &[Option<&str>]) -> (Vec<String>, Vec<usize>) {
    let mut names = Vec::new();
    let mut name_indexes = Vec::new();
    for (cluster, word) in clusters.iter().zip(words) {
        let [x, y] = cluster.position;
        let merge_target = (0..name_indexes.len()).find(|&earlier| {
            let [earlier_x, earlier_y] = clusters[earlier].position;
            word.is_some() && words[earlier] == *word && (x - earlier_x).hypot(y - earlier_y) <= MERGE_DISTANCE
        });

        if let Some(earlier) = merge_target {
            name_indexes.push(name_indexes[earlier]);
        } else {
            name_indexes.push(names.len());
            names.push(unused_name(*word, &names));
        }
    }
    (names, name_indexes)
}

/// Returns the first name that is not in `used_names`. The sequence is "dog", "dog 2", … for the word "dog", and
/// "cluster 1", "cluster 2", … if there is no word.
fn unused_name(word: Option<&str>, used_names: &[String]) -> String {
    const MAX_SUFFIX_BYTES: usize = " 256".len();
    let stem = word.map_or(FALLBACK_NAME, |word| {
        &word[..word.floor_char_boundary(MAX_CLASS_NAME_BYTES - MAX_SUFFIX_BYTES)]
    });

    let mut number = 1;
    let mut name = word.map_or_else(|| format!("{stem} {number}"), str::to_owned);
    while used_names.contains(&name) {
        number += 1;
        name = format!("{stem} {number}");
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_get_distinctive_names_that_only_neighbors_share() {
        let words = [
            ("cat", [1.0, 0.0, 0.0]),
            ("dog", [0.0, 1.0, 0.0]),
            ("photo", [0.0, 0.0, 1.0]),
        ]
        .map(|(word, embedding)| (word.to_owned(), embedding.to_vec()));
        let clusters = [
            ([0.0, 0.68, 0.7], 0.1),
            ([0.1, 0.1, 0.2], 0.3),
            ([0.0, 0.9, 0.7], 0.2),
            ([0.5, 0.0, 0.7], 0.5),
            ([0.0, 0.9, 0.7], 0.9),
        ]
        .map(|(mean, x)| Cluster {
            mean: mean.to_vec(),
            position: [x, 0.0],
        });
        let (names, name_indexes) = name_clusters(&clusters, &best_words(&clusters, &words, 0.3));
        assert_eq!(
            (names.join(", ").as_str(), name_indexes),
            ("dog, cluster 1, cat, dog 2", vec![0, 1, 0, 2, 3])
        );
    }
}
