//! Measures size and speed: `cargo test --release -p omma-index attributes::tests::measure -- --ignored --nocapture`.

use std::hint::black_box;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use omma_proto::attributes::{boolean, float, string, timestamp};
use omma_proto::v1::range_condition::{Lower, Upper};
use omma_proto::v1::{EqualsCondition, RangeCondition};
use parking_lot::RwLock;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::AllowList;
use crate::attributes::*;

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

#[test]
#[ignore = "nightly: benchmark"]
fn nightly_measure_the_index() {
    for count in [100_000u64, 1_000_000] {
        println!("{count} records with five attributes each, one per log entry:");
        let mut rng = StdRng::seed_from_u64(1);
        let records: Vec<_> = (1..=count).map(|i| (i << 12, record(&mut rng))).collect();
        let mut index = timed("build", 1, || {
            let mut index = AttributeIndex::default();
            for (key, attributes) in &records {
                index.insert(*key, attributes);
            }
            index
        });
        println!(
            "  memory: {:.0} bytes/record",
            index.memory_bytes() as f64 / count as f64
        );
        for (label, filter) in [
            ("select price, 50 %", price(0.0, 50.0)),
            ("select price, 1 %", price(20.0, 21.0)),
            ("select price, 0.1 %", price(20.0, 20.1)),
            ("select color, 5 %", color("color-3")),
        ] {
            let selection = timed(label, 20, || index.select(&filter));
            let probes: Vec<u64> = (0..1000)
                .map(|_| records[rng.random_range(0..records.len())].0)
                .collect();
            timed("  1000 key lookups", 20, || {
                probes.iter().filter(|key| selection.contains(**key)).count()
            });
        }
        let index_lock = RwLock::new(std::mem::take(&mut index));
        let bytes = timed("export", 1, || crate::attributes::fuzzing::export_to_bytes(&index_lock));
        println!("  exported: {:.0} bytes/record", bytes.len() as f64 / count as f64);
        let mut index = timed("restore", 1, || AttributeIndex::restore(&bytes[..]).unwrap());
        for i in 0..=count / 2 {
            index.remove(i << 12);
        }
        let index = RwLock::new(index);
        let done = AtomicBool::new(false);
        let mut longest = Duration::ZERO;
        std::thread::scope(|scope| {
            scope.spawn(|| {
                timed("compact with half of them removed", 1, || compact(&index));
                done.store(true, Ordering::Relaxed);
            });
            while !done.load(Ordering::Relaxed) {
                let started = Instant::now();
                index.write().remove(0);
                longest = longest.max(started.elapsed());
            }
        });
        println!("  a writer waited for {longest:.1?} at most");
    }
}
