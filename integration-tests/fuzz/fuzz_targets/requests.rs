//! Fuzzes the validation of public API requests.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| omma_coordinator::fuzzing::requests(bytes));
