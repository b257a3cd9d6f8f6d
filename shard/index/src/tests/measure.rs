//! Measures the index alone: `OMMA_MEASURE=BASE.fvecs,QUERIES.fvecs cargo test --release … measure -- --ignored --nocapture`.
//! `scripts/compare-engines kinds` makes such files.

use std::time::Duration;

use super::*;

/// Processor time of this process, which a busy machine does not stretch.
fn cpu_time() -> Duration {
    Duration::from_secs_f64(omma_common::metrics::process_usage(std::process::id()).unwrap().cpu_seconds)
}

/// The rows of an `.fvecs` file.
fn read(path: &str) -> Vec<Vec<f32>> {
    let bytes = std::fs::read(path).unwrap();
    let dimension = u32::from_le_bytes(*bytes.first_chunk().unwrap()) as usize;
    let row = |row: &[u8]| row[4..].as_chunks().0.iter().map(|number| f32::from_le_bytes(*number)).collect();
    bytes.chunks_exact(4 + 4 * dimension).map(row).collect()
}

#[test]
#[ignore = "measures, for minutes"]
fn cost_and_recall() {
    let files = std::env::var("OMMA_MEASURE").unwrap();
    let (vectors, queries) = files.split_once(',').map(|(base, queries)| (read(base), read(queries))).unwrap();
    let (config, begun) = (IndexConfig { exact_below: 2_000, ..of_codes(vectors[0].len()) }, cpu_time());
    let all = Indexed::of(&vectors, config);
    all.tune(GOAL);
    println!("built in {:?}, {} bytes each", cpu_time() - begun, all.index.memory_bytes() / vectors.len());
    println!("{} are not found by their embeddings", (0..vectors.len()).filter(|i| !all.finds(*i)).count());
    let search = |accuracy| {
        let (options, begun) = (SearchOptions { accuracy, ..SearchOptions::new(10) }, cpu_time());
        let found = Vec::from_iter(queries.iter().map(|query| all.search_with(query, &options)));
        (found, (cpu_time() - begun) / queries.len() as u32)
    };
    let (exact, _) = search(SearchOptions::EXACT);
    all.tune(GOAL);
    println!("it reports {:?}", all.index.recall());
    for accuracy in [0.5, 1.0, 2.0, 4.0] {
        let (found, each) = search(accuracy);
        let hits =
            exact.iter().zip(&found).flat_map(|((best, _), (found, _))| best.iter().filter(|key| found.contains(key)));
        let (recall, reads) =
            (hits.count() as f64 / 10.0 / queries.len() as f64, found.iter().map(|(_, reads)| reads).sum::<usize>());
        println!("accuracy {accuracy}: recall {recall:.4}, {each:?}, {} reads", reads / queries.len());
    }
}
