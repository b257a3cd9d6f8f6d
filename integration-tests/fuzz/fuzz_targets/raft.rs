//! Fuzzes the decoding of Raft messages and log entries.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| omma_raft::fuzzing::raft(bytes));
