//! Replaces a part that has many removed rows, and its small neighbours, by one without them. The index answers meanwhile.

use std::ops::Range;
use std::sync::Arc;

use super::{LiveIndex, rows_of};
use crate::IndexError;
use crate::part::Part;

/// A rebuild is due once one of so many rows of a part is removed: searches still visit them.
const ONE_IN: usize = 4;
/// Fewer removed rows never make it due.
const MIN_REMOVED: usize = 64;
/// Rows that a rebuild inserts at once.
const CHUNK: usize = 1024;

impl LiveIndex {
    /// Whether enough vectors of a part were removed to make a rebuild worthwhile.
    pub fn needs_rebuild(&self) -> bool {
        self.parts().iter().any(|part| part.rows.removed() >= MIN_REMOVED.max(part.rows.len().div_ceil(ONE_IN)))
    }

    /// Approximate memory that [`LiveIndex::rebuild`] would take besides that of the index, in bytes.
    pub fn rebuild_bytes(&self) -> usize {
        let parts = self.parts();
        let living = |part: &Arc<Part>| part.rows.len().saturating_sub(part.rows.removed());
        let rows = &parts[0].rows;
        parts[self.next_to_rebuild(&parts)].iter().map(living).sum::<usize>()
            * (rows.layout.row_bytes() + rows.engine_bytes())
    }

    fn next_to_rebuild(&self, parts: &[Arc<Part>]) -> Range<usize> {
        let sizes: Vec<_> = parts.iter().map(|part| (part.rows.len(), part.rows.removed())).collect();
        // The largest part has a fifth of all rows.
        to_rebuild(&sizes, self.config.part_limit(rows_of(parts) / 5 * 4))
    }

    /// Rebuilds the part that gains most from it. Searches and writes continue. Calls `may_continue` often, which may do other work of this
    /// thread, also [`LiveIndex::link`] of this index. If it returns `false`, nothing changes, and the result is `false`.
    pub fn rebuild(&self, mut may_continue: impl FnMut() -> bool) -> Result<bool, IndexError> {
        // Meanwhile parts are only appended, so that their numbers stay.
        let (_successor, parts) = (self.successor.lock(), self.parts());
        let replaced = self.next_to_rebuild(&parts);
        let new = Part::new(&self.config, parts[0].rows.emptied());
        let mut copy = LiveRows { old: &parts[replaced.clone()], next: (0, 0), sources: Vec::new() };
        loop {
            let passed = copy.append_to(&new, |part| part.graph.indexed_rows());
            while new.link(CHUNK)? > 0 {
                if !may_continue() {
                    return Ok(false);
                }
            }
            // Few rows have entered the old graphs meanwhile: they can enter the new one after the swap.
            if passed <= CHUNK {
                break;
            }
        }
        copy.append_to(&new, |part| part.rows.len());
        let (_worker, mut current) = (self.worker.lock(), self.parts.write());
        // The write lock keeps inserts and removals out.
        copy.append_to(&new, |part| part.rows.len());
        copy.repeat_removals(&new);
        let is_needed = new.rows.len() > 0 || replaced.end == current.len();
        Arc::make_mut(&mut current).splice(replaced, is_needed.then(|| Arc::new(new)));
        Ok(true)
    }
}

/// The part that is most overdue, and as many of its neighbours as fit into `limit` rows with it. Each part is given by its rows, and how
/// many of them are removed.
fn to_rebuild(parts: &[(usize, usize)], limit: usize) -> Range<usize> {
    let urgency = |at: &usize| (parts[*at].1 >= MIN_REMOVED, 1000 * parts[*at].1 / parts[*at].0.max(1));
    let worst = (0..parts.len()).rev().max_by_key(urgency).unwrap_or(0);
    let fits = |run: Range<usize>| {
        parts
            .get(run)
            .is_some_and(|run| run.iter().map(|(rows, removed)| rows.saturating_sub(*removed)).sum::<usize>() <= limit)
    };
    let first = (0..worst).rev().take_while(|first| fits(*first..worst + 1)).last().unwrap_or(worst);
    first..(worst + 2..).take_while(|end| fits(first..*end)).last().unwrap_or(worst + 1)
}

/// Copies the rows of some parts that are not removed, in order.
struct LiveRows<'a> {
    old: &'a [Arc<Part>],
    /// The next part, and its next row.
    next: (usize, usize),
    /// The part and the row of each copy.
    sources: Vec<(u32, u32)>,
}

impl LiveRows<'_> {
    /// Goes on up to the first part whose `end` is before its last row, or to the last one. Returns the number of rows that it passed.
    fn append_to(&mut self, new: &Part, end: impl Fn(&Part) -> usize) -> usize {
        let mut passed = 0;
        loop {
            let (number, from) = self.next;
            let (end, view) = (end(&self.old[number]).max(from), self.old[number].rows.view());
            for row in (from..end).filter(|row| !view.is_removed(*row)) {
                if new.rows.append(view.key(row), &view.row(row)) {
                    self.sources.push((number as u32, row as u32));
                }
            }
            (passed, self.next) = (passed + end - from, (number, end));
            if end < view.len() || number + 1 == self.old.len() {
                return passed;
            }
            self.next = (number + 1, 0);
        }
    }

    /// Removes the copies of rows that were removed after they were copied.
    fn repeat_removals(&self, new: &Part) {
        let views: Vec<_> = self.old.iter().map(|part| part.rows.view()).collect();
        for (view, row) in self.sources.iter().map(|(part, row)| (&views[*part as usize], *row as usize)) {
            if view.is_removed(row) {
                new.rows.remove(view.key(row));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_emptiest_part_is_rebuilt_with_the_neighbours_that_fit() {
        assert_eq!(to_rebuild(&[(0, 0)], 1_000), 0..1);
        assert_eq!(to_rebuild(&[(1_000, 300), (1_000, 500), (1_000, 0)], 1_000), 1..2);
        assert_eq!(to_rebuild(&[(1_000, 0), (200, 0), (1_000, 500), (300, 0), (9, 0)], 1_000), 1..4);
        assert_eq!(to_rebuild(&[(1_000, 250), (1_000, 0), (10, 10)], 1_000), 0..1, "a few removed rows are not urgent");
    }
}
