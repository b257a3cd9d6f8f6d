//! Builds the graph with usearch, which chooses the links. No other file names usearch. Its index stores the address of each embedding
//! instead of the embedding.
//!
//! After each batch of inserts the changed links are copied to [`Graph`]. Searches never call usearch: its `reserve` and `load` move
//! memory that its searches read (2.26.6).

use std::collections::HashSet;

use usearch::{Index, IndexOptions, MetricKind, ScalarKind, VectorType};

use super::engine_format;
use super::graph::Graph;
use super::quantize::dot_of_rows;
use super::rows::{Layout, View};
use super::{IndexConfig, IndexError};

/// Initial capacity; doubled when full.
const FIRST_CAPACITY: usize = 1024;
/// Size of an item of the engine, which is the address of an embedding.
pub(super) const ADDRESS: usize = size_of::<usize>();

/// Builds one graph. Its rows must not move while this lives.
pub(super) struct Builder {
    index: Index,
    config: IndexConfig,
    /// See [`Builder::levels`].
    levels: Vec<u8>,
    /// `false` until the engine has the restored graph.
    is_loaded: bool,
}

impl Builder {
    pub(super) fn new(config: &IndexConfig) -> Result<Self, IndexError> {
        if config.dimension == 0 || config.threads == 0 || config.expansion_add == 0 || config.expansion_search == 0 {
            return Err(IndexError::Config("dimension, threads and expansions must be at least 1"));
        }
        if config.connectivity < 2 {
            return Err(IndexError::Config("connectivity must be at least 2"));
        }
        let mut index = Index::new(&IndexOptions {
            dimensions: ADDRESS,
            metric: MetricKind::IP,
            quantization: ScalarKind::I8,
            connectivity: config.connectivity,
            expansion_add: config.expansion_add,
            expansion_search: 1,
            multi: false,
        })
        .map_err(engine_error)?;
        compare_by_address(&mut index, config.layout())?;
        Ok(Self { index, config: config.clone(), levels: Vec::new(), is_loaded: true })
    }

    /// A builder of a restored graph, of which it needs [`Builder::levels`].
    pub(super) fn restore(config: &IndexConfig, levels: Vec<u8>) -> Result<Self, IndexError> {
        let is_loaded = levels.iter().all(|levels| *levels == 0);
        Ok(Self { levels, is_loaded, ..Self::new(config)? })
    }

    /// How many levels the node of each row has; 0 if the row has none. There may be fewer of them than rows.
    pub(super) fn levels(&self) -> &[u8] {
        &self.levels
    }

    /// Loads a restored graph into the engine before the first insert: searches do not need it there.
    fn load(&mut self, view: &View, graph: &Graph) -> Result<(), IndexError> {
        if self.is_loaded {
            return Ok(());
        }
        let bytes = engine_format::write(&self.levels, self.config.connectivity, view, graph);
        self.index.load_from_buffer(&bytes).map_err(engine_error)?;
        // Loading resets these two to their defaults.
        self.index.change_expansion_add(self.config.expansion_add);
        compare_by_address(&mut self.index, self.config.layout())?;
        self.is_loaded = true;
        Ok(())
    }

    /// Inserts `rows` on up to `threads` threads, and copies the changed links to `graph`. Skips rows that are there already. After an
    /// error some rows may have been inserted. Returns the removed links (from, to); the rows that they led to are temporary entry
    /// points now.
    pub(super) fn insert(
        &mut self,
        view: &View,
        rows: &[usize],
        threads: usize,
        graph: &Graph,
    ) -> Result<Vec<(usize, usize)>, IndexError> {
        self.load(view, graph)?;
        let need = self.index.size() + rows.len();
        if need > self.index.capacity() {
            let capacity = need.max(2 * self.index.capacity()).max(FIRST_CAPACITY);
            self.index.reserve_capacity_and_threads(capacity, self.config.threads).map_err(engine_error)?;
        }
        let index = &self.index;
        in_parallel(rows, threads, |rows| {
            let new = rows.iter().filter(|row| !index.contains(**row as u64));
            new.copied().try_for_each(|row| {
                let address = view.address(row).to_ne_bytes().map(u8::cast_signed);
                index.add(row as u64, &address).map_err(engine_error)
            })
        })?;
        Ok(self.publish(view, rows, graph))
    }

    /// Copies the changed links: those of the new rows and of their neighbours.
    fn publish(&mut self, view: &View, rows: &[usize], graph: &Graph) -> Vec<(usize, usize)> {
        let links = |row: usize, level| {
            // All at once, so that the waits for memory overlap.
            let mut neighbours = self.index.neighbors(row as u64, level);
            let mut rows = vec![0; neighbours.total()];
            neighbours.drain_into(&mut rows);
            rows.into_iter().map(|row| row as u32)
        };
        let levels: Vec<(usize, usize)> = rows.iter().map(|row| (*row, self.index.level_of_key(*row as u64))).collect();
        let mut changed: HashSet<(usize, usize)> = HashSet::new();
        for (row, highest) in &levels {
            for level in 0..=*highest {
                changed.insert((*row, level));
                changed.extend(links(*row, level).map(|linked| (linked as usize, level)));
            }
        }
        let (mut removed, mut new) = (Vec::new(), Vec::with_capacity(changed.len()));
        for (row, level) in changed {
            let now: Vec<u32> = links(row, level).collect();
            if level == 0 {
                removed.extend(view.neighbours(row).filter(|to| !now.contains(&(*to as u32))).map(|to| (row, to)));
            }
            new.push((row, level, now));
        }
        let mut unlinked: Vec<usize> = removed.iter().map(|(_, to)| *to).collect();
        unlinked.sort_unstable();
        unlinked.dedup();
        graph.set_temporary_entry_points(unlinked);
        new.into_iter().for_each(|(row, level, links)| graph.link(view, row, level, links.into_iter()));
        let mut highest = self.levels.iter().copied().max().unwrap_or_default();
        self.levels.resize(view.len(), 0);
        for (row, level) in levels {
            self.levels[row] = level as u8 + 1;
            if self.levels[row] > highest {
                highest = self.levels[row];
                graph.set_entry_point(row);
            }
        }
        removed
    }
}

/// Sets a metric that compares the embeddings at two addresses.
#[allow(unsafe_code)]
fn compare_by_address(index: &mut Index, layout: Layout) -> Result<(), IndexError> {
    // SAFETY: the engine has items of `ADDRESS` bytes only, and calls the metric with pointers to two of them. Each is the address of a
    // row of this layout from `View::address`, and the rows live as long as the builder.
    let row = move |at: *const i8| unsafe { layout.row_at(at.cast::<usize>().read_unaligned()) };
    let distance = move |a, b| 1.0 - dot_of_rows(&row(a), &row(b));
    i8::change_metric(index, Box::new(distance)).map_err(engine_error)
}

fn engine_error(error: impl std::fmt::Display) -> IndexError {
    IndexError::Engine(error.to_string())
}

/// Splits `items` among up to `threads` threads, this one included, and runs `work` on each part.
pub(super) fn in_parallel<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(&[T]) -> Result<R, IndexError> + Sync,
) -> Result<Vec<R>, IndexError> {
    /// Fewer items are not worth another thread.
    const MIN_ITEMS_PER_THREAD: usize = 4;
    let part = items.len().div_ceil(threads.max(1)).max(MIN_ITEMS_PER_THREAD);
    let (mine, others) = items.split_at(part.min(items.len()));
    std::thread::scope(|scope| {
        let work = &work;
        let running: Vec<_> = others.chunks(part).map(|part| scope.spawn(move || work(part))).collect();
        let mine = work(mine);
        // Joins all threads before it returns the first error.
        let joined: Vec<_> = running
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|_| Err(IndexError::Engine("a worker thread panicked".into()))))
            .collect();
        std::iter::once(mine).chain(joined).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::super::rows::Rows;
    use super::*;

    #[test]
    fn the_engine_loads_the_links_that_it_chose() {
        let config = IndexConfig { connectivity: 4, ..IndexConfig::new(2) };
        let (rows, graph) = (Rows::new(config.layout()), Graph::default());
        (0..500u16).for_each(|i| assert!(rows.push(u64::from(i) + 1, &[f32::from(i).sin(), f32::from(i).cos()])));
        let (view, mut built) = (rows.view(), Builder::new(&config).unwrap());
        // Not all rows become nodes, and these not in their order.
        let nodes: Vec<usize> = (0..500).rev().filter(|row| row % 7 != 0).collect();
        built.insert(&view, &nodes, 2, &graph).unwrap();
        let mut restored = Builder::restore(&config, built.levels().to_vec()).unwrap();
        restored.load(&view, &graph).unwrap();
        assert_eq!(restored.index.size(), nodes.len());
        assert!(built.levels().iter().any(|levels| *levels > 2));
        for row in nodes {
            assert_eq!(restored.index.level_of_key(row as u64), built.index.level_of_key(row as u64));
            for level in 0..usize::from(built.levels()[row]) {
                let links = |builder: &Builder| builder.index.neighbors(row as u64, level).collect::<Vec<_>>();
                assert_eq!(links(&restored), links(&built), "row {row}, level {level}");
            }
        }
    }
}
