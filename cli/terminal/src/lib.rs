//! What all commands of `omma` share: the global options, errors and exit codes, and output to the terminal as text,
//! tables, JSON and progress bars. It may use `omma-client`, `omma-cli-common`, `omma-sync` and the crates below them.

#![forbid(unsafe_code)]

pub mod args;
mod context;
pub mod duplicates;
pub mod exit;
mod index_events;
pub mod job_progress;
pub mod json;
pub mod output;
pub mod progress;
pub mod secret_urls;
pub mod table;

pub use context::Context;
