//! Runs searches, writes and maintenance concurrently, and checks the results of the searches.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use rand::RngExt;

use super::data::clustered;
use super::*;

const DIMENSION: usize = 24;
const RECORD_COUNT: usize = 3_000;
/// The writer waits while more vectors than this are unindexed, so that it overlaps with many rounds of maintenance.
const MAX_BACKLOG: usize = 500;

struct StressTest<'a> {
    fixture: Fixture<'a>,
    /// The records that a search must find. A record leaves this set before it is removed from the index.
    live_records: RwLock<BTreeSet<usize>>,
    is_done: AtomicBool,
}

impl StressTest<'_> {
    fn is_running(&self) -> bool {
        !self.is_done.load(Ordering::SeqCst)
    }

    fn is_live(&self, record: usize) -> bool {
        self.live_records.read().contains(&record)
    }

    fn random_live_record(&self, rng: &mut SmallRng) -> Option<usize> {
        let start = rng.random_range(0..RECORD_COUNT);
        let records = self.live_records.read();
        records.range(start..).next().or(records.first()).copied()
    }

    fn run_searcher(&self, rng: &mut SmallRng) {
        while self.is_running() {
            let removed_keys: Vec<u64> = self.fixture.removed_records.lock().iter().copied().map(key).collect();
            let Some(record) = self.random_live_record(rng) else {
                continue;
            };
            let hits = self.fixture.top_keys(&self.fixture.vectors[record], 3);
            assert!(
                !hits.iter().any(|hit| removed_keys.contains(hit)),
                "a removed key is among {hits:?}"
            );
            // The record may have been removed during the search.
            let is_found = hits.first() == Some(&key(record));
            assert!(
                is_found || !self.is_live(record),
                "{record} is lost: {:?}",
                self.fixture.index.stats()
            );
        }
    }

    fn run_writer(&self, rng: &mut SmallRng) {
        for record in 0..RECORD_COUNT {
            self.fixture.insert([record]);
            self.live_records.write().insert(record);
            if rng.random_bool(0.35) {
                let victim = self.random_live_record(rng).unwrap();
                self.live_records.write().remove(&victim);
                self.fixture.remove([victim]);
            }

            if rng.random_bool(0.02) {
                std::thread::sleep(Duration::from_millis(1));
            }
            while self.is_running() && self.fixture.index.stats().unindexed > MAX_BACKLOG {
                std::thread::sleep(Duration::from_millis(1));
            }
        }
    }

    /// Exports, rebuilds and indexes until the writer has finished and no work is left. Returns the number of rebuilds.
    fn run_maintenance(&self, rng: &mut SmallRng, is_writer_finished: impl Fn() -> bool) -> usize {
        let mut rebuild_count = 0;
        loop {
            let was_writer_finished = is_writer_finished();
            let records: Vec<usize> = (0..20).filter_map(|_| self.random_live_record(rng)).collect();
            let restarted = self.fixture.restarted();
            for record in records {
                assert!(
                    restarted.finds(record) || !self.is_live(record),
                    "the export lacks {record}"
                );
            }

            if self.fixture.is_rebuild_due() {
                assert!(self.fixture.rebuild(|| {
                    self.fixture.index_pending(50);
                    self.fixture.merge_small_segments();
                    true
                }));
                rebuild_count += 1;
            }
            let has_more_work = self.fixture.index_pending(rng.random_range(1..600)) || self.fixture.is_rebuild_due();
            if was_writer_finished && !has_more_work {
                return rebuild_count;
            }
        }
    }
}

fn run(seed: u64, config: IndexConfig) {
    let rng = &mut seeded_rng(seed);
    let vectors = clustered(rng, RECORD_COUNT, DIMENSION, 40);
    let test = &StressTest {
        fixture: Fixture::empty(&vectors, IndexConfig { threads: 4, ..config }),
        live_records: RwLock::default(),
        is_done: AtomicBool::new(false),
    };
    let rebuild_count = std::thread::scope(|scope| {
        for searcher in 1..=4_u64 {
            scope.spawn(move || test.run_searcher(&mut seeded_rng(seed ^ searcher)));
        }
        let writer = scope.spawn(move || test.run_writer(&mut seeded_rng(seed ^ 99)));
        // The other threads must also stop after a panic, or the test would hang.
        let result = catch_unwind(AssertUnwindSafe(|| test.run_maintenance(rng, || writer.is_finished())));
        test.is_done.store(true, Ordering::SeqCst);
        result.unwrap()
    });

    assert!(rebuild_count > 0);
    assert_eq!(test.fixture.index.stats().unindexed, 0);
    assert_eq!(test.fixture.live_count(), test.live_records.read().len());
    test.fixture.assert_finds_only_live(0..RECORD_COUNT);
}

/// `OMMA_SEED` repeats the writes of a run, but not the scheduling of its threads.
#[test]
fn live_vectors_are_found_and_removed_ones_are_not() {
    let seed = random_seed();
    run(seed, hnsw_config(DIMENSION));
    run(
        seed,
        IndexConfig {
            ivf_threshold: 600,
            ..ivf_config(DIMENSION)
        },
    );
    run(
        seed,
        IndexConfig {
            max_segment_size: 300,
            ..ivf_config(DIMENSION)
        },
    );
}
