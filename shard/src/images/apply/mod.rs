//! Applies committed commands. [`state_machine`] decides what they change; [`retry`] and [`outcomes`] let a repeated
//! request take effect once.

pub mod command;
pub(super) mod create_time;
pub(super) mod digest;
pub mod digest_history;
pub(super) mod etag;
pub(super) mod outcomes;
mod retry;
pub(super) mod state_machine;
