//! Runs models with ONNX Runtime.
//!
//! `runtime` loads the library, `session` runs a graph on a `device`, and `embedding_output` extracts the embedding
//! from the graph's outputs. `gpu` opens, tests and monitors GPU sessions, whose graphs `byte_input` extends. `graph`
//! runs models that compute no embeddings, such as OCR models. `shared` lets threads share a session. `operators` and
//! `product` connect ONNX Runtime with `omma-kernels`.

mod byte_input;
pub(crate) mod device;
pub(crate) mod embedding_output;
pub(crate) mod gpu;
pub(crate) mod graph;
mod operators;
mod product;
pub(crate) mod reference;
pub(crate) mod runtime;
pub(crate) mod session;
pub(crate) mod shared;
