//! Collections, their fields and their aliases.

pub(super) mod aliases;
pub(super) mod define;
mod expiry;
pub(super) mod fields;
pub(super) mod learn;
pub(super) mod manage;
pub(super) mod stored_weights;
mod weights;
