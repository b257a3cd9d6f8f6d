//! Subscriptions and their events.

pub(super) mod events;
pub(super) mod manage;
