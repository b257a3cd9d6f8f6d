//! The metadata group, which replicates collections, models, jobs, nodes and the cluster map; and the planner, which decides which nodes
//! get replicas.

mod aliases;
pub(crate) mod answers;
mod collections;
mod effect;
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
mod requests;
mod state;
mod state_machine;
pub(crate) mod subscriptions;
#[cfg(test)]
pub(crate) mod testing;

pub(crate) use nodes::is_placed_on;
pub use state_machine::MetadataStateMachine;
