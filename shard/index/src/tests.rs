//! Tests and measurements of the whole vector index.

mod measure;
pub(crate) mod recall;
mod stress;
