//! Raft replication. A node runs one replica for each Raft group that it belongs to (multi-Raft). No other module
//! depends on openraft directly.
//!
//! The rest of the node starts replicas through a [`RaftHost`], uses them through a [`Replica`], and implements a
//! [`crate::state_machine::StateMachine`] for the data that a group replicates.
//!
//! | concern | modules |
//! |---|---|
//! | writes | `proposals` batches commands for Raft; `state_machine_adapter` applies them once they are committed |
//! | consistent reads | `barrier` waits until the state is fresh enough; `lease` lets the leader skip the quorum round trip; `follower_reads` lets the others serve them too |
//! | elections | `failover` replaces a silent leader quickly; `vote_blackout` delays voting after a restart |
//! | membership changes | `members`; `force_quorum` bypasses consensus after a majority is lost |
//! | persistence | `storage` implements openraft's log storage on the write-ahead log in `crate::log` |
//! | erasure | `erasure` removes applied entries from the disk |
//! | RPCs | `network` sends them over the connections in [`peers`]; `inbound` serves them |
//! | snapshots | `snapshot` verifies and spools them; `throttle` limits the rate at which they are sent |
//! | encoding | `wire` converts between openraft's types and protobuf, for both the network and the disk |

mod barrier;
mod erasure;
pub mod error;
mod failover;
mod follower_reads;
mod force_quorum;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
pub mod host;
mod inbound;
mod lease;
mod members;
mod network;
pub mod peers;
mod proposal_trace;
mod proposals;
pub mod replica;
mod snapshot;
mod state_machine_adapter;
pub mod status;
mod storage;
mod throttle;
mod ticks;
pub mod timings;
mod types;
mod vote_blackout;
mod wire;

pub use crate::log::damage::Damage;
pub use barrier::Barrier;
pub use error::GroupError;
pub use host::RaftHost;
pub use inbound::RaftApi;
pub use peers::AddressBook;
pub use proposals::{AppliedProposal, QueueUsage};
pub use replica::{MAX_CAUGHT_UP_LAG, Replica};
pub use status::{RaftStatus, Role};
pub use timings::RaftTimings;

#[cfg(test)]
mod tests;
