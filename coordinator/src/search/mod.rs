//! Search. A query is compiled into a [`Plan`] with two parts. Each shard group evaluates the first part: the
//! retrievers, the filter and the score fusion. The coordinator then merges the hits, and runs the second part: the
//! stages, which are post-processing steps such as reranking.
//!
//! 1. `planner` builds the plan. `query_parser` extracts dates from the text, `field_selection` selects the fields,
//!    `encode` and `combine` embed the query's images and text, and `retrievers` and `keywords` build the query for
//!    the shard groups.
//! 2. `executor` runs the plan. `merge` combines the groups' hits, `stages` rerank or drop hits, and `report` tracks
//!    which groups have failed.
//! 3. `response` and `page` build the response, and `token` encodes the position of the next page.

mod combine;
mod embed;
mod encode;
mod executor;
mod field_selection;
mod keywords;
mod merge;
mod options;
mod page;
mod plan;
mod planner;
mod query_parser;
mod recommend;
mod relevance;
mod report;
mod response;
mod retrievers;
mod stages;
mod token;

pub(crate) use self::embed::embed;
pub(crate) use self::executor::execute;
pub(crate) use self::options::SearchOptions;
pub(crate) use self::plan::Plan;
pub(crate) use self::planner::{plan, plan_semantic_only};
pub(crate) use self::recommend::recommend;
pub(crate) use self::relevance::relevance;
pub(crate) use self::stages::Threshold;
pub(crate) use self::token::PageToken;

/// The maximum number of queries or inputs of one request that are encoded or fetched concurrently.
pub(crate) const MAX_CONCURRENT_ENCODINGS: usize = 16;
