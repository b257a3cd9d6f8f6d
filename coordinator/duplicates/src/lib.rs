//! Advises which images of a duplicate group to keep. This crate owns the rules for the verdicts (keep, redundant or
//! review), and the choice of the copy that is shown in place of a hidden image. It does no I/O, and may use the
//! protocol crates and the crates in `common`.

#![forbid(unsafe_code)]

mod census;
pub mod files;
pub mod kept_copies;
mod response;
mod stored_image;
mod verdicts;

pub use census::GroupCensus;
pub use response::{build_group, is_implied_by_first_page};
pub use stored_image::StoredImage;
