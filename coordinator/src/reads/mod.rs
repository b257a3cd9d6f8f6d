//! Read operations on the shard groups, which are used by both the RPC handlers and the search pipeline.
//!
//! `any_node` sends requests that any shard node can serve. `hidden` resolves filters on images that a user has hidden
//! as duplicates. `missing` counts the images that still lack a field that a read depends on.

pub(crate) mod any_node;
pub(crate) mod count;
mod first_parts;
pub(crate) mod get;
pub(crate) mod hidden;
pub(crate) mod list;
pub(crate) mod missing;
pub(crate) mod pages;
pub(crate) mod unknown_attributes;
