//! Measures the index alone: `OMMA_MEASURE=100000x256 cargo test --release … measure -- --ignored --nocapture`, or with
//! `OMMA_MEASURE=BASE.fvecs,QUERIES.fvecs` the vectors of `omma-bench write`. With `OMMA_MEASURE_CODES=1`, the index keeps codes.

use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::recall::{Allowed, exact, key, overlapping};
use crate::*;

const K: usize = 10;
const QUERIES: usize = 200;

/// Processor time of this process, which a busy machine does not stretch.
fn cpu_time() -> Duration {
    omma_common::metrics::process_usage(std::process::id())
        .map(|taken| Duration::from_secs_f64(taken.cpu_seconds))
        .unwrap_or_default()
}

#[test]
#[ignore = "measures, for minutes"]
fn cost_and_recall() {
    let size = std::env::var("OMMA_MEASURE").unwrap_or_else(|_| "30000x256".to_owned());
    let (vectors, queries) = match size.split_once(',') {
        Some((base, queries)) => (read(base), read(queries)[..QUERIES].to_vec()),
        None => {
            let (count, dimension) = size.split_once('x').unwrap();
            let (count, dimension): (usize, usize) = (count.parse().unwrap(), dimension.parse().unwrap());
            let mut vectors = overlapping(&mut SmallRng::seed_from_u64(1), count + QUERIES, dimension, 300);
            let queries = vectors.split_off(count);
            (vectors, queries)
        }
    };
    let (count, dimension) = (vectors.len(), vectors[0].len());
    let codes_above_bytes = if std::env::var("OMMA_MEASURE_CODES").is_ok() { 0 } else { usize::MAX };
    let index = LiveIndex::new(IndexConfig { codes_above_bytes, ..IndexConfig::new(dimension) }).unwrap();
    vectors.iter().enumerate().for_each(|(i, v)| index.insert(key(i), v));
    let best = |one_in: usize| -> Vec<_> {
        queries
            .iter()
            .map(|query| exact(&vectors, query, K, |own| ((own - key(0)) / 4096).is_multiple_of(one_in as u64)))
            .collect()
    };
    let of_all = best(1);
    index.shorten_if_large();
    row("nothing in the graph", &index, &of_all, &queries[..20], 1.0, None);
    std::thread::sleep(Duration::from_secs(1));
    let begun = cpu_time();
    while index.link(1000).unwrap() > 0 {}
    let linked = cpu_time();
    while index.verify(1000).unwrap() > 0 {}
    let bytes = index.memory_bytes() / count;
    println!("linked in {:?}, checked in {:?}, {bytes} bytes each", linked - begun, cpu_time() - linked);
    println!("{:?}", index.stats());
    for accuracy in [0.15, 0.25, 0.35, 0.5, 1.0, 2.0] {
        row(&format!("accuracy {accuracy}"), &index, &of_all, &queries, accuracy, None);
    }
    for one_in in [2, 3, 5, 10, 100, 1000] {
        let allowed = Allowed((0..count).filter(|i| i % one_in == 0).map(key).collect());
        row(&format!("one in {one_in}"), &index, &best(one_in), &queries, 1.0, Some(&allowed));
    }
}

/// The rows of an `.fvecs` file.
fn read(path: &str) -> Vec<Vec<f32>> {
    let bytes = std::fs::read(path).unwrap();
    let dimension = u32::from_le_bytes(*bytes.first_chunk().unwrap()) as usize;
    let row = |row: &[u8]| row[4..].as_chunks().0.iter().map(|number| f32::from_le_bytes(*number)).collect();
    bytes.chunks_exact(4 + 4 * dimension).map(row).collect()
}

fn row(
    name: &str,
    index: &LiveIndex,
    best: &[Vec<u64>],
    queries: &[Vec<f32>],
    accuracy: f32,
    allowed: Option<&Allowed>,
) {
    const TIMES: usize = 5;
    let options =
        SearchOptions { k: K, accuracy, corpus_share: 1.0, allowed: allowed.map(|allowed| allowed as &dyn AllowList) };
    let begun = cpu_time();
    let found: Vec<_> =
        (0..TIMES * queries.len()).map(|i| index.search_with(&queries[i % queries.len()], &options).unwrap()).collect();
    let each = (cpu_time() - begun).as_secs_f64() * 1e3 / found.len() as f64;
    let hits = best
        .iter()
        .zip(&found[..queries.len()])
        .map(|(best, found)| best.iter().filter(|key| found.iter().any(|hit| hit.key == **key)).count());
    println!("{name}: recall {:.4}, {each:.3} ms", hits.sum::<usize>() as f64 / (K * queries.len()) as f64);
}
