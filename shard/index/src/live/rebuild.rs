//! Replaces segments by a new one while the index answers: to drop removed rows, to merge small segments, or to change the codec. The
//! new one has its own center.

use std::ops::Range;
use std::sync::Arc;

use super::{LiveIndex, Stored, rows_of, sample};
use crate::IndexError;
use crate::codec::{Codec, code_bytes};
use crate::graph::builder;
use crate::rows::{Rows, row_bytes};
use crate::segment::Segment;

/// A segment is worn once one of so many rows is removed: searches still visit them.
const ONE_IN: usize = 4;
/// Fewer removed rows never make it so.
const MIN_REMOVED: usize = 64;
/// Rows that a rebuild copies or links at once.
const CHUNK: usize = 1024;
/// The fewest and the most rows whose mean becomes the center of codes.
const MIN_ROWS: usize = 128;
const SAMPLE: usize = 2_000;
/// An early changeover comes at this fraction of the usual size.
const EARLY: usize = 32;

impl LiveIndex {
    /// Whether it keeps codes, whose scores are only estimates.
    pub fn has_codes(&self) -> bool {
        self.segments().iter().any(|segment| segment.rows.codec.is_codes())
    }

    /// Changes over to codes if that saves enough memory, or much sooner if it `is_urgent`. That takes seconds. Returns whether it did.
    pub fn shorten_if_due(&self, is_urgent: bool) -> bool {
        let segments = self.segments();
        let least = self.config.codes_above_bytes / if is_urgent { EARLY } else { 1 };
        let rows = rows_of(&segments);
        let is_done = segments.iter().all(|segment| segment.rows.codec.is_codes());
        // During a rebuild it has to wait.
        if is_done || rows < MIN_ROWS || rows * self.saved_per_row() < least || self.successor.is_locked() {
            return false;
        }
        drop(segments);
        tracing::info!(rows, "an index changes over to short codes, to save memory");
        self.change_codec::<IndexError>(true, &|_| Ok(Vec::new()), &mut || true) == Ok(true)
    }

    /// If it has codes although it is clearly too small to need them: the bytes that it would take without.
    pub fn bytes_without_needless_codes(&self) -> Option<usize> {
        let rows = rows_of(&self.segments());
        let is_small = rows * self.saved_per_row() < self.config.codes_above_bytes / 4 * 3;
        (is_small && self.has_codes()).then(|| rows * self.bytes_to_build(&Codec::bytes(&self.config)))
    }

    /// Replaces its codes by the embeddings; otherwise like [`LiveIndex::rebuild`].
    ///
    /// # Errors
    /// Fails like [`LiveIndex::rebuild`].
    pub fn lengthen<E: From<IndexError>>(
        &self,
        stored: Stored<E>,
        mut may_continue: impl FnMut() -> bool,
    ) -> Result<bool, E> {
        self.change_codec(false, stored, &mut may_continue)
    }

    fn saved_per_row(&self) -> usize {
        row_bytes(Codec::bytes(&self.config).widths()).saturating_sub(row_bytes((code_bytes(self.config.dimension), 0)))
    }

    /// Memory for each row: itself, the builder, and two copies of its links.
    fn bytes_to_build(&self, codec: &Codec) -> usize {
        row_bytes(codec.widths()) + 2 * builder::bytes_per_row(&self.config)
    }

    /// If a rebuild is due: the approximate memory that it takes besides that of the index, in bytes.
    pub fn rebuild_bytes(&self) -> Option<usize> {
        let segments = self.segments();
        let run = &segments[self.overdue(&segments)?];
        Some(
            run.iter()
                .map(|segment| living(&segment.rows) * self.bytes_to_build(&segment.rows.codec))
                .sum(),
        )
    }

    fn overdue(&self, segments: &[Arc<Segment>]) -> Option<Range<usize>> {
        let sizes = Vec::from_iter(
            segments
                .iter()
                .map(|segment| (living(&segment.rows), segment.rows.removed())),
        );
        overdue(&sizes, self.config.segment_rows)
    }

    /// Rebuilds the segments that gain most from it. Searches and writes continue. Calls `may_continue` often, which may do other work of
    /// this thread, also [`LiveIndex::link`] of this index. If that returns `false`, so does this.
    ///
    /// # Errors
    /// Fails if `stored` cannot read the embeddings, or if the graph cannot be built.
    pub fn rebuild<E: From<IndexError>>(
        &self,
        stored: Stored<E>,
        mut may_continue: impl FnMut() -> bool,
    ) -> Result<bool, E> {
        // Meanwhile segments are only appended, so that their numbers stay.
        let (_successor, segments) = (self.successor.lock(), self.segments());
        let Some(run) = self.overdue(&segments) else {
            return Ok(true);
        };
        let codec = self.codec_for(&segments[run.clone()], segments[run.start].rows.codec.is_codes());
        drop(segments);
        self.replace(run, codec, false, stored, &mut may_continue)
    }

    /// One segment after the other, the last one first. They keep their links.
    fn change_codec<E: From<IndexError>>(
        &self,
        to_codes: bool,
        stored: Stored<E>,
        may_continue: &mut dyn FnMut() -> bool,
    ) -> Result<bool, E> {
        let _successor = self.successor.lock();
        while let Some(at) = self
            .segments()
            .iter()
            .rposition(|segment| segment.rows.codec.is_codes() != to_codes)
        {
            let segments = self.segments();
            // The last segment may be too young for a center of its own.
            let codec = self.codec_for(
                &segments[if segments[at].rows.len() < MIN_ROWS { 0 } else { at }..],
                to_codes,
            );
            drop(segments);
            if !self.replace(at..at + 1, codec, true, stored, may_continue)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The codec for rows like those of `segments`.
    pub(super) fn codec_for(&self, segments: &[Arc<Segment>], of_codes: bool) -> Codec {
        if !of_codes {
            return Codec::bytes(&self.config);
        }
        let mut sum = vec![0.0; self.config.dimension];
        let mut count = 0.0f32;
        for (rows, row) in sample(segments, SAMPLE, 0).filter(|(rows, row)| !rows.is_removed(*row)) {
            sum.iter_mut()
                .zip(rows.embedding(row))
                .for_each(|(sum, own)| *sum += own);
            count += 1.0;
        }
        Codec::codes(sum.into_iter().map(|sum| sum / count.max(1.0)).collect())
    }

    /// Replaces a `run` of segments by one with this `codec`. One that `keeps_links` also keeps its removed rows.
    fn replace<E: From<IndexError>>(
        &self,
        run: Range<usize>,
        codec: Codec,
        keeps_links: bool,
        stored: Stored<E>,
        may_continue: &mut dyn FnMut() -> bool,
    ) -> Result<bool, E> {
        let mut segments = self.segments.write();
        let was_last = run.end == segments.len();
        if was_last {
            Arc::make_mut(&mut segments).push(Arc::new(Segment::new(Rows::new(codec.clone()))));
        }
        let old = segments[run.clone()].to_vec();
        let new = Segment::new(Rows::new(codec));
        drop(segments);
        let mut removed = Vec::from_iter(old.iter().map(|old| if keeps_links { 0 } else { old.rows.removed() }));
        for old in &old {
            let wanted = Vec::from_iter((0..old.rows.len()).filter(|row| keeps_links || !old.rows.is_removed(*row)));
            for (number, of_key) in wanted.chunk_by(|a, b| old.rows.key(*a) == old.rows.key(*b)).enumerate() {
                copy(&old.rows, of_key, &new.rows, stored)?;
                if number % CHUNK == 0 && !may_continue() {
                    return Ok(false);
                }
            }
        }
        while !keeps_links && (new.link(&self.config, CHUNK)? > 0 || new.publish(&self.config, 1, CHUNK)?) {
            if !may_continue() {
                return Ok(false);
            }
        }
        let mut repeat_removals = || {
            for (old, done) in old.iter().zip(&mut removed) {
                let keys = old.rows.removed_since(*done);
                *done += keys.len();
                keys.into_iter().for_each(|key| new.rows.remove(key));
            }
        };
        repeat_removals();
        let _worker = self.worker.lock();
        if keeps_links {
            new.take_links(&old[0]);
        }
        // The write lock keeps inserts and removals out.
        let mut segments = self.segments.write();
        repeat_removals();
        self.tuner.note_changes(2 * new.rows.len());
        // Each segment costs a walk. So the new one takes the rows that have come meanwhile, unless they have links, and grows on.
        let later = &segments[run.end..];
        let is_last =
            (rows_of(later) == 0 || was_last && matches!(later, [only] if only.linked() == 0)) && new.can_grow();
        later
            .iter()
            .filter(|_| is_last)
            .for_each(|later| append_all(&later.rows, &new.rows));
        let end = if is_last { segments.len() } else { run.end };
        let is_needed = is_last || new.rows.len() > 0;
        Arc::make_mut(&mut segments).splice(run.start..end, is_needed.then(|| Arc::new(new)));
        Ok(true)
    }
}

fn living(rows: &Rows) -> usize {
    rows.len().saturating_sub(rows.removed())
}

/// Both have the same codec.
fn append_all(from: &Rows, to: &Rows) {
    (0..from.len()).for_each(|row| _ = to.append(from.key(row), &from.row(row)));
    from.removed_since(0).into_iter().for_each(|key| to.remove(key));
}

/// Copies the rows of one key. Codes are made from the stored embeddings, unless the key is about to be removed.
fn copy<E>(from: &Rows, rows: &[usize], to: &Rows, stored: Stored<E>) -> Result<(), E> {
    let key = from.key(rows[0]);
    let exact = if from.codec.is_codes() {
        stored(key)?
    } else {
        Vec::new()
    };
    for (at, row) in rows.iter().enumerate() {
        match exact.get(at) {
            Some(embedding) => to.push(key, embedding),
            None if from.codec.is_codes() || to.codec.is_codes() => to.push(key, &from.embedding(*row)),
            None => to.append(key, &from.row(*row)),
        };
    }
    Ok(())
}

/// The most worn segment, or else two sealed ones that can be merged; with the neighbors that can join. Each segment is given by its
/// living and its removed rows. A merged one has at most `limit` rows.
fn overdue(segments: &[(usize, usize)], limit: usize) -> Option<Range<usize>> {
    // Each rebuild is followed by a checkpoint of all segments, which a few removed rows are not worth.
    let least = MIN_REMOVED.max(
        segments
            .iter()
            .map(|(living, removed)| living + removed)
            .sum::<usize>()
            .min(limit)
            / 8,
    );
    let is_worn =
        |(_, (living, removed)): &(usize, &(usize, usize))| *removed >= least.max((living + removed).div_ceil(ONE_IN));
    let worn = segments
        .iter()
        .enumerate()
        .filter(is_worn)
        .min_by_key(|(_, (living, removed))| 1000 * living / removed);
    // Segments of very different sizes stay apart, so that a row is not rebuilt again and again.
    let joins = |a: usize, b: usize| a + b <= limit && a.max(b) <= 4 * a.min(b) + CHUNK;
    let small = || {
        segments[..segments.len() - 1]
            .windows(2)
            .position(|pair| joins(pair[0].0, pair[1].0))
    };
    let first = worn.map(|(at, _)| at).or_else(small)?;
    let mut run = first..first + 1;
    let mut rows = segments[first].0;
    let neighbors = |run: &Range<usize>| {
        [run.end, run.start.wrapping_sub(1)]
            .into_iter()
            .filter(|at| *at < segments.len())
    };
    while let Some(at) = neighbors(&run).find(|at| joins(rows, segments[*at].0)) {
        (run, rows) = (run.start.min(at)..run.end.max(at + 1), rows + segments[at].0);
    }
    Some(run)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worn_and_small_segments_are_rebuilt_with_the_neighbors_that_fit() {
        assert_eq!(overdue(&[(0, 0)], 1_000), None);
        assert_eq!(overdue(&[(700, 300), (500, 500), (1_000, 0)], 1_000), Some(1..2));
        assert_eq!(
            overdue(&[(1_000, 0), (200, 0), (400, 600), (300, 0), (9, 0)], 1_000),
            Some(1..5)
        );
        assert_eq!(
            overdue(&[(50_000, 0), (2_000, 0), (3_000, 0), (30_000, 0)], 100_000),
            Some(1..3)
        );
        assert_eq!(
            overdue(&[(3_000, 0), (2_000, 0)], 100_000),
            None,
            "the last one still grows"
        );
        assert_eq!(
            overdue(&[(90_000, 0), (100, 5_000)], 100_000),
            None,
            "a few removed rows are not urgent"
        );
    }
}
