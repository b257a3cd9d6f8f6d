//! Reads of one replica: by id, lists, counts and searches.

mod count;
pub(super) mod expiry;
pub(super) mod get;
pub(super) mod list;
mod optimistic;
mod per_value;
pub(super) mod ranking;
pub mod recall;
pub(super) mod record_cache;
