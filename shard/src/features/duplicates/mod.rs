//! Finds duplicate images, and clusters them into groups.
//!
//! A duplicate detection job has two phases:
//!
//! 1. [`finder`] retrieves and verifies candidates for each image. The matches are stored in the field `omma.matches`.
//! 2. [`regroup`] partitions the match graph into connected components, and processes them in batches. [`grouping`]
//!    clusters each batch, and the resulting memberships are stored in the field `omma.duplicates`.
//!
//! Reads use [`kept_copies`] to check that an image that is marked as hidden still has a visible copy.

mod batch;
pub(crate) mod changes;
mod components;
mod finder;
mod grouping;
pub(crate) mod kept_copies;
mod memberships;
mod quality_signals;
mod regroup;
mod subject;

pub(crate) use finder::Finder;
pub(crate) use regroup::Regrouping;
pub(crate) use subject::Subject;

pub(super) const SOURCE: super::deriver::Source = super::deriver::Source::without_deriver("duplicates");
