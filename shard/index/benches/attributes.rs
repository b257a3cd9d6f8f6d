//! Measures the size and speed of the attribute index: `cargo bench --workspace --bench attributes`.

// Benchmarks fail by panicking, as tests do.
#![allow(clippy::expect_used)]

use std::collections::BTreeMap;
use std::hint::black_box;
use std::time::{Duration, Instant};

use omma_index::AllowList;
use omma_index::attributes::{AttributeIndex, compact, export};
use omma_proto::attributes::{boolean, float, string, timestamp};
use omma_proto::v1::filter::Condition;
use omma_proto::v1::range_condition::{Lower, Upper};
use omma_proto::v1::{AttributeValue, EqualsCondition, Filter, RangeCondition};
use parking_lot::RwLock;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// The distance between the keys of records that are written by consecutive Raft log entries.
const KEY_STEP: u64 = 1 << 12;

/// Five attributes, like those of the product images in a shop.
fn record(rng: &mut StdRng) -> BTreeMap<String, AttributeValue> {
    let taken = prost_types::Timestamp {
        seconds: rng.random_range(0..1 << 30),
        nanos: 0,
    };
    BTreeMap::from([
        ("color".to_owned(), string(format!("color-{}", rng.random_range(0..20)))),
        ("sku".to_owned(), string(format!("sku-{}", rng.random::<u64>()))),
        ("sold".to_owned(), boolean(rng.random())),
        ("price".to_owned(), float(rng.random_range(0.0..100.0))),
        ("taken".to_owned(), timestamp(taken)),
    ])
}

fn price(from: f64, to: f64) -> Filter {
    let lower = Lower::AtLeast(float(from));
    let upper = Upper::LessThan(float(to));
    let range = RangeCondition {
        attribute: "price".into(),
        lower: Some(lower),
        upper: Some(upper),
    };
    Filter::from(Condition::Range(range))
}

fn color(name: &str) -> Filter {
    Filter::from(Condition::Equals(EqualsCondition {
        attribute: "color".into(),
        value: Some(string(name)),
    }))
}

/// Runs `work` several times, prints its mean duration, and returns the last result.
fn timed<T>(label: &str, repetitions: u32, mut work: impl FnMut() -> T) -> T {
    let started = Instant::now();
    for _ in 1..repetitions {
        black_box(work());
    }
    let last = work();
    println!("  {label}: {:.1?}", started.elapsed() / repetitions);
    last
}

fn measure_build(keys: &[u64], rng: &mut StdRng) -> AttributeIndex {
    let records: Vec<_> = keys.iter().map(|key| (*key, record(rng))).collect();
    let index = timed("build", 1, || {
        let mut index = AttributeIndex::default();
        for (key, attributes) in &records {
            index.insert(*key, attributes);
        }
        index
    });
    println!("  memory: {} bytes/record", index.memory_bytes() / keys.len());
    index
}

fn measure_filters(index: &AttributeIndex, sample_keys: &[u64]) {
    for (label, filter) in [
        ("select price, 50 %", price(0.0, 50.0)),
        ("select price, 1 %", price(20.0, 21.0)),
        ("select price, 0.1 %", price(20.0, 20.1)),
        ("select color, 5 %", color("color-3")),
    ] {
        let selection = timed(label, 20, || index.select(&filter));
        timed(&format!("  {} key lookups", sample_keys.len()), 20, || {
            sample_keys.iter().filter(|key| selection.contains(**key)).count()
        });
    }
}

fn measure_checkpoint(index: &RwLock<AttributeIndex>) {
    let mut bytes = Vec::new();
    timed("export", 1, || export(index, &mut bytes)).expect("cannot export the index");
    println!("  exported: {} bytes/record", bytes.len() / index.read().len());
    timed("restore", 1, || AttributeIndex::restore(&bytes[..])).expect("cannot restore the index");
}

/// Removes half of `keys`, and measures the compaction, and how long it blocks a concurrent writer.
fn measure_compaction(index: &RwLock<AttributeIndex>, keys: &[u64]) {
    for key in &keys[..keys.len() / 2] {
        index.write().remove(*key);
    }

    let mut longest_wait = Duration::ZERO;
    std::thread::scope(|scope| {
        let compaction = scope.spawn(|| timed("compact with half of them removed", 1, || compact(index)));
        while !compaction.is_finished() {
            let started = Instant::now();
            drop(index.write());
            longest_wait = longest_wait.max(started.elapsed());
        }
    });
    println!("  a writer waited for {longest_wait:.1?} at most");
}

fn main() {
    for count in [100_000, 1_000_000] {
        println!("{count} records with five attributes each, one per log entry:");
        let mut rng = StdRng::seed_from_u64(1);
        let keys: Vec<u64> = (1..=count).map(|log_index| log_index * KEY_STEP).collect();
        let sample_keys: Vec<u64> = keys.sample(&mut rng, 1000).copied().collect();

        let index = RwLock::new(measure_build(&keys, &mut rng));
        measure_filters(&index.read(), &sample_keys);
        measure_checkpoint(&index);
        measure_compaction(&index, &keys);
    }
}
