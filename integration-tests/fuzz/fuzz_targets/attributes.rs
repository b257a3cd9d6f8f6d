//! Fuzzes loading the attribute index from a checkpoint.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| omma_index::attributes::fuzzing::attributes(bytes));
