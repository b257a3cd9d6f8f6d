//! Building blocks for reading from many shard groups: replica selection, hedging, retries and partial results.

pub mod coverage;
pub mod event_poll;
pub mod fresh_reads;
pub mod hedge;
pub mod read_consistency;
pub mod replica;
pub mod retry_budget;
pub mod skipped_groups;
