//! Fuzzes reading the segment files of the write-ahead log.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| omma_raft::fuzzing::segments(bytes));
