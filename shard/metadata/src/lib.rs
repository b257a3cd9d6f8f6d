//! The state of the metadata group, the Raft group that replicates collections, models, jobs, nodes and the cluster
//! map. This crate owns the commands that change that state, the quotas, and the planning of replica placement. It may
//! use `omma-raft`, and the protocol and common crates.
//!
//! The *cluster map* is the routing table: which shard group holds which images, and which nodes hold its replicas.
//!
//! `state_machine` persists the metadata, and `state` dispatches each command to the module that handles it. Those
//! modules are deterministic: they do no I/O and read no clock, so all replicas compute the same state. A command that
//! is rejected must leave the metadata unchanged.
//!
//! Two parts run only on the leader: [`quotas`] decides whether a client's command may be proposed, and [`planner`]
//! decides which nodes get replicas.

#![forbid(unsafe_code)]

mod aliases;
mod collections;
mod default_field;
pub mod deletion;
mod effect;
mod erasure;
pub mod feature_level;
pub mod fields;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod groups;
pub mod jobs;
pub mod lookup;
mod models;
mod moves;
mod nodes;
pub mod planner;
pub mod quotas;
#[cfg(test)]
mod random_commands;
pub mod read_replicas;
pub mod readers;
pub mod recovery;
pub mod replication;
mod requests;
mod restores;
pub mod saved_responses;
mod state;
mod state_machine;
pub mod subscriptions;
#[cfg(test)]
mod testing;

pub use nodes::is_placed_on;
pub use state_machine::MetadataStateMachine;
