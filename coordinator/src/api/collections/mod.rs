//! Handlers for collections, their fields and their aliases.
//!
//! `manage` creates, reads and updates collections, and `define` validates their definitions. Some fields are
//! computed from an embedding and a matrix of weights. `weights` computes that matrix for a new field, `learn` trains
//! it on labeled images, and `stored_weights` reads it back from the shard nodes.

pub(super) mod aliases;
pub(super) mod define;
pub(super) mod deletion;
mod expiry;
pub(super) mod fields;
pub(super) mod learn;
pub(super) mod manage;
pub(super) mod map_upkeep;
pub(super) mod namespaces;
pub(super) mod stored_weights;
mod weights;
