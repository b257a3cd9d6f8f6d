//! Searches, writes and background work on one index at once, with its invariants checked all the while.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::data::clustered;
use super::*;

const DIMENSION: usize = 24;
const COUNT: usize = 3_000;

/// Which vectors a search must find, and which it must not.
#[derive(Default)]
struct Model {
    /// Inserted and not removed. An entry leaves before `remove` is called, so that what is here must be found.
    live: RwLock<BTreeSet<usize>>,
    /// `remove` has returned.
    removed: RwLock<BTreeSet<u64>>,
}

impl Model {
    fn any_live(&self, rng: &mut SmallRng) -> Option<usize> {
        let (live, from) = (self.live.read(), rng.random_range(0..COUNT));
        live.range(from..).chain(live.range(..from)).next().copied()
    }
}

fn search_and_check(all: &Indexed, model: &Model, rng: &mut SmallRng) {
    let gone = model.removed.read().clone();
    let Some(i) = model.any_live(rng) else { return };
    let hits = all.search(&all.vectors[i], 3);
    assert!(
        hits.iter().all(|hit| !gone.contains(hit)),
        "a removed key came back: {hits:?}"
    );
    assert_eq!(BTreeSet::from_iter(&hits).len(), hits.len(), "a key twice");
    // A vector that was removed during the search need not be found.
    assert!(
        hits.first() == Some(&key(i)) || !model.live.read().contains(&i),
        "{i} is lost: {:?}",
        all.index.stats()
    );
}

fn write(all: &Indexed, model: &Model, rng: &mut SmallRng) {
    for i in 0..COUNT {
        all.index.insert(key(i), &all.vectors[i]);
        model.live.write().insert(i);
        if let Some(victim) = model.any_live(rng).filter(|_| rng.random_bool(0.35)) {
            model.live.write().remove(&victim);
            all.index.remove(key(victim));
            model.removed.write().insert(key(victim));
        }
        if rng.random_bool(0.02) {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

/// One round of the background worker. Returns whether more work is left.
fn work(all: &Indexed, model: &Model, rng: &mut SmallRng, rebuilds: &mut usize) -> bool {
    let link = || all.index.link(50).is_ok();
    if !all.index.shorten_if_due(false) && all.index.has_codes() && rng.random_bool(0.1) {
        assert!(all.index.lengthen(&all.stored(), link).unwrap());
    }
    let live = Vec::from_iter((0..20).filter_map(|_| model.any_live(rng)));
    let back = all.restored();
    assert!(
        live.into_iter()
            .all(|i| back.finds(i) || !model.live.read().contains(&i)),
        "a restored index lost a key"
    );
    *rebuilds += usize::from(all.index.rebuild_bytes().is_some() && all.rebuild(link));
    all.index.link(rng.random_range(1..600)).unwrap() || all.index.rebuild_bytes().is_some()
}

fn run(seed: u64, config: IndexConfig) {
    let rng = &mut SmallRng::seed_from_u64(seed);
    let vectors = clustered(rng, COUNT, DIMENSION, 40);
    let model = Model::default();
    let is_done = AtomicBool::new(false);
    let all = Indexed::empty(&vectors, config);
    let mut rebuilds = 0;
    std::thread::scope(|scope| {
        let all = &all;
        let model = &model;
        let is_done = &is_done;
        for mut rng in (1..=4).map(|n| SmallRng::seed_from_u64(seed ^ n)) {
            scope.spawn(move || {
                (0..)
                    .take_while(|_| !is_done.load(Ordering::SeqCst))
                    .for_each(|_: u64| search_and_check(all, model, &mut rng))
            });
        }
        let writer = scope.spawn(move || write(all, model, &mut SmallRng::seed_from_u64(seed ^ 99)));
        let worker =
            std::panic::AssertUnwindSafe(|| while !writer.is_finished() | work(all, model, rng, &mut rebuilds) {});
        // The searching threads end even after a panic. Otherwise the test would hang.
        let worked = std::panic::catch_unwind(worker);
        is_done.store(true, Ordering::SeqCst);
        worked.unwrap();
    });
    let (live, stats) = (model.live.read(), all.index.stats());
    assert!(
        rebuilds > 0 && (stats.unindexed, stats.graph - stats.removed) == (0, live.len()),
        "{rebuilds}, {stats:?}"
    );
    assert!(live.iter().all(|i| all.finds(*i)));
}

/// `OMMA_SEED` repeats the changes of a run, but not the scheduling of its threads.
#[test]
fn live_vectors_are_found_and_removed_ones_are_not() {
    let seed = std::env::var("OMMA_SEED")
        .ok()
        .and_then(|seed| seed.parse().ok())
        .unwrap_or_else(rand::random);
    println!("seed {seed}");
    run(seed, IndexConfig::new(DIMENSION));
    run(
        seed,
        IndexConfig {
            segment_rows: 300,
            ..IndexConfig::new(DIMENSION)
        },
    );
    run(
        seed,
        IndexConfig {
            segment_rows: 300,
            ..of_codes(DIMENSION)
        },
    );
}

/// Each write asks for the sizes, on a thread that also serves Raft.
#[test]
fn searches_writes_and_sizes_do_not_wait_for_the_builder() {
    let vectors = clustered(&mut SmallRng::seed_from_u64(5), 300, DIMENSION, 30);
    let all = Indexed {
        vectors: &vectors,
        ..Indexed::of(&vectors[..299], IndexConfig::new(DIMENSION))
    };
    let segments = all.index.segments();
    let _busy = segments[0].work.lock();
    all.index.insert(key(299), &vectors[299]);
    assert!(all.finds(299) && all.index.stats().unindexed == 1 && all.index.memory_bytes() > 0);
}
