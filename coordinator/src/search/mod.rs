//! Search. A query becomes a [`Plan`]: retrievers, a filter and a fusion, which each shard group evaluates, followed by
//! stages that process the merged hits.
//!
//! | step | module | uses |
//! |---|---|---|
//! | plan | `planner` | `reading` parses dates, `choose` selects fields, `encode` embeds the terms, `retrievers` and
//! `words` build the query | | execute | `executor` | `merge` joins the groups' hits, `stages` rerank or drop them,
//! `report` tracks failed groups | | respond | `response`, `page` | `token` encodes the position of the next page |

mod choose;
mod embed;
mod encode;
mod executor;
mod merge;
mod options;
mod page;
mod plan;
mod planner;
mod reading;
mod recommend;
mod relevance;
mod report;
mod response;
mod retrievers;
mod stages;
mod terms;
mod token;
mod words;

pub(crate) use self::embed::embed;
pub(crate) use self::executor::execute;
pub(crate) use self::options::Options;
pub(crate) use self::plan::Plan;
pub(crate) use self::planner::{plan, plan_literally};
pub(crate) use self::recommend::recommend;
pub(crate) use self::relevance::relevance;
pub(crate) use self::stages::Threshold;
pub(crate) use self::token::PageToken;

/// The maximum number of queries or inputs of one request that are encoded or fetched concurrently.
pub(crate) const ENCODED_AT_ONCE: usize = 16;
