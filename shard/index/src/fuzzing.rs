//! Fuzzing of vector indexes in checkpoints.

use super::live::LiveIndex;
use super::{IndexConfig, Quantization};

/// The first byte chooses the precision; the others are an exported index. If they are valid, searches it, inserts into
/// it and exports it: a neighbour that does not exist would be read from foreign memory.
///
/// # Panics
/// If a valid index cannot be used.
pub fn graph(bytes: &[u8]) {
    let Some((quantization, bytes)) = bytes.split_first() else { return };
    let quantization = [Quantization::I16, Quantization::I8][usize::from(quantization % 2)];
    let small = IndexConfig {
        quantization,
        connectivity: 4,
        expansion_add: 16,
        expansion_search: 16,
        exact_below: 0,
        part_rows: 16,
        threads: 4,
        ..IndexConfig::new(4)
    };
    let Ok(index) = LiveIndex::restore(small, bytes) else { return };
    index.remove(4096);
    let _ = index.search(&[0.5; 4], 10);
    index.insert(u64::MAX, [0.5; 4]);
    index.link(10).unwrap_or_else(|e| panic!("{e}"));
    index.export(&mut std::io::sink()).unwrap_or_else(|e| panic!("{e}"));
}
