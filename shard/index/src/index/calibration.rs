//! Chooses the *search margin*, the one parameter that trades latency for recall (see `search::margins`).
//!
//! Calibration finds the smallest margin at which several query sets all reach the target recall: stored vectors, sums
//! of stored vectors, random directions, and the field's query sample if it has one. The last two stand for
//! out-of-distribution queries such as text. Live queries play no part, so results do not depend on earlier traffic.

use std::time::Instant;

use super::recall::{QuerySet, Recall};
use super::segments::Segments;
use super::{LiveIndex, MaintenanceContext};
use crate::search::margins::DEFAULT_SEARCH_MARGIN;
use crate::segment::Segment;
use crate::task::Task;
use crate::{IndexError, QuerySample};

const MIN_MARGIN: f32 = 0.25;
pub(super) const MAX_MARGIN: f32 = 6.0;
/// The bisection stops when it has narrowed the margin to this width.
const MARGIN_RESOLUTION: f32 = 0.1;
/// If no margin reaches the target, calibration settles for this much less than the highest possible recall.
const UNREACHABLE_TARGET_TOLERANCE: f32 = 0.005;
/// Widens the margin of an HNSW index without a current calibration, because a graph loses recall as it grows.
const UNCALIBRATED_GRAPH_FACTOR: f32 = 1.4;
/// Smaller indexes are not calibrated, because they have too few vectors to sample queries from.
const MIN_VECTORS: usize = 200;
/// An index is calibrated again when its [drift](Calibration::drift) exceeds this value.
const MAX_DRIFT: f32 = 0.1;
/// The drift at which the measured recall is no longer reported.
const OBSOLETE_DRIFT: f32 = 2.0;
/// The maximum drift during a bulk load that grows the index.
const MAX_DRIFT_DURING_BULK_LOAD: f32 = 4.0;
/// The maximum drift during a bulk load that mostly overwrites vectors. Replacing all of them is a drift of only 1.
const MAX_DRIFT_DURING_BULK_OVERWRITE: f32 = 0.9;
/// While writes keep arriving, each calibration is followed by a pause of this many times its duration, which limits
/// calibrations to 5% of the time. A small index can otherwise drift faster than it calibrates, and never stop.
const PAUSE_RATIO: u32 = 19;

/// The result of a calibration, and the state of the index that it applies to.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Calibration {
    pub(super) search_margin: f32,
    /// See [`LiveIndex::recall`].
    pub(super) recall: f32,
    pub(super) target_recall: f32,
    pub(super) sample_digest: Option<u64>,
    /// The IDs of the IVF segments.
    pub(super) segment_ids: Vec<u64>,
    /// The greatest key.
    pub(super) watermark: u64,
    pub(super) live_count: usize,
}

impl Calibration {
    /// The number of vectors that were inserted, removed or moved to a new IVF segment since this calibration, relative
    /// to the size of the index when it was calibrated.
    fn drift(&self, segments: &Segments) -> f32 {
        if self.segment_ids.is_empty() != segments.sealed.is_empty() {
            // The index has switched between HNSW and IVF.
            return f32::INFINITY;
        }
        let new_segments = segments
            .sealed
            .iter()
            .filter(|segment| !self.segment_ids.contains(&segment.id));
        let moved_count: usize = new_segments.map(|segment| segment.len()).sum();
        let first_new_row = segments.growing.find(self.watermark).end;
        let inserted_count = segments.growing.len() - first_new_row;
        let removed_count = self.live_count.saturating_sub(segments.live_count());
        removed_count.saturating_add(moved_count + inserted_count) as f32 / self.live_count as f32
    }
}

impl LiveIndex {
    /// The recall@10 that the last calibration measured, or `None` if there is no recent calibration.
    ///
    /// This is the mean of the recalls of in-distribution and out-of-distribution queries. If either is below the
    /// target, it is the lower of the two. An index that is small enough for every search to be exact reports 1.
    pub fn recall(&self) -> Option<f32> {
        let segments = self.segments();
        if self.is_searched_exactly(&segments) {
            return Some(1.0);
        }
        let calibration = self.calibration.read().clone()?;
        (calibration.drift(&segments) < OBSOLETE_DRIFT).then_some(calibration.recall)
    }

    pub(super) fn search_margin(&self, segments: &Segments) -> f32 {
        let fallback_margin = match &*self.calibration.read() {
            Some(calibration) if calibration.drift(segments) <= MAX_DRIFT => return calibration.search_margin,
            Some(outdated) => outdated.search_margin.max(DEFAULT_SEARCH_MARGIN),
            None => DEFAULT_SEARCH_MARGIN,
        };
        if segments.sealed.is_empty() {
            UNCALIBRATED_GRAPH_FACTOR * fallback_margin
        } else {
            fallback_margin
        }
    }

    /// Calibrates the index for `target_recall` (recall@10, from 0 to 1), if the target, the query sample or enough of
    /// the vectors have changed. Returns whether it did. Takes about a minute per million vectors.
    ///
    /// `should_continue` works as for [`LiveIndex::rebuild`].
    ///
    /// # Errors
    /// Fails if the exact vectors cannot be read.
    pub fn calibrate<E: From<IndexError>>(
        &self,
        context: &MaintenanceContext<E>,
        target_recall: f32,
        mut should_continue: impl FnMut() -> bool,
    ) -> Result<bool, E> {
        if !self.is_calibration_due(context, target_recall) {
            return Ok(false);
        }
        context.run_task(self.config.dimension, &mut should_continue, |task| {
            self.run_calibration(target_recall, context.query_sample, task)
        })
    }

    fn is_calibration_due<E>(&self, context: &MaintenanceContext<E>, target_recall: f32) -> bool {
        let segments = self.segments();
        if segments.live_count() < MIN_VECTORS.max(self.config.full_scan_threshold) {
            return false;
        }
        // Vectors that are not in the graph yet are scanned, which would inflate the measured recall.
        let graph_coverage = segments.growing.graph_len() as f32 / segments.len() as f32;
        if segments.sealed.is_empty() && graph_coverage < 1.0 - MAX_DRIFT {
            return false;
        }

        let is_paused = context.is_receiving_writes && Instant::now() < *self.calibration_pause_end.lock();
        self.calibration.read().as_ref().is_none_or(|calibration| {
            let has_grown = segments.live_count() as f32 > (1.0 + MAX_DRIFT) * calibration.live_count as f32;
            let max_drift = if !context.is_bulk_loading {
                MAX_DRIFT
            } else if has_grown {
                MAX_DRIFT_DURING_BULK_LOAD
            } else {
                MAX_DRIFT_DURING_BULK_OVERWRITE
            };
            let drift = calibration.drift(&segments);
            let has_drifted = drift > max_drift && (!is_paused || drift >= OBSOLETE_DRIFT);
            calibration.target_recall != target_recall
                || context.replaces_sample(calibration.sample_digest)
                || has_drifted
        })
    }

    fn run_calibration(&self, target_recall: f32, query_sample: Option<&QuerySample>, task: &mut Task) -> Option<()> {
        let started = Instant::now();
        let segments = self.segments();
        let watermark = segments.watermark();
        let live_count = segments.live_count();

        // The hardest set comes first, so that the others usually need only one measurement.
        let mut out_of_distribution = Vec::new();
        if let Some(sample) = query_sample {
            out_of_distribution.push(QuerySet::from_sample(sample, &segments, &self.config, task)?);
        }
        out_of_distribution.push(QuerySet::from_random_directions(&segments, &self.config, task)?);
        let mut in_distribution = QuerySet::from_stored_vectors(&segments, &self.config, task)?;
        let mut sums = QuerySet::from_sums(&in_distribution, &self.config, task)?;

        let mut search_margin = MIN_MARGIN;
        for queries in out_of_distribution.iter_mut().chain([&mut sums, &mut in_distribution]) {
            search_margin = choose_margin(search_margin, target_recall, &mut |margin| queries.recall(margin, task))?;
        }

        let in_distribution_recall = in_distribution.recall(search_margin, task)?.mean;
        let out_of_distribution_recall = out_of_distribution[0].recall(search_margin, task)?.mean;
        let lower_recall = in_distribution_recall.min(out_of_distribution_recall);
        let recall = if lower_recall < target_recall {
            tracing::warn!(
                recall = lower_recall,
                target_recall,
                "a vector index cannot reach its target recall"
            );
            lower_recall
        } else {
            in_distribution_recall.midpoint(out_of_distribution_recall)
        };
        tracing::info!(
            vectors = live_count,
            target_recall,
            search_margin,
            in_distribution_recall,
            out_of_distribution_recall,
            took = ?started.elapsed(),
            "calibrated a vector index"
        );

        *self.calibration.write() = Some(Calibration {
            search_margin,
            recall,
            target_recall,
            sample_digest: query_sample.map(|sample| sample.digest),
            segment_ids: segments.sealed.iter().map(|segment| segment.id).collect(),
            watermark,
            live_count,
        });
        *self.calibration_pause_end.lock() = Instant::now() + started.elapsed() * PAUSE_RATIO;
        Some(())
    }
}

/// Measures the recall at a search margin. Returns `None` if the calibration must stop.
type MeasureRecall<'a> = &'a mut dyn FnMut(f32) -> Option<Recall>;

/// Returns the smallest margin from `min_margin` on that reaches `target_recall`, or that comes as close as possible.
fn choose_margin(min_margin: f32, target_recall: f32, measure: MeasureRecall) -> Option<f32> {
    let margin = bisect(min_margin, target_recall, measure)?;
    if margin < MAX_MARGIN {
        return Some(margin);
    }
    let highest_recall = measure(MAX_MARGIN)?;
    if highest_recall.mean >= target_recall {
        return Some(MAX_MARGIN);
    }
    let reachable_recall = highest_recall.lower_bound - UNREACHABLE_TARGET_TOLERANCE;
    bisect(min_margin, reachable_recall, measure)
}

/// Returns the smallest margin from `min_margin` on that reaches `target_recall`, or [`MAX_MARGIN`] if none does.
fn bisect(min_margin: f32, target_recall: f32, measure: MeasureRecall) -> Option<f32> {
    if measure(min_margin)?.lower_bound >= target_recall {
        return Some(min_margin);
    }
    let mut low = min_margin;
    let mut high = MAX_MARGIN;
    while high - low > MARGIN_RESOLUTION {
        // The geometric mean tries small margins first, whose searches are cheap.
        let middle = (low * high).sqrt();
        if measure(middle)?.lower_bound >= target_recall {
            high = middle;
        } else {
            low = middle;
        }
    }
    Some(high)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_margin_is_the_smallest_that_reaches_the_target_or_the_plateau() {
        let mut measure = |margin: f32| {
            let mean = (0.3 * margin).min(0.9);
            Some(Recall {
                mean,
                lower_bound: mean,
            })
        };
        for (min_margin, target, expected) in [(0.25, 0.6, 2.0), (2.5, 0.6, 2.5), (0.25, 0.97, 2.98)] {
            let margin = choose_margin(min_margin, target, &mut measure).unwrap();
            assert!((expected..expected + 0.11).contains(&margin), "{margin} for {target}");
        }
    }
}
