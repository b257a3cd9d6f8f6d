//! The graph that searches read. Links of the ground level are stored beside the embeddings, the few upper ones here.
//! [`super::builder`] copies links from usearch into it. Searches take no lock that it holds for long.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;

use super::beam_search::{BeamSearch, BestRows, Scored};
use super::lists::{MEMBER_EF, NODE_EF};
use super::query::Query;
use super::rows::View;

/// Candidates of a quick search, which is enough to reach nearly every row.
pub(super) const QUICK_EF: usize = 24;
/// Repair links that lead to a row.
const LINKS: usize = 3;
/// Cosine of nearly equal rows, such as frames of a film.
const NEARLY_EQUAL: f32 = 0.995;

/// Links and entry points for rows that usearch has left unreachable.
#[derive(Debug, Clone, Default)]
pub(super) struct RepairLinks {
    /// Links by row.
    pub(super) links: HashMap<u32, Vec<u32>>,
    /// Each search also begins at these: no other row near them can be reached.
    entry_points: Vec<u32>,
    /// The number of both.
    pub(super) count: usize,
}

impl RepairLinks {
    /// Links (from, to). An entry point leads to itself.
    pub(super) fn pairs(&self) -> impl Iterator<Item = (u32, u32)> {
        let links = self.links.iter().flat_map(|(from, rows)| rows.iter().map(|to| (*from, *to)));
        links.chain(self.entry_points.iter().map(|row| (*row, *row)))
    }
}

/// The upper levels, the entry points, and the number of rows that the graph covers.
#[derive(Default)]
pub(super) struct Graph {
    /// The graph covers the rows before this one.
    indexed_rows: AtomicUsize,
    upper: RwLock<UpperLevels>,
    extra: RwLock<Arc<RepairLinks>>,
    /// Exact duplicates, by one row with the same embedding. Only that one is a node: hundreds of equal nodes would link to each
    /// other only, and cut off the rest.
    pub(super) copies: RwLock<HashMap<u32, Vec<u32>>>,
}

#[derive(Default)]
struct UpperLevels {
    /// The entry point: a row of the highest level.
    entry: Option<usize>,
    /// Links by row, for each level above the ground.
    levels: Vec<HashMap<u32, Box<[u32]>>>,
    /// Temporary entry points of the last batch of inserts.
    unlinked: Arc<Unlinked>,
}

/// Rows that lost an incoming link: they are entry points until they are known to be reachable. A running search also visits those of
/// later batches, so that it misses no row that was reachable when it began.
#[derive(Default)]
struct Unlinked {
    rows: Vec<usize>,
    next: OnceLock<Arc<Unlinked>>,
}

impl Graph {
    pub(super) fn indexed_rows(&self) -> usize {
        self.indexed_rows.load(Ordering::Acquire)
    }

    /// Call this once searches reach all rows before `count`.
    pub(super) fn set_indexed_rows(&self, count: usize) {
        self.indexed_rows.store(count, Ordering::Release);
    }

    /// Replaces the links of a row on a level; 0 is the ground.
    pub(super) fn link(&self, view: &View, row: usize, level: usize, rows: impl Iterator<Item = u32>) {
        let Some(above) = level.checked_sub(1) else { return view.set_links(row, rows) };
        let (rows, mut upper) = (rows.collect(), self.upper.write());
        if upper.levels.len() <= above {
            upper.levels.resize_with(above + 1, HashMap::new);
        }
        upper.levels[above].insert(row as u32, rows);
    }

    /// The rows that a row links to on a level.
    pub(super) fn links(&self, view: &View, row: usize, level: usize) -> Vec<u32> {
        let Some(above) = level.checked_sub(1) else { return view.neighbours(row).map(|row| row as u32).collect() };
        let upper = self.upper.read();
        upper
            .levels
            .get(above)
            .and_then(|level| level.get(&(row as u32)))
            .map(|links| links.to_vec())
            .unwrap_or_default()
    }

    pub(super) fn entry_point(&self) -> Option<usize> {
        self.upper.read().entry
    }

    /// Makes `row`, which is on the highest level, the entry point.
    pub(super) fn set_entry_point(&self, row: usize) {
        self.upper.write().entry = Some(row);
    }

    /// Adds [`RepairLinks::pairs`].
    pub(super) fn add_extra(&self, pairs: impl IntoIterator<Item = (u32, u32)>) {
        let mut pairs = pairs.into_iter().peekable();
        if pairs.peek().is_none() {
            // Searches may use what would be copied.
            return;
        }
        let mut extra = self.extra.write();
        let RepairLinks { links, entry_points, count } = Arc::make_mut(&mut extra);
        for (from, to) in pairs {
            let rows = if from == to { &mut *entry_points } else { links.entry(from).or_default() };
            if !rows.contains(&to) {
                rows.push(to);
                *count += 1;
            }
        }
    }

    /// Replaces the temporary entry points. Call this before links to `rows` are removed.
    pub(super) fn set_temporary_entry_points(&self, rows: Vec<usize>) {
        let next = Arc::new(Unlinked { rows, next: OnceLock::new() });
        let mut upper = self.upper.write();
        let last = std::mem::replace(&mut upper.unlinked, next.clone());
        // `next` was empty: only this function sets it, under the lock.
        last.next.get_or_init(|| next);
        drop(upper);
        // A search that sees a changed link also sees these rows.
        fence(Ordering::Release);
    }

    pub(super) fn extra(&self) -> Arc<RepairLinks> {
        self.extra.read().clone()
    }

    /// Returns the best rows; `None` if the walk rejected too many.
    pub(super) fn search(&self, walk: &BeamSearch<'_>) -> Option<BestRows> {
        let mut unlinked = self.upper.read().unlinked.clone();
        // Read after `unlinked`: a row is in either until links lead to it.
        let extra = self.extra();
        let mut entries = self.entries(walk, &extra, true);
        entries.extend(&unlinked.rows);
        walk.run(&extra.links, entries, || {
            fence(Ordering::Acquire);
            unlinked = unlinked.next.get()?.clone();
            Some(unlinked.rows.clone())
        })
    }

    /// The permanent entry points. A `wide` search of codes has more of them.
    fn entries(&self, walk: &BeamSearch<'_>, extra: &RepairLinks, wide: bool) -> Vec<usize> {
        let upper = self.upper.read();
        let entry = upper.entry.filter(|row| *row < walk.view.len()).map(|entry| upper.descend(walk, entry));
        let more =
            entry.filter(|_| wide && walk.view.quantiser().is_some()).map(|entry| upper.search_lowest(walk, entry));
        entry
            .into_iter()
            .chain(more.into_iter().flatten())
            .chain(extra.entry_points.iter().map(|row| *row as usize))
            .collect()
    }

    /// `None` if a search for a row's own embedding finds the row, or only rows that are equally near. Otherwise the [`RepairLinks::pairs`] that
    /// are missing: links from the nearest rows that it finds, or an entry point if later searches might not visit these.
    pub(super) fn repair_links_for(&self, view: &View, row: usize, ef: usize) -> Option<Vec<(u32, u32)>> {
        let query = Query::of_row(view, row);
        let own = query.score(&view.row(row));
        // Rejecting the row ends the search as soon as it finds it.
        let is_other = |other: usize| other != row;
        let (extra, mut quick, mut found) = (self.extra(), Vec::new(), Vec::new());
        for (ef, wide) in [(QUICK_EF.min(ef), false), (ef, true)] {
            let walk =
                BeamSearch { view, query: &query, ef, accept: Some(&is_other), max_rejected: 0, only_nodes: false };
            let best = walk.run(&extra.links, self.entries(&walk, &extra, wide), || None)?;
            let rows = best.into_rows().map(|other| Scored::new(other, query.score(&view.row(other))));
            quick = std::mem::replace(&mut found, rows.collect());
            // The tolerance covers rounding.
            if found.len() == ef && found.iter().all(|other| other.score() >= own - 1e-5) {
                return None;
            }
        }
        found.sort_unstable_by(|a, b| b.cmp(a));
        // Links lead to the row as long as searches for it visit a row that they come from, quick ones, too: these rows must be clearly
        // nearer than others.
        let distance = |place: usize| found.get(place).map_or(0.0, |other| own - other.score());
        let can_link = found.len() == ef
            && distance(0) > (1.0 - NEARLY_EQUAL) * own
            && distance(ef - 1) > 1.2 * distance(LINKS)
            && (view.quantiser().is_some() || found.iter().take(LINKS).any(|from| quick.contains(from)))
            && view.neighbours(row).all(|other| own - query.score(&view.row(other)) >= distance(0));
        // Only nodes have lists to keep such links in.
        let nodes = found.iter().map(|from| from.row()).filter(|from| can_link && !view.is_member(*from));
        let mut from: Vec<usize> = nodes.take(LINKS).collect();
        from.extend(from.is_empty().then_some(row));
        Some(from.into_iter().map(|from| (from as u32, row as u32)).collect())
    }

    /// Whether links lead from one row to another, each step nearer to it, so that a search for the latter that visits the former finds
    /// it. `false` if that is not certain: of many nearly equal rows a search keeps too few to visit each step.
    pub(super) fn leads_to(view: &View, from: usize, to: usize) -> bool {
        let score = |row| Scored::new(row, view.dot_of_rows(row, to));
        let mut nearest = score(from);
        while nearest.score() < NEARLY_EQUAL {
            let links = || view.neighbours(nearest.row());
            if links().any(|row| row == to) {
                return true;
            }
            links().for_each(|row| view.prefetch(row));
            match links().map(score).max().filter(|next| next.score() > nearest.score()) {
                Some(next) => nearest = next,
                None => return false,
            }
        }
        false
    }

    /// The rows of the graph that a quick search finds nearest to another row, best first. For a member, only nodes.
    pub(super) fn nearest_to(&self, view: &View, row: usize) -> Vec<Scored> {
        let (query, only_nodes) = (Query::of_row(view, row), view.is_member(row));
        let ef = view.quantiser().map_or(QUICK_EF, |_| if only_nodes { MEMBER_EF } else { NODE_EF });
        let walk = BeamSearch { view, query: &query, ef, accept: None, max_rejected: usize::MAX, only_nodes };
        let mut found = self.search(&walk).map(BestRows::into_sorted).unwrap_or_default();
        found.retain(|found| found.row() != row && !(only_nodes && view.is_member(found.row())));
        found
    }

    /// Approximate memory without the rows, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        let upper = self.upper.read();
        let links = upper.levels.iter().flat_map(HashMap::values).map(|rows| 40 + size_of_val(&**rows)).sum::<usize>();
        let copies = self.copies.read().values().map(|rows| 48 + size_of_val(rows.as_slice())).sum::<usize>();
        links + copies + self.extra.read().links.values().map(|rows| 48 + size_of_val(rows.as_slice())).sum::<usize>()
    }
}

impl UpperLevels {
    /// The best rows of the lowest of these levels. Among large clusters that are all about equally far apart, a greedy descent often
    /// ends in the wrong one, and no link of the ground level leads out of that. Here the clusters are still small.
    fn search_lowest(&self, walk: &BeamSearch<'_>, entry: usize) -> Vec<usize> {
        let Some(level) = self.levels.first() else { return Vec::new() };
        let links = |row: usize, out: &mut Vec<usize>| {
            out.extend(level.get(&(row as u32)).map_or(&[][..], |rows| rows).iter().map(|row| *row as usize));
        };
        let walk = BeamSearch { ef: (walk.ef / 2).clamp(32, 128), accept: None, ..*walk };
        walk.follow(links, drop, vec![entry], || None).into_iter().flat_map(BestRows::into_rows).collect()
    }

    /// Descends greedily through the upper levels, and returns the row at which the search of the ground level begins.
    fn descend(&self, walk: &BeamSearch<'_>, entry: usize) -> usize {
        let mut best = walk.estimate(entry);
        for level in self.levels.iter().rev() {
            loop {
                let links = level.get(&(best.row() as u32)).map(|rows| &**rows).unwrap_or_default();
                let there = links.iter().map(|row| *row as usize).filter(|row| *row < walk.view.len());
                there.clone().for_each(|row| walk.view.prefetch(row));
                match there.map(|row| walk.estimate(row)).max().filter(|next| *next > best) {
                    Some(next) => best = next,
                    None => break,
                }
            }
        }
        best.row()
    }
}
