//! The inner loops of searching and indexing. Each selects the processor's SIMD instructions at run time, and has a
//! portable fallback.

pub(crate) mod dot;
pub(crate) mod fast_scan;
pub(crate) mod int8;
