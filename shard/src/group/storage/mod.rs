//! Presents [`crate::log`] to openraft. [`log_store`] is one group's log, with its newest entries in memory; [`log_db`] is
//! what all groups share; [`purging`] decides when old entries go.

mod entry_cache;
mod loaded_log;
pub(super) mod log_db;
pub(super) mod log_store;
pub(super) mod purging;
