//! Gets models to where they run. This crate owns the downloads of models and of the ONNX Runtime library, their local
//! cache, and the upload of models to a cluster. It may use `omma-terminal`, `omma-client`, `omma-encoder`, `omma-ocr`
//! and the crates below them.

#![forbid(unsafe_code)]

pub mod fetch;
pub mod hub;
pub mod runtime_library;
pub mod upload;
