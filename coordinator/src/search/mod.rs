//! Search. A query is compiled into a [`Plan`] with two parts. Each shard group evaluates the first part: the
//! retrievers, the filter and the score fusion. The coordinator then merges the hits, and runs the second part: the
//! stages, which are post-processing steps such as reranking.
//!
//! 1. `planner` builds the plan. `inputs` and `omma_query` analyze the text, `field_selection` selects the fields,
//!    and `encode` and `combine` embed the query's images and text, while `statistics` collects the BM25 statistics.
//!    `hybrid` then combines the vector `retrievers` and the `keywords` into the query for the shard groups, and
//!    `match_threshold` decides which scores count as matches.
//! 2. `executor` runs the plan. `ranker` queries the groups, `merge` combines their hits, and `stages` rerank or drop
//!    hits. `result_set` adds totals, facets and sorting. `report` tracks which groups have failed, and `steps`
//!    records the durations and counters for `Query.explain`.
//! 3. `response` and `page` build the response, and `token` encodes the position of the next page.
//!
//! `objects` adds a plan for each object in a query image, and `subscription` plans the query of a subscription.

mod boosts;
mod combine;
mod embed;
mod encode;
mod executor;
mod field_selection;
mod hybrid;
mod inputs;
mod keywords;
mod match_threshold;
mod merge;
pub(crate) mod objects;
mod options;
mod page;
mod plan;
mod planner;
mod projection;
mod ranker;
mod recommend;
mod relevance;
mod report;
mod response;
mod result_set;
mod retrievers;
mod stages;
mod statistics;
mod steps;
mod subscription;
mod text_boosts;
mod token;

pub(crate) use self::embed::embed;
pub(crate) use self::executor::execute;
pub(crate) use self::inputs::QueryInputs;
pub(crate) use self::options::SearchOptions;
pub(crate) use self::plan::Plan;
pub(crate) use self::planner::{plan, plan_page};
pub(crate) use self::projection::is_uncalibrated_projection;
pub(crate) use self::recommend::recommend;
pub(crate) use self::relevance::relevance;
pub(crate) use self::stages::Threshold;
pub(crate) use self::statistics::StatisticsSource;
pub(crate) use self::subscription::plan_subscription;
pub(crate) use self::token::PageToken;

/// The maximum number of queries or inputs of one request that are encoded or fetched concurrently.
pub(crate) const MAX_CONCURRENT_ENCODINGS: usize = 16;
