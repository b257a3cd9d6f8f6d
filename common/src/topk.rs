//! Top-k selection under a total order, so that every coordinator returns the same results for a query.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// Compares two candidates by rank: higher scores first, NaN last, and ties broken by ascending ID.
pub fn compare_by_rank<I: Ord + ?Sized>(a_score: f32, a_id: &I, b_score: f32, b_id: &I) -> Ordering {
    match (a_score.is_nan(), b_score.is_nan()) {
        (false, true) => Ordering::Less,
        (true, false) => Ordering::Greater,
        (true, true) => a_id.cmp(b_id),
        // Detect ties with `==`, because `total_cmp` would treat 0.0 and -0.0 as different scores.
        (false, false) if a_score == b_score => a_id.cmp(b_id),
        (false, false) => b_score.total_cmp(&a_score),
    }
}

/// A candidate with a score and an ID.
pub trait Ranked {
    /// Type of the ID, which breaks ties.
    type Id: Ord + ?Sized;
    /// Higher is better.
    fn score(&self) -> f32;
    /// Unique among all candidates.
    fn id(&self) -> &Self::Id;
}

impl<I: Ord> Ranked for (I, f32) {
    type Id = I;
    fn score(&self) -> f32 {
        self.1
    }
    fn id(&self) -> &I {
        &self.0
    }
}

/// Orders by rank, so that the top of the heap is the worst candidate that is kept.
struct ByRank<T>(T);

impl<T: Ranked> Ord for ByRank<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        compare_by_rank(self.0.score(), self.0.id(), other.0.score(), other.0.id())
    }
}
impl<T: Ranked> PartialOrd for ByRank<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl<T: Ranked> PartialEq for ByRank<T> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}
impl<T: Ranked> Eq for ByRank<T> {}

/// Collects the `k` best candidates in a bounded heap, using O(k) memory.
pub struct TopK<T> {
    k: usize,
    heap: BinaryHeap<ByRank<T>>,
}

impl<T: Ranked> TopK<T> {
    /// Creates a collector for `k` candidates. If `k` is 0, it keeps none.
    pub fn new(k: usize) -> Self {
        // Limit the preallocation, because there may be far fewer than `k` candidates.
        Self {
            k,
            heap: BinaryHeap::with_capacity(k.min(1024)),
        }
    }

    /// Adds a candidate. If that makes more than `k` candidates, the worst of them is dropped.
    pub fn push(&mut self, item: T) {
        if self.heap.len() < self.k {
            self.heap.push(ByRank(item));
            return;
        }
        if let Some(mut worst) = self.heap.peek_mut() {
            let item = ByRank(item);
            if item < *worst {
                *worst = item;
            }
        }
    }

    /// Whether there are no candidates.
    pub fn is_empty(&self) -> bool {
        self.heap.is_empty()
    }

    /// Returns the k-th best score, which a new candidate must reach, or `None` while there are fewer than `k`.
    pub fn score_threshold(&self) -> Option<f32> {
        if self.heap.len() != self.k {
            return None;
        }
        self.heap.peek().map(|worst| worst.0.score())
    }

    /// Returns the candidates, best first.
    pub fn into_sorted(self) -> Vec<T> {
        self.heap.into_sorted_vec().into_iter().map(|entry| entry.0).collect()
    }
}

impl<T: Ranked> Extend<T> for TopK<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        for item in items {
            self.push(item);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn top_k_by_sorting(mut candidates: Vec<(u32, f32)>, k: usize) -> Vec<(u32, f32)> {
        candidates.sort_by(|a, b| compare_by_rank(a.1, &a.0, b.1, &b.0));
        candidates.truncate(k);
        candidates
    }

    proptest! {
        #[test]
        fn top_k_matches_a_full_sort(scores in prop::collection::vec(prop_oneof![-1f32..1.0, Just(0.0), Just(-0.0), Just(f32::NAN)], 0..200), k in 0usize..50) {
            let candidates: Vec<(u32, f32)> = (0..).zip(scores).collect();
            let mut top = TopK::new(k);
            top.extend(candidates.iter().copied());
            let actual = top.into_sorted();
            let expected = top_k_by_sorting(candidates, k);
            prop_assert_eq!(actual.iter().map(|h| h.0).collect::<Vec<_>>(), expected.iter().map(|h| h.0).collect::<Vec<_>>());
        }

        #[test]
        fn merging_partial_results_matches_a_full_sort(
            scores in prop::collection::vec(-1f32..1.0, 0..200),
            k in 1usize..20,
            part_count in 1usize..8,
        ) {
            let candidates: Vec<(u32, f32)> = (0..).zip(scores).collect();
            let mut merged = TopK::new(k);
            for part in 0..part_count {
                let mut top = TopK::new(k);
                top.extend(candidates.iter().copied().filter(|h| h.0 as usize % part_count == part));
                merged.extend(top.into_sorted());
            }
            prop_assert_eq!(merged.into_sorted(), top_k_by_sorting(candidates, k));
        }
    }

    #[test]
    fn the_threshold_is_the_lowest_kept_score() {
        let mut top = TopK::new(2);
        top.push((1u32, 0.5));
        assert_eq!(top.score_threshold(), None);
        top.extend([(2, 0.9), (3, 0.7)]);
        assert_eq!(top.score_threshold(), Some(0.7));
    }
}
