//! Reads from many groups: selects replicas, hedges slow calls, handles missing groups, and merges the answers.

mod best_hits;
pub(crate) mod coverage;
pub(crate) mod freshness;
pub(crate) mod hedge;
pub(crate) mod merge;
mod preference;
pub(crate) mod relevance;
pub(crate) mod replica;
pub(crate) mod retry_budget;
