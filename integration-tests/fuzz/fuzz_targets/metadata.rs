//! Fuzzes the commands of the metadata state machine.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| omma_metadata::fuzzing::metadata(bytes));
