//! Replication and storage for a shard node. This crate owns the node's Raft groups, the write-ahead log that they
//! share, and the key-value store in which their state machines keep their data. Commands are opaque bytes to it. Of
//! Omma's crates, it may use only the protocol crates, `omma-common`, `omma-cluster` and `omma-server`.
//!
//! To replicate some state, implement [`state_machine::StateMachine`] on a [`store::Table`], and pass it to
//! [`group::RaftHost::start`]. The resulting [`group::Replica`] proposes commands and waits for consistent reads.
//!
//! Only this crate depends on openraft and fjall. Its public async methods return boxed futures: an `async fn` would be
//! compiled again in each calling crate, along with all of openraft's generic code that it reaches.

#![forbid(unsafe_code)]

pub mod broken;
pub mod disk_space;
pub mod format;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod group;
mod log;
mod log_index;
pub mod metrics;
pub mod state_machine;
pub mod store;

pub use log_index::LogIndex;
