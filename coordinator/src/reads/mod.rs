//! Reads from the shard groups, for handlers and for the stages of searches.

pub(crate) mod any_node;
pub(crate) mod count;
pub(crate) mod get;
pub(crate) mod hidden;
pub(crate) mod list;
pub(crate) mod missing;
pub(crate) mod pages;
pub(crate) mod unknown_attributes;
