//! Fuzzes the separate JPEG decoder that decodes large images at reduced resolution.

#![no_main]

use omma_media_worker::fuzzing::reduced_jpeg;

libfuzzer_sys::fuzz_target!(init: omma_fuzz::ignore_decoder_panics(), |bytes: &[u8]| reduced_jpeg(bytes));
