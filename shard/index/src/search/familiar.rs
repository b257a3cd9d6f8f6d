//! Recognises far queries of a kind that was measured, such as words. These often need much less effort than random directions.

use crate::dot::{dot, unit};

/// The fewest queries that make a kind.
const MIN_QUERIES: usize = 150;

/// Far queries that are like each other. A further one is of their kind if it is as like them, and as close to its hits, as they are.
#[derive(Default)]
pub(crate) struct Familiar {
    pub(crate) queries: Vec<Vec<f32>>,
    least_likeness: f32,
    least_closeness: f32,
}

impl Familiar {
    /// The kind that most of these unit vectors are of, if any. Each comes with its [`closeness`](super::effort::closeness).
    pub(crate) fn among(all: Vec<(Vec<f32>, f32)>) -> Self {
        let with_likeness = |(own, close): &(Vec<f32>, f32)| {
            (
                own.clone(),
                likeness(all.iter().map(|(other, _)| other).filter(|other| *other != own), own),
                *close,
            )
        };
        let alike = Vec::from_iter(all.iter().map(with_likeness).filter(|(_, like, close)| like > close));
        let least_likeness = fence(alike.iter().map(|(_, like, _)| *like).collect());
        let least_closeness = fence(alike.iter().map(|(_, _, close)| *close).collect());
        let mut kind = Self {
            queries: Vec::new(),
            least_likeness,
            least_closeness,
        };
        kind.queries = alike
            .into_iter()
            .filter(|(_, like, close)| kind.admits(*like, *close))
            .map(|own| own.0)
            .collect();
        if kind.queries.len() >= MIN_QUERIES {
            kind
        } else {
            Self::default()
        }
    }

    /// At most `count` queries of this kind that are about three things at once. Such ones would be admitted, but their hits are
    /// scattered, so that they need more effort.
    pub(crate) fn sums(&self, count: usize) -> Vec<Vec<f32>> {
        let all = &self.queries;
        let dimension = self.queries.first().map_or(0, Vec::len);
        let mean_of = |at: usize| all.iter().map(|query| query[at]).sum::<f32>() / all.len() as f32;
        let mean = Vec::from_iter((0..dimension).map(mean_of));
        // What all have in common keeps its weight.
        let sum = |first: usize| {
            let own = |at: usize| {
                (0..3)
                    .map(|third| all[first + third * (all.len() / 3)][at] - mean[at])
                    .sum::<f32>()
            };
            unit((0..dimension).map(|at| mean[at] + own(at) / 3f32.sqrt()).collect())
        };
        (0..count.min(all.len() / 3)).map(sum).collect()
    }

    /// Whether a query with this [`likeness`] and closeness is of the kind. Likeness alone would admit the hardest queries: words
    /// about something that the collection lacks are like other words, too.
    pub(crate) fn admits(&self, likeness: f32, closeness: f32) -> bool {
        likeness > closeness && likeness >= self.least_likeness && closeness >= self.least_closeness
    }
}

/// The score of the `known` query that is nearest to this one, less two standard deviations of the score of a random direction.
pub(crate) fn likeness<'a>(known: impl IntoIterator<Item = &'a Vec<f32>>, query: &[f32]) -> f32 {
    known.into_iter().map(|known| dot(known, query)).fold(-2.0, f32::max) - 2.0 / (query.len() as f32).sqrt()
}

/// Numbers below this are outliers (after Tukey, 1977), or lower than any that was seen.
fn fence(mut all: Vec<f32>) -> f32 {
    all.sort_by(f32::total_cmp);
    let [least, low, high] = [0, 1, 3].map(|quarters| all.get(all.len() * quarters / 4).copied().unwrap_or_default());
    least.max(low - (high - low))
}
