//! Fuzzes the decoding of stored records and checkpoint manifests.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| omma_engine::fuzzing::stored(bytes));
