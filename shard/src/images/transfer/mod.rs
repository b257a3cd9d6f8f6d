//! Moves images elsewhere: [`slots`] to another group, a [`snapshot`] to another replica, a [`backup_snapshot`] to a client.

pub(super) mod backup_snapshot;
mod export;
pub(crate) mod move_steps;
mod slot_moves;
pub mod slots;
pub(super) mod snapshot;
