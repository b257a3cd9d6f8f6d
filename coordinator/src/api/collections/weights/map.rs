//! Lays out a random sample of a collection, and names its clusters.

use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAP_ROWS, MAX_FIELD_WORDS};
use omma_common::schema::{FieldView, values};
use omma_common::vector::to_bytes;
use omma_learn::{Cluster, Landmark, Layout};
use omma_proto::internal::v1::ListGroupRequest;
use omma_proto::v1 as pb;

use super::{embeddings, takes_words, threshold};
use crate::reads::list;
use crate::router::GroupReader;

/// Most images of the sample, and most that are looked at for it.
const SAMPLE: usize = 10_000;
const MAX_LISTED: usize = 10 * SAMPLE;
const PAGE: u32 = 500;
/// Clusters with the same word are one if their middles are as near as this. The map has a side of 1.
const NEAR: f32 = 0.15;
/// Stands before the number of a cluster that no word fits.
const UNNAMED: &str = "cluster";
/// What pictures often show, separated by commas.
const EVERYDAY_WORDS: &str = include_str!("everyday_words.txt");

/// The weights of a map, and the names of its clusters. These are chosen from `words`, or else from everyday ones.
pub(super) async fn of(
    reader: GroupReader<'_>,
    input: FieldView<'_>,
    words: &[String],
) -> Result<(pb::Projection, Vec<String>), ApiError> {
    let busy = || {
        ApiError::new(
            Reason::Overloaded,
            "too many requests of this client wait to learn: send fewer at once",
        )
    };
    let turn = reader
        .context
        .coordinator
        .limiters
        .training
        .acquire(reader.context.client.0)
        .await
        .ok_or_else(busy)?;
    let sample = sample(reader, input).await?;
    // The computation keeps the turn, even if its caller gives up.
    let layout = tokio::task::spawn_blocking(move || (omma_learn::compute_layout(&sample, MAP_ROWS), turn).0);
    let everyday = EVERYDAY_WORDS
        .split(',')
        .map(|word| word.trim().to_owned())
        .filter(|_| takes_words(reader, input));
    let words = if words.is_empty() {
        everyday.collect()
    } else {
        words.to_vec()
    };
    let embedded = if words.is_empty() {
        Vec::new()
    } else {
        embeddings(reader, input, &words).await?
    };
    let known = Vec::from_iter(
        words
            .into_iter()
            .zip(embedded)
            .filter_map(|(word, own)| Some((word, own?))),
    );
    let Layout {
        mut projection,
        landmarks,
        clusters,
    } = layout
        .await
        .map_err(|error| ApiError::new(Reason::Internal, format!("the layout has failed: {error}")))?;
    let (names, positions) = names(&clusters, &best_words(&clusters, &known, threshold(reader, input)));
    for Landmark {
        projected,
        position,
        cluster,
    } in landmarks
    {
        projection.extend(projected.into_iter().chain(position).chain([positions[cluster] as f32]));
    }
    Ok((
        pb::Projection {
            weights: to_bytes(&projection),
            ..Default::default()
        },
        names,
    ))
}

/// Whether these `names` of clusters could have been chosen from the `words`.
pub(super) fn may_be_named_by(names: &[String], words: &[String]) -> bool {
    let is_word = |text: &str| text == UNNAMED || words.iter().any(|word| word == text);
    names
        .iter()
        .all(|name| is_word(name) || name.rsplit_once(' ').is_some_and(|(word, _)| is_word(word)))
}

async fn sample(reader: GroupReader<'_>, input: FieldView<'_>) -> Result<Vec<Vec<f32>>, ApiError> {
    let order = Some(pb::ImageOrder {
        shuffled: true,
        ..Default::default()
    });
    let mut request = ListGroupRequest {
        order,
        count: PAGE,
        field_ids: vec![input.id],
        ..Default::default()
    };
    let mut sample = Vec::new();
    let mut listed = 0;
    while sample.len() < SAMPLE && listed < MAX_LISTED {
        let (images, next) = list::read(
            GroupReader {
                context: &reader.context.for_step(),
                ..reader
            },
            &request,
        )
        .await?;
        listed += images.len();
        sample.extend(
            images
                .iter()
                .filter_map(|image| values::whole_embedding(&image.values, input.id)),
        );
        let Some(after) = next else { break };
        request.after = after;
    }
    sample.truncate(SAMPLE);
    let none = || {
        ApiError::field(
            "field.input",
            format!("is {:?}, which no image has: store some first", input.name),
        )
    };
    Some(sample).filter(|sample| !sample.is_empty()).ok_or_else(none)
}

/// The word for each cluster: of those that score at least the `threshold`, the one that scores most above its mean for all. Without
/// that mean, a few vague words would win everywhere.
fn best_words<'a>(clusters: &[Cluster], words: &'a [(String, Vec<f32>)], threshold: f32) -> Vec<Option<&'a str>> {
    let score = |cluster: &Cluster, word: &[f32]| cluster.mean.iter().zip(word).map(|(a, b)| a * b).sum::<f32>();
    let scores = Vec::from_iter(
        words
            .iter()
            .map(|(_, word)| Vec::from_iter(clusters.iter().map(|one| score(one, word)))),
    );
    // With one more cluster of the score 0, a word that fits all of them still counts.
    let means = Vec::from_iter(
        scores
            .iter()
            .map(|all| all.iter().sum::<f32>() / (all.len() + 1) as f32),
    );
    let best = |cluster: usize| {
        let lead = |word: &usize| scores[*word][cluster] - means[*word];
        let fitting = (0..words.len()).filter(|word| scores[*word][cluster] >= threshold);
        fitting
            .max_by(|a, b| lead(a).total_cmp(&lead(b)))
            .map(|word| words[word].0.as_str())
    };
    (0..clusters.len()).map(best).collect()
}

/// The different names, and the position of each cluster's among them. Where a word is missing or taken, the name has a number.
fn names(clusters: &[Cluster], words: &[Option<&str>]) -> (Vec<String>, Vec<usize>) {
    let mut names = Vec::new();
    let mut positions = Vec::new();
    for (Cluster { position: [x, y], .. }, word) in clusters.iter().zip(words) {
        let is_near =
            |other: &usize| (x - clusters[*other].position[0]).hypot(y - clusters[*other].position[1]) <= NEAR;
        let twin = (0..positions.len())
            .filter(|other| word.is_some() && words[*other] == *word)
            .find(is_near);
        positions.push(twin.map_or(names.len(), |twin| positions[twin]));
        let numbered = (1 + usize::from(word.is_some())..).map(|n| {
            format!(
                "{} {n}",
                word.map_or(UNNAMED, |own| &own[..own.floor_char_boundary(MAX_FIELD_WORDS.1 - 4)])
            )
        });
        let free = word
            .map(str::to_owned)
            .into_iter()
            .chain(numbered)
            .find(|name| !names.contains(name));
        names.extend(free.filter(|_| twin.is_none()));
    }
    (names, positions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_named_by_what_sets_it_apart_and_shares_that_only_with_its_neighbors() {
        let words = [
            ("cat", [1.0, 0.0, 0.0]),
            ("dog", [0.0, 1.0, 0.0]),
            ("photo", [0.0, 0.0, 1.0]),
        ]
        .map(|(word, own)| (word.to_owned(), own.to_vec()));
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
        let (names, positions) = names(&clusters, &best_words(&clusters, &words, 0.3));
        assert_eq!(
            (names.join(", ").as_str(), positions),
            ("dog, cluster 1, cat, dog 2", vec![0, 1, 0, 2, 3])
        );
    }
}
