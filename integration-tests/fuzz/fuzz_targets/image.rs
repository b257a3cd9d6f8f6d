//! Fuzzes image decoding and preprocessing, from the file to the model's input tensor.

#![no_main]

use omma_media_worker::fuzzing::image_file;

libfuzzer_sys::fuzz_target!(init: omma_fuzz::ignore_decoder_panics(), |bytes: &[u8]| image_file(bytes));
