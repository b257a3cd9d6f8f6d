//! A search is a [`Plan`]: retrievers, one filter and a fusion, which each shard group evaluates, and then stages.
//!
//! `planner` makes the plan of a query: it has `choose` pick the fields, `encode` embed the terms for each, and `retrievers` put
//! them together. `executor` runs plans: it asks the groups, has `merge` join their hits, and runs the `stages`.

mod choose;
mod encode;
mod executor;
mod merge;
mod plan;
mod planner;
mod recommend;
mod relevance;
mod retrievers;
mod stages;
mod terms;

pub(crate) use self::executor::{Options, execute};
pub(crate) use self::plan::Plan;
pub(crate) use self::planner::plan;
pub(crate) use self::recommend::recommend;
pub(crate) use self::relevance::relevance;
pub(crate) use self::stages::Threshold;
