//! Fuzzes installing a shard group's snapshot into the store.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| omma_fuzz::with_store(|store| omma_engine::fuzzing::snapshot(store, bytes)));
