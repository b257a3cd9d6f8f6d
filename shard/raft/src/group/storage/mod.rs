//! Implements openraft's log storage on the node's write-ahead log (WAL), [`crate::log`].
//!
//! - [`shared_log`] owns the WAL and its writer thread, which all groups share.
//! - [`log_store`] is one group's log. It keeps its current [`log_state`] and an [`entry_cache`] in memory.
//! - [`purging`] decides when old entries are removed.

mod entry_cache;
mod log_state;
pub(super) mod log_store;
pub(super) mod purging;
pub(super) mod shared_log;
