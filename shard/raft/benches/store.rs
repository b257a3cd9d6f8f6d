//! Benchmarks the store: appending and flushing batches of embedding-sized values, and reading them.

// Benches fail by panicking, as tests do.
#![allow(clippy::expect_used)]

use std::hint::black_box;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use omma_raft::store::{Batch, Store};

/// The size of a log entry that contains one 512-dimensional embedding.
const VALUE_BYTES: u64 = 2_100;
const CACHE_BYTES: usize = 64 << 20;

fn appends(c: &mut Criterion) {
    let folder = tempfile::tempdir().expect("a folder");
    let store = Store::open(folder.path(), CACHE_BYTES).expect("a store");
    let table = store.table("log").expect("a table");

    let mut group = c.benchmark_group("store/append and flush");
    let mut index = 0u64;
    for entries in [1u64, 16, 128] {
        group.throughput(Throughput::Elements(entries));
        group.bench_with_input(BenchmarkId::from_parameter(entries), &entries, |b, &entries| {
            b.iter(|| {
                let mut batch = Batch::default();
                for _ in 0..entries {
                    index += 1;
                    // Generate distinct, incompressible values.
                    let offset = index * VALUE_BYTES;
                    let byte = |i: u64| ((offset + i).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 56) as u8;
                    batch.insert(index.to_be_bytes(), (0..VALUE_BYTES).map(byte).collect::<Vec<u8>>());
                }
                table.apply(batch).expect("an append");
                store.flush().expect("a flush");
            });
        });
    }
    group.finish();

    c.bench_function("store/get", |b| {
        let mut key = 0;
        b.iter(|| {
            key = key % index + 1;
            black_box(table.get(key.to_be_bytes()).expect("a value"))
        });
    });
}

criterion_group!(benches, appends);
criterion_main!(benches);
