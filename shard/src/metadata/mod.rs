//! The metadata group: the Raft group that replicates collections, models, jobs, nodes and the cluster map. The
//! cluster map is the routing table: which shard group holds which images, and which nodes hold its replicas.
//!
//! `state_machine` persists the metadata, and `state` dispatches each command to the module that handles it. Those
//! modules are deterministic: they do no I/O and read no clock, so all replicas compute the same state. A command that
//! is rejected must leave the metadata unchanged.
//!
//! Two parts run only on the leader: [`quotas`] decides whether a client's command may be proposed, and [`planner`]
//! decides which nodes get replicas.

mod aliases;
mod collections;
pub(crate) mod deletion;
mod effect;
mod erasure;
pub(crate) mod feature_level;
pub(crate) mod fields;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
pub(crate) mod groups;
pub(crate) mod jobs;
mod models;
mod moves;
mod nodes;
pub(crate) mod planner;
pub(crate) mod quotas;
pub(crate) mod recovery;
mod requests;
mod restores;
pub(crate) mod saved_responses;
mod state;
mod state_machine;
pub(crate) mod subscriptions;
#[cfg(test)]
pub(crate) mod testing;

pub(crate) use nodes::is_placed_on;
pub use state_machine::MetadataStateMachine;
