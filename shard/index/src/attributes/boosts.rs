//! Evaluates the boosts of a query. The *contribution* of a boost to a record's score is its weight times its strength.
//!
//! Exact contributions are computed for one record at a time, from doc values. To find the records with high totals
//! without visiting them, each boost also divides all rows into a few *levels* of similar contribution.

mod bit_slices;

use std::ops::RangeInclusive;
use std::sync::OnceLock;

use omma_cluster::plan::boosts::{Curve, to_seconds};
use omma_proto::v1::Boost;
use roaring::RoaringBitmap;

use self::bit_slices::BitSlices;
use super::doc_values::{ColumnValues, DocValue, RowBatch};
use super::{AttributeIndex, RecordStore, Selection, row_sets};

/// The number of levels of a boost by a number or a timestamp. Each level costs one range query.
const CURVE_LEVELS: u32 = 8;
/// A search among at most this many records uses a single level, because scoring them all costs less than the range
/// queries.
const MAX_RECORDS_WITHOUT_LEVELS: usize = 1_000;
/// The range queries cost more in a large index, so the same applies to less than `1 / FEW_RECORDS_DIVISOR` of it.
const FEW_RECORDS_DIVISOR: usize = 256;
/// Upper bounds are rounded up to this many steps between the lowest and the highest one.
const BOUND_STEPS: f32 = 128.0;

/// A snapshot of the boosts of the eligible records. It holds no lock, and later changes of the index do not affect
/// it.
pub struct Boosts {
    eligible: Selection,
    scorers: Vec<Scorer>,
    upper_bounds: OnceLock<UpperBounds>,
}

impl Boosts {
    /// Returns the contribution of each boost to a record's score, in the order of the query.
    pub fn contributions(&self, key: u64) -> impl Iterator<Item = f32> {
        let row = self.eligible.keys.row_of(key);
        self.scorers
            .iter()
            .map(move |scorer| row.map_or(0.0, |row| scorer.contribution(row)))
    }

    /// Returns the sum of a record's contributions.
    pub fn total(&self, key: u64) -> f32 {
        if self.scorers.is_empty() {
            return 0.0;
        }
        self.contributions(key).sum()
    }

    /// Returns the total of each record in `batch`.
    pub fn totals(&self, batch: &RowBatch) -> Vec<f32> {
        let mut totals = vec![0.0; batch.rows.len()];
        for scorer in &self.scorers {
            for (total, strength) in totals.iter_mut().zip(scorer.strength.evaluate_batch(batch)) {
                *total += scorer.weight * strength;
            }
        }
        totals
    }

    /// Returns a range that contains the total of every eligible record.
    pub fn bounds(&self) -> RangeInclusive<f32> {
        let mut min = 0.0;
        let mut max = 0.0;
        for Scorer { levels, .. } in &self.scorers {
            min += levels.first().map_or(0.0, |level| level.min);
            max += levels.last().map_or(0.0, |level| level.max);
        }
        min..=max
    }

    /// Selects all eligible records whose totals exceed `threshold`. The selection may also contain records that fall
    /// short by about one level of each boost.
    pub fn above(&self, threshold: f32) -> Selection {
        let bounds = self.upper_bounds.get_or_init(|| UpperBounds::new(&self.scorers));
        if threshold < bounds.lowest {
            return self.eligible.clone();
        }

        let steps = (threshold - bounds.lowest) / bounds.step_size;
        Selection {
            rows: bounds.steps.greater_than(steps as u32),
            keys: self.eligible.keys.clone(),
            generation: self.eligible.generation,
        }
    }
}

/// Computes the contributions of one boost.
struct Scorer {
    weight: f32,
    strength: Strength,
    /// A partition of the eligible rows, in ascending order of contribution. No level is empty.
    levels: Vec<Level>,
}

/// The source of a boost's strength, which is a number from 0 to 1 for each row.
enum Strength {
    Filter(RoaringBitmap),
    Curve(Curve, ColumnValues),
}

impl Strength {
    fn evaluate(&self, row: u32) -> f32 {
        match self {
            Self::Filter(rows) => f32::from(rows.contains(row)),
            Self::Curve(curve, values) => evaluate_curve(curve, &values.get(row)),
        }
    }

    fn evaluate_batch(&self, batch: &RowBatch) -> Vec<f32> {
        match self {
            Self::Filter(_) => batch
                .rows
                .iter()
                .map(|row| row.map_or(0.0, |row| self.evaluate(row)))
                .collect(),
            Self::Curve(curve, values) => values.map_batch(batch, |value| evaluate_curve(curve, &value)),
        }
    }
}

fn evaluate_curve(curve: &Curve, value: &DocValue) -> f32 {
    match value {
        DocValue::Known(value) => curve.strength(value) as f32,
        // Only strings can be unknown, and they have no strength.
        DocValue::Unknown => 0.0,
    }
}

impl Scorer {
    fn new(weight: f32, strength: Strength, mut levels: Vec<Level>) -> Self {
        levels.retain(|level| !level.rows.is_empty());
        levels.sort_by(|a, b| a.max.total_cmp(&b.max));
        Self {
            weight,
            strength,
            levels,
        }
    }

    fn contribution(&self, row: u32) -> f32 {
        // Adding 0.0 turns -0.0 into 0.0.
        self.weight * self.strength.evaluate(row) + 0.0
    }
}

/// Rows whose contributions are between `min` and `max`.
struct Level {
    rows: RoaringBitmap,
    min: f32,
    max: f32,
}

impl Level {
    fn new(rows: RoaringBitmap, weight: f32, strengths: RangeInclusive<f32>) -> Self {
        let weakest = weight * strengths.start();
        let strongest = weight * strengths.end();
        Self {
            rows,
            min: weakest.min(strongest),
            max: weakest.max(strongest),
        }
    }
}

/// An upper bound on the total of each row: `lowest + steps * step_size`.
struct UpperBounds {
    lowest: f32,
    step_size: f32,
    steps: BitSlices,
}

impl UpperBounds {
    fn new(scorers: &[Scorer]) -> Self {
        let bound = |level: Option<&Level>| level.map_or(0.0, |level| level.max);
        let lowest: f32 = scorers.iter().map(|scorer| bound(scorer.levels.first())).sum();
        let highest: f32 = scorers.iter().map(|scorer| bound(scorer.levels.last())).sum();
        let step_size = ((highest - lowest) / BOUND_STEPS).max(f32::EPSILON);

        let mut steps = BitSlices::default();
        for Scorer { levels, .. } in scorers {
            let mut addend = BitSlices::default();
            for level in levels {
                let excess = level.max - bound(levels.first());
                addend.insert(&level.rows, (excess / step_size).ceil() as u32);
            }
            steps.add(addend);
        }
        Self {
            lowest,
            step_size,
            steps,
        }
    }
}

impl AttributeIndex {
    /// Prepares the evaluation of `boosts` for the `eligible` records, or else for all live records. The boosts'
    /// filters must be parsed, and their defaults filled in. For a few records, the result has looser bounds.
    pub fn boosts(&self, boosts: &[Boost], eligible: Option<&Selection>, records: Option<&dyn RecordStore>) -> Boosts {
        let max_without_levels = MAX_RECORDS_WITHOUT_LEVELS.max(self.keys.len() / FEW_RECORDS_DIVISOR);
        let level_count = match eligible {
            Some(eligible) if eligible.len() <= max_without_levels => 1,
            _ => CURVE_LEVELS,
        };
        let eligible = self.to_selection(self.scope_rows(eligible).into_owned());
        let scorers = boosts.iter().map(|boost| match Curve::from_boost(boost) {
            Some((attribute, curve)) => self.curve_scorer(boost.weight(), attribute, curve, level_count, &eligible),
            None => self.filter_scorer(boost, &eligible, records),
        });
        Boosts {
            scorers: scorers.collect(),
            eligible,
            upper_bounds: OnceLock::new(),
        }
    }

    fn filter_scorer(&self, boost: &Boost, eligible: &Selection, records: Option<&dyn RecordStore>) -> Scorer {
        let rows = match &boost.filter {
            Some(filter) => self.select_within(filter, Some(eligible), records).rows,
            None => RoaringBitmap::new(),
        };
        let levels = vec![
            Level::new(&eligible.rows - &rows, boost.weight(), 0.0..=0.0),
            Level::new(rows.clone(), boost.weight(), 1.0..=1.0),
        ];
        Scorer::new(boost.weight(), Strength::Filter(rows), levels)
    }

    fn curve_scorer(
        &self,
        weight: f32,
        attribute: &str,
        curve: Curve,
        level_count: u32,
        eligible: &Selection,
    ) -> Scorer {
        let min_strength = |level: u32| level as f32 / level_count as f32;
        let mut remaining = eligible.rows.clone();
        let mut levels = Vec::new();
        for level in (1..level_count).rev() {
            let rows = row_sets::restrict(
                self.rows_with_strength(attribute, curve, min_strength(level)),
                &remaining,
            );
            remaining -= &rows;
            levels.push(Level::new(rows, weight, min_strength(level)..=min_strength(level + 1)));
        }
        levels.push(Level::new(remaining, weight, 0.0..=min_strength(1)));

        Scorer::new(weight, Strength::Curve(curve, self.column_values(attribute)), levels)
    }

    /// Returns the rows that have a value with at least `min_strength`. The result may include removed rows.
    fn rows_with_strength(&self, attribute: &str, curve: Curve, min_strength: f32) -> RoaringBitmap {
        let row_count = self.keys.len();
        let locate = |x: f64| curve.locate(x, f64::from(min_strength));
        let Some(column) = self.columns.get(attribute) else {
            return RoaringBitmap::new();
        };
        if curve.takes_timestamps() {
            column
                .times
                .in_range(row_count, |(seconds, nanos)| locate(to_seconds(seconds, nanos)))
        } else {
            column.integers.in_range(row_count, |integer| locate(integer as f64))
                | column.floats.in_range(row_count, |float| locate(float.0))
                | column.number_lists.in_range(|member| locate(member.0))
        }
    }
}

#[cfg(test)]
mod tests;
