//! Decides how far a search goes: which candidates it reads, and how wide its walks are.
//!
//! Reading needs no tuning. An estimate is normally distributed around the exact score, so each hit tells how likely it was to be passed
//! over, and these chances add up to the recall that reading costs (after Horvitz and Thompson, 1952). No such law holds for a walk, so the index
//! [measures](crate::LiveIndex::tune) what effort it needs.

use super::{Hit, SearchOptions};
use crate::graph::walk::MIN_WIDTH;

/// No estimate is further off than so many of its deviations.
pub(super) const CERTAIN: f32 = 5.0;
/// Efforts and recalls are those for so many hits.
pub(crate) const K: usize = 10;
/// A query with such a hit may be a stored embedding. That hit tells nothing of how hard the others are, and would flatter the recall.
pub(crate) const STORED: f32 = 0.999;
/// The share of all misses that reading may cause.
const MISSES_OF_READING: f32 = 0.25;

/// What an index has chosen. An effort is about the width of a walk for ten hits in a single graph.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Efforts {
    /// The recall to reach, 0 to 1.
    pub(crate) target: f32,
    /// For queries that are like the stored embeddings.
    pub(crate) near: f32,
    /// For others, such as words. Their hits are scattered over the graph.
    pub(crate) far: f32,
    /// For those that are only just far, as a few usual queries are. The far effort may be a scan of millions.
    pub(crate) fringe: f32,
    /// For [familiar](super::familiar) ones.
    pub(crate) familiar: f32,
    /// A query is far if its [`closeness`] is less than this.
    pub(crate) far_below: f32,
    /// The score of unrelated rows. A walk whose best row is nearer to that than to the hits may be in the wrong cluster.
    pub(crate) unrelated: f32,
    /// Such a walk goes on until it finds better rows, up to this width. 0 where that does not pay, such as where each segment has
    /// other things.
    pub(crate) astray: f32,
}

impl Efforts {
    /// How far a query of this [`closeness`] is: from 0 at the limit to 1 halfway to unrelated rows.
    pub(crate) fn farness(&self, closeness: f32) -> f32 {
        (2.0 * (self.far_below - closeness) / (self.far_below - self.unrelated).max(1e-6)).clamp(0.0, 1.0)
    }

    /// The effort for a query of this [`closeness`].
    fn of(&self, closeness: f32, is_familiar: bool) -> f32 {
        let Self {
            near,
            fringe,
            far,
            familiar,
            far_below,
            ..
        } = *self;
        let fringe = fringe.max(near);
        match is_familiar {
            _ if closeness >= far_below => near,
            true => familiar.max(near),
            false => fringe * (far / fringe).max(1.0).powf(self.farness(closeness)),
        }
    }
}

/// A row is worth reading if its estimate and so many `deviations` reach the `score`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Line {
    pub(super) score: f32,
    pub(super) deviations: f32,
}

/// The effort of one search.
pub(super) struct Effort<'a> {
    efforts: &'a Efforts,
    options: &'a SearchOptions<'a>,
    all_rows: usize,
    /// From the effort for near queries to that for far ones.
    chosen: f32,
    hits: usize,
}

impl<'a> Effort<'a> {
    pub(super) fn new(efforts: &'a Efforts, options: &'a SearchOptions<'a>, all_rows: usize) -> Self {
        Self {
            efforts,
            options,
            all_rows,
            chosen: efforts.near,
            hits: options.k,
        }
    }

    /// Notes the [`closeness`] so far, and the number of hits.
    pub(super) fn update(&mut self, closeness: f32, hits: usize, is_familiar: bool) {
        (self.chosen, self.hits) = (self.efforts.of(closeness, is_familiar), hits.min(self.options.k));
    }

    pub(super) fn lacks_hits(&self) -> bool {
        self.hits < self.options.k
    }

    /// How many of these `rows` reach the line if the hits are spread evenly, and if so many of them are `allowed`.
    pub(super) fn likely_depth(&self, rows: usize, allowed: usize) -> usize {
        (self.options.k as f64 * rows as f64 / self.all_rows as f64 * rows as f64 / allowed.max(1) as f64) as usize
    }

    /// The same for a scan, which only brings allowed rows. The least score is mostly that of other shares' hits, which few beat.
    pub(super) fn likely_depth_of_scan(&self, rows: usize) -> usize {
        let share = if self.options.least > f32::MIN {
            self.options.share
        } else {
            1.0
        };
        (self.likely_depth(rows, rows) as f32 * share) as usize
    }

    /// The width of a walk of a graph of so many `rows`, of which so many are `allowed`, and `depth` reach the line.
    pub(super) fn width(&self, rows: usize, allowed: usize, depth: usize) -> usize {
        let SearchOptions { k, accuracy, share, .. } = *self.options;
        let that_matter = depth as f32 * (k as f32 * share / self.hits.max(1) as f32).min(1.0);
        // A single hit is not much easier to find than ten, although fewer rows reach its line.
        let as_for_ten = that_matter * (K as f32 / k as f32).max(1.0).sqrt();
        let depth = as_for_ten.max(K as f32 * share * rows as f32 / self.all_rows as f32);
        // The rows that a filter passes over lead to those that it allows, so they do not count fully.
        let thinning = (allowed as f32 / rows as f32).clamp(0.1, 1.0).cbrt();
        ((1.5 * depth + accuracy * self.chosen * (thinning * depth / K as f32).sqrt()) as usize).max(MIN_WIDTH)
    }

    /// The next width of a walk that `has` one, would usually get this `width`, and whose best estimate is `nearest`.
    pub(super) fn next_width(&self, has: usize, width: usize, nearest: f32, line: Line) -> usize {
        let is_astray = nearest < self.efforts.unrelated.midpoint(line.score.max(self.efforts.unrelated));
        let most = (self.options.accuracy * self.efforts.astray) as usize;
        // In steps, because the first row of the right cluster ends it. Further steps would waste a wide walk before a scan.
        if has < most && is_astray {
            width.max(most).min(2 * has)
        } else {
            width
        }
    }

    /// The line for these hits, each of which has the deviation of its estimate.
    pub(super) fn line(&self, hits: &[(Hit, f32)]) -> Line {
        let SearchOptions {
            k,
            accuracy,
            share,
            least,
            ..
        } = *self.options;
        let score = hits.get(k - 1).map_or(least, |(worst, _)| worst.score.max(least));
        if accuracy >= SearchOptions::EXACT || hits.first().is_some_and(|(_, deviation)| *deviation == 0.0) {
            return Line {
                score,
                deviations: CERTAIN,
            };
        }
        let gaps = hits.iter().take_while(|(hit, _)| hit.score >= score);
        // Another hit may be right on the line.
        let gaps = gaps
            .map(|(hit, deviation)| (hit.score - score) / deviation.max(1e-9))
            .chain([0.0])
            .take(k);
        let gaps = Vec::from_iter(gaps.enumerate().map(|(rank, gap)| (weight(rank, k, share), gap)));
        let all: f32 = gaps.iter().map(|(weight, _)| weight).sum();
        let allowed = all * (1.0 - self.efforts.target) * MISSES_OF_READING / (accuracy * accuracy);
        let missed = |deviations: f32| {
            gaps.iter()
                .map(|(weight, gap)| weight * tail(deviations + gap))
                .sum::<f32>()
        };
        let halve = |(low, high): (f32, f32), _| {
            let middle = low.midpoint(high);
            if missed(middle) > allowed {
                (middle, high)
            } else {
                (low, middle)
            }
        };
        Line {
            score,
            deviations: (0..8).fold((0.0, CERTAIN), halve).1,
        }
    }
}

/// The mean of the [`K`] best `scores`, the highest first, each by its [`weight`]. The last one stands for those that are missing.
/// The best one alone would not tell how hard a query is: it may be a copy of a picture that has no other neighbors.
pub(crate) fn closeness(mut scores: impl Iterator<Item = f32>, share: f32) -> f32 {
    let mut score = -1.0;
    let mut sum = 0.0;
    let mut all = 0.0;
    for weight in (0..K).map(|rank| weight(rank, K, share)) {
        score = scores.next().unwrap_or(score);
        (sum, all) = (sum + weight * score, all + weight);
    }
    sum / all
}

/// How likely the hit of this `rank` (from 0) in a random `share` of all vectors is among the `k` best of all.
pub(crate) fn weight(rank: usize, k: usize, share: f32) -> f32 {
    let expected = k as f32 * share;
    tail((rank as f32 + 0.5 - expected) / (expected * (1.0 - share)).sqrt().max(0.2))
}

/// How likely a normally distributed number exceeds its mean by so many standard deviations, to within 0.0002 (Page, 1977).
fn tail(deviations: f32) -> f32 {
    1.0 / (1.0 + (deviations * (1.5976 + 0.070_566 * deviations * deviations)).exp())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::tuning::Tuned;

    #[test]
    fn hits_that_lie_close_together_make_a_search_read_deeper() {
        let efforts = Efforts {
            target: 0.96,
            ..Tuned::default().efforts
        };
        let options = SearchOptions::new(10);
        let deviations = |gap: f32| {
            let hits = Vec::from_iter((0..10u8).map(|i| {
                (
                    Hit {
                        key: 1,
                        score: 0.9 - gap * f32::from(i),
                    },
                    0.01,
                )
            }));
            Effort::new(&efforts, &options, 100).line(&hits).deviations
        };
        // One in a hundred may be missed: of all ten alike, or one in ten of the last one.
        assert!((deviations(0.0) - 2.33).abs() < 0.03 && (deviations(0.05) - 1.28).abs() < 0.03);
    }

    /// The far effort may be a scan of millions.
    #[test]
    fn only_a_clearly_far_query_gets_the_whole_far_effort_and_not_in_steps() {
        let efforts = Efforts {
            near: 100.0,
            fringe: 400.0,
            far: 1e4,
            ..Tuned::default().efforts
        };
        let efforts = Efforts {
            far_below: 0.6,
            unrelated: 0.4,
            astray: 800.0,
            ..efforts
        };
        let options = SearchOptions::new(10);
        let mut effort = Effort::new(&efforts, &options, 100);
        for (closeness, width) in [(0.6, 115), (0.599_99, 415), (0.55, 2_015), (0.5, 10_015), (0.1, 10_015)] {
            effort.update(closeness, 10, false);
            assert!(effort.width(100, 100, 10).abs_diff(width) < 2, "{closeness}");
        }
        let next = |has| {
            effort.next_width(
                has,
                10_000,
                0.1,
                Line {
                    score: 0.1,
                    deviations: 0.0,
                },
            )
        };
        assert_eq!([100, 400, 800].map(next), [200, 800, 10_000]);
    }

    #[test]
    fn the_weights_add_up_to_the_share_of_the_hits() {
        for (k, share) in [(10, 1.0), (10, 0.25), (10, 0.03), (1_000, 0.5)] {
            let sum: f32 = (0..k).map(|rank| weight(rank, k, share)).sum();
            assert!((sum / (k as f32 * share) - 1.0).abs() < 0.25, "{k}, {share}: {sum}");
        }
    }
}
