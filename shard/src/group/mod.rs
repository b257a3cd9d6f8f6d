//! One replica of one Raft group: proposals, read barriers, status and network. Only this folder names
//! openraft.
//!
//! The rest of the node uses [`host`] and [`replica`], with [`error`] and [`timings`]. A write is proposed by
//! [`proposals`]; once it is committed, [`state_machine_adapter`] applies it to a [`state_machine::StateMachine`].
//! [`barrier`] and [`lease`] make reads fresh, and [`failover`] replaces a silent leader.
//! [`storage`] presents [`crate::log`] to openraft. [`network`] sends to
//! [`peers`], [`snapshot`] transfers snapshots, and [`wire`] converts what is sent and stored.

mod barrier;
pub mod error;
mod failover;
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
pub mod state_machine;
mod state_machine_adapter;
pub mod status;
mod storage;
mod ticks;
pub mod timings;
mod types;
mod vote_blackout;
mod wire;

pub use crate::log::damage::Damage;
pub use barrier::Barrier;
pub use error::GroupError;
pub use host::GroupHost;
pub(crate) use inbound::RaftApi;
pub use peers::AddressBook;
pub use proposals::{Proposed, Usage};
pub use replica::{CAUGHT_UP_LAG, Replica};
pub use status::{GroupState, Role};
pub use timings::RaftTimings;

#[cfg(test)]
mod tests;
