//! Clusters the images that a user likes into interests, as in Pal et al., "PinnerSage" (2020).
//!
//! Recommendations search for each interest separately, because the mean embedding of unrelated likes, such as boots
//! and teapots, resembles none of them.

use std::cmp::Reverse;

use crate::linalg::{argmax, dot, pairwise_dot_products, stack_columns};
use crate::mmr::select_by_mmr;

/// The weight of diversity when interests are ordered by maximal marginal relevance (MMR). The weight is low, so that
/// larger interests come first, and diversity mostly breaks ties between interests of equal size.
const ORDERING_DIVERSITY: f32 = 0.1;

/// A cluster of liked images.
#[derive(Debug, Clone, PartialEq)]
pub struct Interest {
    /// The indices of the liked images in this cluster, in ascending order.
    pub likes: Vec<usize>,
    /// The sum of the embeddings of those images.
    pub embedding_sum: Vec<f32>,
}

impl Interest {
    /// Returns the mean cosine similarity between the images of this interest and the images of `other`.
    fn mean_similarity(&self, other: &Self) -> f32 {
        dot(&self.embedding_sum, &other.embedding_sum) / (self.likes.len() * other.likes.len()) as f32
    }

    fn merge(mut self, other: Self) -> Self {
        self.likes.extend(other.likes);
        self.likes.sort_unstable();
        for (sum, component) in self.embedding_sum.iter_mut().zip(other.embedding_sum) {
            *sum += component;
        }
        self
    }
}

/// Returns the index and the cosine similarity of the candidate that is most similar to `query`, or `None` if there are
/// no candidates.
pub fn nearest_neighbor<'a>(candidates: impl IntoIterator<Item = &'a [f32]>, query: &[f32]) -> Option<(usize, f32)> {
    candidates
        .into_iter()
        .map(|candidate| dot(candidate, query))
        .enumerate()
        .max_by(|(_, a), (_, b)| a.total_cmp(b))
}

/// Clusters the embeddings of liked images agglomeratively, with Ward linkage.
///
/// Clusters are merged until at most `max_interests` remain, but never fewer than one. After that, two clusters are
/// only merged if their mean cosine similarity reaches `merge_threshold`. This errs on the side of too many clusters,
/// because mixing two interests harms recommendations more than splitting one.
///
/// The interests are returned from largest to smallest. Among interests of about equal size, the one that is least
/// similar to its predecessors comes first.
pub fn cluster_interests(likes: &[Vec<f32>], max_interests: usize, merge_threshold: Option<f32>) -> Vec<Interest> {
    let mut distances = condensed_distance_matrix(likes);
    let dendrogram = kodama::linkage(&mut distances, likes.len(), kodama::Method::Ward);

    // `clusters` is indexed by the dendrogram's cluster numbers: first one cluster for each liked image, and then one
    // for the result of each merge step. An entry is `None` if the loop below skipped that merge, or if the cluster has
    // since been merged into a larger one.
    let mut clusters: Vec<Option<Interest>> = Vec::new();
    for (index, embedding) in likes.iter().enumerate() {
        clusters.push(Some(Interest {
            likes: vec![index],
            embedding_sum: embedding.clone(),
        }));
    }
    for (step_index, step) in dendrogram.steps().iter().enumerate() {
        let has_too_many_clusters = likes.len() - step_index > max_interests;
        let are_similar = match (&clusters[step.cluster1], &clusters[step.cluster2], merge_threshold) {
            (Some(first), Some(second), Some(threshold)) => first.mean_similarity(second) >= threshold,
            _ => false,
        };

        let mut merged = None;
        if has_too_many_clusters || are_similar {
            let first = clusters[step.cluster1].take();
            let second = clusters[step.cluster2].take();
            merged = first.zip(second).map(|(first, second)| first.merge(second));
        }
        clusters.push(merged);
    }

    order_interests(clusters.into_iter().flatten().collect(), likes)
}

/// Returns the Euclidean distances between all pairs of unit vectors, as the row-major upper triangle of their matrix.
fn condensed_distance_matrix(embeddings: &[Vec<f32>]) -> Vec<f32> {
    let matrix = stack_columns(embeddings);
    let similarities = pairwise_dot_products(&matrix, &matrix);

    let mut distances = Vec::new();
    for i in 0..embeddings.len() {
        for j in i + 1..embeddings.len() {
            // For unit vectors, |a - b|² = 2 - 2 a·b. Rounding errors can make that slightly negative.
            distances.push((2.0 - 2.0 * similarities[(j, i)]).max(0.0).sqrt());
        }
    }
    distances
}

/// Orders interests by descending size, and diversifies that order. Otherwise three similar interests, such as three
/// pairs of boots that were not merged, could supply the first three recommendations.
fn order_interests(mut interests: Vec<Interest>, likes: &[Vec<f32>]) -> Vec<Interest> {
    interests.sort_by_key(|interest| (Reverse(interest.likes.len()), interest.likes[0]));

    let sizes: Vec<f32> = interests.iter().map(|interest| interest.likes.len() as f32).collect();
    let representative_embeddings: Vec<Vec<f32>> = interests
        .iter()
        .map(|interest| likes[interest.likes[0]].clone())
        .collect();
    let order = select_by_mmr(&sizes, &representative_embeddings, interests.len(), ORDERING_DIVERSITY);
    order.into_iter().map(|index| interests[index].clone()).collect()
}

/// Returns an endless weighted round-robin sequence of indices into `weights`, or an empty one if there are no weights.
///
/// Each index occurs in proportion to its weight. The order is that of the Sainte-Laguë apportionment method, in which
/// even an index with a low weight first occurs early.
pub fn interleave_by_weight(weights: &[usize]) -> impl Iterator<Item = usize> {
    let mut emitted_counts = vec![0; weights.len()];
    std::iter::from_fn(move || {
        let quotient = |index: usize| weights[index] as f64 / f64::from(2 * emitted_counts[index] + 1);
        let next = argmax(weights.len(), quotient)?;
        emitted_counts[next] += 1;
        Some(next)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns 2D unit vectors at the given angles, in degrees.
    fn unit_vectors(angles: &[f32]) -> Vec<Vec<f32>> {
        angles
            .iter()
            .map(|angle| vec![angle.to_radians().cos(), angle.to_radians().sin()])
            .collect()
    }

    #[test]
    fn likes_are_merged_only_if_similar_or_over_the_limit() {
        let likes = unit_vectors(&[90.0, 0.0, 5.0, 95.0, 10.0, 200.0]);
        let clusters = |max_interests, merge_threshold| -> Vec<Vec<usize>> {
            let interests = cluster_interests(&likes, max_interests, merge_threshold);
            interests.into_iter().map(|interest| interest.likes).collect()
        };

        assert_eq!(clusters(9, Some(0.9)), [vec![1, 2, 4], vec![0, 3], vec![5]]);
        assert_eq!(clusters(9, None)[..3], [[0], [5], [1]]);
        assert_eq!(clusters(3, None), clusters(9, Some(0.9)));
        assert_eq!(clusters(9, None).len(), 6);
        assert_eq!(clusters(1, Some(0.9)).len(), 1);
    }

    #[test]
    fn single_or_identical_likes_form_one_interest() {
        assert_eq!(cluster_interests(&unit_vectors(&[1.0]), 3, None).len(), 1);
        assert_eq!(cluster_interests(&unit_vectors(&[1.0; 4]), 3, Some(0.5)).len(), 1);
    }

    #[test]
    fn interleaving_is_proportional_to_the_weights() {
        let sequence = |weights: &[usize], length| interleave_by_weight(weights).take(length).collect::<Vec<_>>();
        assert_eq!(sequence(&[6, 3, 1], 10), [0, 1, 0, 0, 1, 2, 0, 0, 1, 0]);
        assert_eq!(sequence(&[1, 1, 1], 4), [0, 1, 2, 0]);
        assert_eq!(interleave_by_weight(&[]).next(), None);
    }
}
