//! Measures how well searches by an image find the others of its class.

use crate::{Matrix, columns, products};

/// Most images that are searched among, and most searches.
const MAX_IMAGES: usize = 2_000;
const MAX_QUERIES: usize = 1_000;
/// A class keeps so many of its images at least, even if other classes get no room then.
const MIN_OF_CLASS: usize = 5;

/// The means over some searches.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Quality {
    /// Whether the first hit is right: 0 to 1.
    pub precision: f32,
    /// Mean average precision: 0 to 1.
    pub mean_average_precision: f32,
    /// The score of images of other classes.
    pub unrelated_score: f32,
    /// The score of images of the same class.
    pub same_score: f32,
}

/// Images that a projection has not learned from.
pub(crate) struct HeldBack {
    pub(crate) embeddings: Matrix,
    classes: Vec<usize>,
    /// The images that are searched by. Each has others of its class.
    queries: Vec<usize>,
}

impl HeldBack {
    /// `None` if there are too few for a measurement.
    pub(crate) fn of(classes: &[Vec<&[f32]>]) -> Option<Self> {
        const MIN_QUERIES: usize = 10;
        let all: usize = classes.iter().map(Vec::len).sum();
        let kept = |class: &Vec<_>| (class.len() * MAX_IMAGES / all.max(1)).max(MIN_OF_CLASS);
        let images = classes
            .iter()
            .enumerate()
            .flat_map(|(n, class)| class.iter().take(kept(class)).map(move |e| (n, *e)));
        let (classes, embeddings): (Vec<usize>, Vec<&[f32]>) = images.take(MAX_IMAGES).unzip();
        let has_others = |at: &usize| {
            [at.wrapping_sub(1), at + 1]
                .iter()
                .any(|next| classes.get(*next) == Some(&classes[*at]))
        };
        let queries: Vec<usize> = (0..classes.len()).filter(has_others).collect();
        let queries: Vec<usize> = queries
            .iter()
            .copied()
            .step_by(queries.len().div_ceil(MAX_QUERIES).max(1))
            .collect();
        let is_enough = queries.len() >= MIN_QUERIES && classes.first() != classes.last();
        is_enough.then(|| Self {
            embeddings: columns(&embeddings),
            classes,
            queries,
        })
    }

    /// `embeddings` are its own, or their projections.
    pub(crate) fn quality(&self, embeddings: &Matrix) -> Quality {
        let (scores, mut mean) = (
            products(embeddings, &embeddings.select_columns(&self.queries)),
            Quality::default(),
        );
        let share = 1.0 / self.queries.len() as f32;
        for (query, scores) in self.queries.iter().zip(scores.column_iter()) {
            let hit = |other: usize| (scores[other], self.classes[other] == self.classes[*query]);
            let mut hits: Vec<(f32, bool)> = (0..self.classes.len())
                .filter(|other| other != query)
                .map(hit)
                .collect();
            // Among equal scores the wrong hits come first, so that a projection gains nothing by making all the same.
            hits.sort_unstable_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
            let right = || (1..).zip(&hits).filter(|(_, hit)| hit.1);
            mean.precision += share * f32::from(hits[0].1);
            mean.mean_average_precision +=
                share * average((1..).zip(right()).map(|(n, (rank, _))| n as f32 / rank as f32));
            mean.same_score += share * average(right().map(|(_, hit)| hit.0));
            mean.unrelated_score += share * average(hits.iter().filter(|hit| !hit.1).map(|hit| hit.0));
        }
        mean
    }
}

fn average(numbers: impl Iterator<Item = f32>) -> f32 {
    let (sum, count) = numbers.fold((0.0, 0.0), |(sum, count), number| (sum + number, count + 1.0));
    sum / f32::max(count, 1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_figures_are_those_of_their_definitions() {
        let embeddings = columns(&[[1.0, 0.0], [0.0, 1.0], [0.8, 0.6], [-1.0, 0.0]]);
        // The first finds: wrong (0.8), right (0), right (−1).
        let held = HeldBack {
            embeddings,
            classes: vec![0, 0, 1, 0],
            queries: vec![0],
        };
        let Quality {
            precision,
            mean_average_precision,
            unrelated_score,
            same_score,
        } = held.quality(&held.embeddings);
        assert_eq!((precision, unrelated_score, same_score), (0.0, 0.8, -0.5));
        assert!((mean_average_precision - (1.0 / 2.0 + 2.0 / 3.0) / 2.0).abs() < 1e-6);
    }
}
