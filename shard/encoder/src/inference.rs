//! Runs graphs with ONNX Runtime: `runtime` (the library) → `session` (on a `device`) → `readout` (the embedding). A session on a
//! `gpu` is tested, shared and watched.

pub(crate) mod device;
pub(crate) mod gpu;
pub(crate) mod graph;
pub(crate) mod readout;
pub(crate) mod runtime;
pub(crate) mod session;
