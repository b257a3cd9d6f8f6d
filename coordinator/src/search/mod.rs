//! A search is a [`Plan`]: retrievers, one filter and a fusion, which each shard group evaluates, and then stages.
//!
//! `planner` makes the plan of a query: it has `reading` find a date in its words, `choose` pick the fields, `encode` embed the terms for each, `retrievers` put
//! them together, and `words` add the texts of images. `executor` runs plans: it asks the groups, has `merge` join their hits, and runs the `stages`.
//! `page` makes the answer of what it has found, with the `token` of the next one.

mod choose;
mod embed;
mod encode;
mod executor;
mod merge;
mod page;
mod plan;
mod planner;
mod reading;
mod recommend;
mod relevance;
mod retrievers;
mod stages;
mod terms;
mod token;
mod words;

pub(crate) use self::embed::embed;
pub(crate) use self::executor::{Options, execute};
pub(crate) use self::plan::Plan;
pub(crate) use self::planner::{plan, plan_literally};
pub(crate) use self::recommend::recommend;
pub(crate) use self::relevance::relevance;
pub(crate) use self::stages::Threshold;
pub(crate) use self::token::PageToken;

/// Most queries or inputs of one request that are encoded or fetched at once.
pub(crate) const ENCODED_AT_ONCE: usize = 16;
