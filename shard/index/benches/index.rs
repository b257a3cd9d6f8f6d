//! Benchmarks building and searching HNSW and IVF indexes, and scanning vectors that are not indexed yet.

// Benchmarks fail by panicking, as tests do.
#![allow(clippy::expect_used)]

use std::hint::black_box;

use criterion::{BatchSize, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use omma_index::{
    IndexConfig, IndexError, IndexKind, LiveIndex, MaintenanceContext, Quantization, SearchOptions, SearchResult, dot,
};

mod vectors;
use vectors::clustered;

const DIMENSION: usize = 512;
const K: usize = 10;

fn config(kind: IndexKind, quantization: Quantization) -> IndexConfig {
    IndexConfig {
        kind,
        quantization,
        full_scan_threshold: 400,
        ivf_threshold: 400,
        // With one thread, elapsed time equals CPU time.
        threads: 1,
        ..IndexConfig::new(DIMENSION)
    }
}

/// Inserts `vectors` into a new index, without indexing them. Keys start at 1.
fn insert_all(vectors: &[Vec<f32>], config: &IndexConfig) -> LiveIndex {
    let index = LiveIndex::new(config.clone()).expect("the configuration is valid");
    for (key, vector) in (1..).zip(vectors) {
        index.insert(key, vector);
    }
    index
}

fn index_all(index: &LiveIndex, vectors: &[Vec<f32>]) {
    let read_vectors = |key: u64| Ok::<_, IndexError>(vec![vectors[key as usize - 1].clone()]);
    let context = MaintenanceContext::new(&read_vectors);
    while index.index_pending(&context, 1_000).expect("indexing succeeds") {}
}

fn search(index: &LiveIndex, vectors: &[Vec<f32>], query: &[f32]) -> SearchResult {
    let score = |key: &u64| Some(dot(query, &vectors[*key as usize - 1]));
    let rescore = |keys: &[u64]| Ok::<_, IndexError>(keys.iter().map(score).collect());
    index
        .search(query, &SearchOptions::new(K), rescore)
        .expect("the query is valid")
}

/// Measures searching an index of `size` vectors, and building one of a tenth of that size.
fn build_and_search(criterion: &mut Criterion, name: &str, config: &IndexConfig, size: usize) {
    let mut vectors = clustered(1, size + 200, DIMENSION);
    let queries = vectors.split_off(size);
    let mut group = criterion.benchmark_group(name);

    let build_size = size / 10;
    group
        .sample_size(10)
        .throughput(Throughput::Elements(build_size as u64));
    group.bench_function(BenchmarkId::new("build", build_size), |bencher| {
        let setup = || insert_all(&vectors[..build_size], config);
        bencher.iter_batched(setup, |index| index_all(&index, &vectors), BatchSize::PerIteration);
    });

    let index = insert_all(&vectors, config);
    index_all(&index, &vectors);
    let mut queries = queries.iter().cycle();
    group.sample_size(50).throughput(Throughput::Elements(1));
    group.bench_function(BenchmarkId::new("search", size), |bencher| {
        bencher.iter(|| queries.next().map(|query| search(&index, &vectors, query)));
    });
    group.finish();
}

fn indexed(criterion: &mut Criterion) {
    build_and_search(
        criterion,
        "hnsw/I16",
        &config(IndexKind::Hnsw, Quantization::I16),
        5_000,
    );
    build_and_search(criterion, "hnsw/I8", &config(IndexKind::Hnsw, Quantization::I8), 5_000);
    build_and_search(criterion, "ivf", &config(IndexKind::Auto, Quantization::I16), 20_000);
}

fn unindexed(criterion: &mut Criterion) {
    let mut vectors = clustered(2, 2_001, DIMENSION);
    let query = vectors.remove(0);
    let index = insert_all(&vectors, &config(IndexKind::Hnsw, Quantization::I16));
    criterion.bench_function("unindexed/search 2000", |bencher| {
        bencher.iter(|| search(&index, &vectors, &query))
    });
    criterion.bench_function("dot/512", |bencher| {
        bencher.iter(|| dot(black_box(&query), black_box(&vectors[0])))
    });
}

criterion_group!(benches, indexed, unindexed);
criterion_main!(benches);
