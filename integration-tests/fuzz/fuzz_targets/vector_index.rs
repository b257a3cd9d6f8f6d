//! Fuzzes loading a vector index from a checkpoint.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| omma_index::fuzzing::vector_index(bytes));
