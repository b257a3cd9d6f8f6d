//! Decides which posting lists a search scans, and in which order.
//!
//! The scores within a list are modeled as scattering around the score of its centroid, with a standard deviation that
//! is proportional to the list's radius. A wide list can thus be promising although its centroid scores low (optimistic
//! routing; Bruch, Krishnan and Nardini, 2024).
//!
//! The *gap* of a list is the number of standard deviations by which its centroid falls short of the search's k-th best
//! score. A list is scanned if its gap is within a margin of the gaps of the best lists, similar to the query-aware
//! pruning of SPANN (Chen et al., 2021). A search thus scans few lists if some clearly stand out, and many if their
//! gaps are similar.

use super::centroids::CentroidScore;

/// The best vector of a list is assumed to score this many standard deviations above the centroid.
const OPTIMISM: f32 = 4.0;
/// The margin is added to the gap of the list with this rank. The very smallest gaps are too noisy as a reference.
const REFERENCE_RANK: usize = 8;
/// The weight of the reference gap. With this value, filtered and unfiltered searches need about the same margin.
const REFERENCE_WEIGHT: f32 = 0.85;
/// Lists with up to this gap are scanned at any margin, because about 1 % of their vectors beat the k-th best score.
const ALWAYS_SCANNED_GAP: f32 = 2.4;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum ListState {
    Unscanned,
    /// Unscanned, and to be scanned first whatever its gap.
    Required,
    Scanned,
    /// Scanned, but its promising vectors were all removed or rejected by the filter. Its gap then says nothing about
    /// where the hits are, so it is not used as the reference.
    FilteredOut,
}

/// The routing state of one search in one segment.
pub(super) struct Router<'a> {
    centroid_scores: Vec<f32>,
    radii: &'a [f32],
    /// The standard deviation of the query's scores within a list, per unit of radius.
    pub(super) score_spread: f32,
    pub(super) states: Vec<ListState>,
}

impl<'a> Router<'a> {
    pub(super) fn new(centroids: &[CentroidScore], radii: &'a [f32], score_spread: f32) -> Self {
        Self {
            centroid_scores: centroids.iter().map(|centroid| centroid.score).collect(),
            radii,
            score_spread,
            states: vec![ListState::Unscanned; radii.len()],
        }
    }

    /// Returns up to `count` of the most promising lists that are not scanned yet, whatever their gaps.
    pub(super) fn best_lists(&self, count: usize) -> Vec<usize> {
        self.select(count, |_| true)
    }

    /// Returns up to `count` of the most promising lists that still have to be scanned if the k-th best score is
    /// `threshold`. `margin` is in standard deviations.
    pub(super) fn next_lists(&self, count: usize, threshold: f32, margin: f32) -> Vec<usize> {
        let lists = self.centroid_scores.iter().zip(self.radii);
        let gaps: Vec<f32> = lists
            .map(|(score, radius)| (threshold - score) / (radius * self.score_spread))
            .collect();
        let reference_gap = self.reference_gap(&gaps);
        let max_gap = (REFERENCE_WEIGHT * reference_gap + margin)
            .max(reference_gap)
            .max(ALWAYS_SCANNED_GAP);
        self.select(count, |list| gaps[list] <= max_gap)
    }

    /// The positive gap of rank [`REFERENCE_RANK`], or infinity if there are fewer.
    fn reference_gap(&self, gaps: &[f32]) -> f32 {
        const LAST: usize = REFERENCE_RANK - 1;
        let mut smallest_gaps = [f32::INFINITY; REFERENCE_RANK];
        for (gap, state) in gaps.iter().zip(&self.states) {
            if *gap < smallest_gaps[LAST] && *gap > 0.0 && *state != ListState::FilteredOut {
                smallest_gaps[LAST] = *gap;
                smallest_gaps.sort_unstable_by(f32::total_cmp);
            }
        }
        smallest_gaps[LAST]
    }

    /// Returns the `count` eligible lists with the highest optimistic scores, in no particular order.
    fn select(&self, count: usize, is_eligible: impl Fn(usize) -> bool) -> Vec<usize> {
        let mut scored_lists = Vec::new();
        for (list, state) in self.states.iter().enumerate() {
            let score = match state {
                ListState::Required => f32::INFINITY,
                ListState::Unscanned if is_eligible(list) => {
                    self.centroid_scores[list] + OPTIMISM * self.score_spread * self.radii[list]
                }
                _ => continue,
            };
            scored_lists.push((score, list as u32));
        }
        if scored_lists.len() > count {
            scored_lists.select_nth_unstable_by(count, |(a, _), (b, _)| b.total_cmp(a));
            scored_lists.truncate(count);
        }
        scored_lists.into_iter().map(|(_, list)| list as usize).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a router in which, for a threshold of 0 and a radius of 1, list `i` has the gap `(i + 1) × gap_step`.
    fn router(radii: &[f32], gap_step: f32) -> Router<'_> {
        Router {
            centroid_scores: (1..=radii.len()).map(|rank| -gap_step * rank as f32).collect(),
            radii,
            score_spread: 1.0,
            states: vec![ListState::Unscanned; radii.len()],
        }
    }

    #[test]
    fn more_lists_are_scanned_if_they_look_alike() {
        let radii = [1.0; 100];
        let list_count = |gap_step| router(&radii, gap_step).next_lists(100, 0.0, 2.0).len();
        assert_eq!([10.0, 0.1, 0.01].map(list_count), [REFERENCE_RANK, 26, 100]);
    }

    #[test]
    fn wide_and_required_lists_are_scanned_despite_low_centroid_scores() {
        let mut radii = [1.0; 100];
        radii[50] = 20.0;
        let mut router = router(&radii, 1.0);
        router.states[99] = ListState::Required;
        let mut lists = router.next_lists(2, 0.0, 2.0);
        lists.sort_unstable();
        assert_eq!(lists, [50, 99]);
    }

    #[test]
    fn the_search_continues_past_lists_that_the_filter_rejects() {
        let radii = [1.0; 100];
        let mut router = router(&radii, 1.0);
        router.states[..20].fill(ListState::Scanned);
        assert!(router.next_lists(100, 0.0, 2.0).is_empty());
        router.states[..20].fill(ListState::FilteredOut);
        assert_eq!(router.next_lists(100, 0.0, 2.0).len(), REFERENCE_RANK);
    }
}
