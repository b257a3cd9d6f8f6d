//! The steps of an 8-bit transformer block on a CPU. This crate owns their arithmetic, and knows neither model files nor
//! ONNX Runtime. It uses none of Omma's crates.
//!
//! All matrices are row-major, with one row for each token. Each step computes every row in the same way, whichever
//! other rows it is given, so a caller can split the rows among threads without changing any result.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `dense` | Linear layers, fused with the normalization before them and the activation between them |
//! | `quantize` | Rotating floats, and rounding them to bytes |
//! | `product` | Integer matrix products |
//! | `attention` | Multi-head attention, in floats |
//! | `merge` | Merging tokens that have become equal |
//! | `activation`, `math` | Elementwise functions |
//!
//! Everything but the AVX2 product is written once, with `fearless_simd`, which compiles it for each instruction set.
//! That only works for code that is inlined into a `dispatch!`, hence the many `#[inline(always)]`.

#![deny(unsafe_code)]

mod activation;
mod attention;
mod dense;
mod math;
mod merge;
mod product;
mod quantize;
#[cfg(test)]
mod test_data;

pub use activation::Activation;
pub use attention::Attention;
pub use dense::{Dense, LayerNorm, LinearWeights};
pub use merge::{Merged, merge_equal_tokens};
pub use product::{Library, Multiplier, Product, ProductError, ZERO_POINT};
