//! Benchmarks the image state machine: applying upserts, and searching.

// Benches fail by panicking, as tests do.
#![allow(clippy::expect_used)]

use std::hint::black_box;
use std::time::Duration;

use bytes::Bytes;
use criterion::{BatchSize, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use omma_cluster::embeddings::Embeddings;
use omma_cluster::plan;
use omma_cluster::uid::CollectionUid;
use omma_common::vector::to_bytes;
use omma_engine::images::{ImageState, IndexingConfig, command};
use omma_engine::search::{SearchOptions, execute};
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{UpsertRecord, UpsertRecords};
use omma_raft::LogIndex;
use omma_raft::state_machine::{CommittedEntry, StateMachine};
use omma_raft::store::Store;

mod schema;
#[path = "../../index/benches/vectors/mod.rs"]
mod vectors;
use schema::{FIELD, one_vector};
use vectors::clustered;

const UID: CollectionUid = CollectionUid(7);
const DIMENSION: usize = 512;
const IMAGE_COUNT: usize = 3_000;
const CACHE_BYTES: usize = 256 << 20;

fn open(folder: &std::path::Path) -> ImageState {
    let store = Store::open(folder, CACHE_BYTES).expect("a store");
    ImageState::open(store, 1, &IndexingConfig::default()).expect("a state")
}

/// Encodes a command that inserts `vectors` under consecutive IDs, starting at `first`.
fn upsert(first: u64, vectors: &[Vec<f32>]) -> Bytes {
    let record = |(i, vector): (usize, &Vec<f32>)| UpsertRecord {
        id: format!("i{}", first + i as u64),
        values: [(FIELD, Embeddings::from(vector.clone()).to_value())].into(),
        ..UpsertRecord::default()
    };
    let records = vectors.iter().enumerate().map(record).collect();
    let upsert = UpsertRecords {
        schema: Some(one_vector(DIMENSION)),
        records,
        ..UpsertRecords::default()
    };
    command::encode(&format!("request-{first}"), UID, Command::Upsert(upsert))
}

fn apply(c: &mut Criterion) {
    let folder = tempfile::tempdir().expect("a folder");
    let state = open(folder.path());
    let vectors = clustered(3, 64, DIMENSION);

    let mut index = 0u64;
    let mut next_id = 0u64;
    let mut group = c.benchmark_group("apply");
    for (entries, images) in [(1, 1), (64, 1), (1, 64)] {
        group.sample_size(20).throughput(Throughput::Elements(entries * images));
        group.bench_function(BenchmarkId::new(format!("{entries} entries of"), images), |b| {
            let chunk = || {
                let entry = |_| {
                    index += 1;
                    next_id += images;
                    CommittedEntry {
                        index: LogIndex(index),
                        command: Some(upsert(next_id, &vectors[..images as usize])),
                    }
                };
                (0..entries).map(entry).collect::<Vec<_>>()
            };
            b.iter_batched(
                chunk,
                |chunk| state.apply(chunk, Bytes::new()).expect("applied"),
                BatchSize::PerIteration,
            );
        });
    }
    group.finish();
}

fn search(c: &mut Criterion) {
    let folder = tempfile::tempdir().expect("a folder");
    let state = open(folder.path());
    let vectors = clustered(4, IMAGE_COUNT + 200, DIMENSION);
    for (i, chunk) in vectors[..IMAGE_COUNT].chunks(100).enumerate() {
        let entry = CommittedEntry {
            index: LogIndex(i as u64 + 1),
            command: Some(upsert(i as u64 * 100, chunk)),
        };
        state.apply(vec![entry], Bytes::new()).expect("applied");
    }
    while state.stats().unindexed_count > 0 {
        std::thread::sleep(Duration::from_millis(20));
    }

    let mut query_index = 0;
    c.bench_function(
        &format!("search/{IMAGE_COUNT} images, ranked by stored embeddings"),
        |b| {
            b.iter(|| {
                query_index = (query_index + 1) % 200;
                let query = plan::single_retriever_query(
                    plan::knn_retriever(FIELD, to_bytes(&vectors[IMAGE_COUNT + query_index])),
                    10,
                );
                black_box(
                    execute(
                        &state,
                        SearchOptions {
                            uid: UID,
                            ..SearchOptions::default()
                        },
                        &query,
                    )
                    .expect("hits"),
                )
            });
        },
    );
}

criterion_group!(benches, apply, search);
criterion_main!(benches);
