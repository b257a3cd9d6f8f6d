//! Reads of one replica: by id, lists, counts and searches.

mod batch;
pub(super) mod count;
pub(super) mod duplicates;
mod events;
pub(super) mod expiry;
mod fusion;
pub(super) mod get;
pub(super) mod lacking;
pub(super) mod list;
mod optimistic;
mod per_value;
pub(super) mod ranking;
pub mod recall;
pub(super) mod record_cache;
pub(super) mod regions;
mod rescoring;
