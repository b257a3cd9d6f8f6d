//! The public API. `calls` is the table of all calls, and `call` what each of them goes through. The other modules have
//! their handlers, which check requests, ask the shard groups, and build answers.

mod backup;
mod call;
mod calls;
mod cluster;
mod collections;
mod duplicates;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod images;
mod jobs;
mod search;
mod subscriptions;

pub(crate) use self::call::{Api, transport_errors};
pub(crate) use self::calls::CALLS;
