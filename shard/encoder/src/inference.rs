//! Runs graphs with ONNX Runtime: `runtime` (the library) → `session` (on a `device`) → `readout` (the embedding).

pub(crate) mod device;
pub(crate) mod readout;
pub(crate) mod runtime;
pub(crate) mod session;
