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
mod dedup_image;
mod finder;
mod grouping;
pub(crate) mod kept_copies;
mod memberships;
mod quality_signals;
mod regroup;

pub(crate) use dedup_image::DedupImage;
pub(crate) use finder::DuplicateFinder;
pub(crate) use regroup::Regrouping;

pub(super) const SOURCE: super::deriver::Source = super::deriver::Source::without_deriver("duplicates");
