//! Turns the stored events of a subscription into pages for its readers. This crate owns cursors, the order of events
//! from several shard groups, and the merging of frames and pages into one event. It does no I/O, and may use
//! `omma-validate` and the crates below that one.

#![forbid(unsafe_code)]

mod appearances;
pub mod page;
