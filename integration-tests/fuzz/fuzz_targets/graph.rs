//! Fuzzes loading an HNSW graph from a checkpoint.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| omma_shard::fuzzing::graph(bytes));
