//! Fuzzing of vector indexes in checkpoints.

use crate::{IndexConfig, IndexError, LiveIndex, Quantization, SearchOptions};

/// The configuration that the first byte of an input chooses.
pub fn config(byte: u8) -> IndexConfig {
    let quantization = [Quantization::I16, Quantization::I8][usize::from(byte % 2)];
    IndexConfig {
        quantization,
        connectivity: 4,
        expansion_add: [16; 2],
        exact_below: 0,
        segment_rows: 48,
        ..IndexConfig::new(4)
    }
}

/// The first byte chooses the [`config`]; the others are an exported index. If they are valid, searches it, inserts into
/// it and exports it: a neighbor that does not exist would be read from foreign memory.
///
/// # Panics
/// If a valid index cannot be used.
pub fn graph(bytes: &[u8]) {
    let Some(Ok(index)) = bytes
        .split_first()
        .map(|(first, bytes)| LiveIndex::restore(config(*first), bytes))
    else {
        return;
    };
    index.remove(4096);
    let _ = index.search(&[0.5; 4], &SearchOptions::new(10), |keys| {
        Ok::<_, IndexError>(vec![Some(0.5); keys.len()])
    });
    index.insert(u64::MAX, [0.5; 4]);
    index.link(10).unwrap_or_else(|e| panic!("{e}"));
    index.export(&mut std::io::sink()).unwrap_or_else(|e| panic!("{e}"));
}
