//! An index: inserts and searches, for each precision, and while nothing is in the graph yet.

// Benches fail by panicking, as tests do.
#![allow(clippy::expect_used)]

use std::hint::black_box;

use criterion::{BatchSize, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use omma_index::{Hit, IndexConfig, IndexError, LiveIndex, Quantization, SearchOptions, dot};

#[path = "../../benches/vectors/mod.rs"]
mod vectors;
use vectors::clustered;

const DIMENSION: usize = 512;
const GRAPH: usize = 5_000;
const K: usize = 10;

/// Nothing is in the graph yet.
fn index(vectors: &[Vec<f32>], quantization: Quantization) -> LiveIndex {
    // One thread, so that times are CPU times.
    let config = IndexConfig {
        quantization,
        threads: 1,
        exact_below: 400,
        ..IndexConfig::new(DIMENSION)
    };
    let index = LiveIndex::new(config).expect("an index");
    vectors
        .iter()
        .zip(1..)
        .for_each(|(vector, key)| index.insert(key, vector));
    index
}

fn search(index: &LiveIndex, vectors: &[Vec<f32>], query: &[f32]) -> Vec<Hit> {
    let exact = |keys: &[u64]| {
        Ok::<_, IndexError>(
            keys.iter()
                .map(|key| Some(dot(query, &vectors[*key as usize - 1])))
                .collect(),
        )
    };
    index.search(query, &SearchOptions::new(K), exact).expect("hits")
}

fn graph(c: &mut Criterion) {
    let all = clustered(1, GRAPH + 200, DIMENSION);
    let (base, queries) = all.split_at(GRAPH);
    for quantization in [Quantization::I16, Quantization::I8] {
        let mut group = c.benchmark_group(format!("graph/{quantization:?}"));
        group.sample_size(10).throughput(Throughput::Elements(500));
        group.bench_function("insert 500 into an empty one", |b| {
            let link = |index: LiveIndex| index.link(500).expect("an insert");
            b.iter_batched(|| index(&base[..500], quantization), link, BatchSize::PerIteration);
        });
        let index = index(base, quantization);
        while index.link(1_000).expect("an insert") {}
        let mut at = 0;
        group.sample_size(50).throughput(Throughput::Elements(1));
        group.bench_function(BenchmarkId::new("search", GRAPH), |b| {
            b.iter(|| {
                at = (at + 1) % queries.len();
                black_box(search(&index, base, &queries[at]))
            });
        });
        group.finish();
    }
}

fn unindexed(c: &mut Criterion) {
    let all = clustered(2, 2_001, DIMENSION);
    let index = index(&all[1..], Quantization::I16);
    c.bench_function("unindexed/search 2000", |b| {
        b.iter(|| black_box(search(&index, &all[1..], &all[0])))
    });
    c.bench_function("dot/512", |b| {
        b.iter(|| black_box(dot(black_box(&all[0]), black_box(&all[1]))))
    });
}

criterion_group!(benches, graph, unindexed);
criterion_main!(benches);
