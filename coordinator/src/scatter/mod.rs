//! Building blocks for reading from many shard groups: replica selection, hedging, retries and partial results.

pub(crate) mod coverage;
pub(crate) mod event_poll;
pub(crate) mod hedge;
pub(crate) mod read_consistency;
pub(crate) mod replica;
pub(crate) mod retry_budget;
pub(crate) mod skipped_groups;
