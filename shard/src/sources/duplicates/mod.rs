//! Finds duplicate images, and clusters them into groups.
//!
//! A duplicate detection job has two phases:
//!
//! 1. [`finder`] retrieves candidates for each image with a vector search, and verifies them by comparing thumbnails.
//!    The confirmed candidates, called *matches*, are stored in the image's field `omma.matches`.
//! 2. [`regroup`] partitions the graph of all matches into connected components, and processes them in batches.
//!    [`grouping`] clusters each batch, and each image's group is stored in its field `omma.duplicates`.
//!    [`files`] does the same for videos and documents, each as a whole.
//!
//! A user can then hide redundant members of a group from search results. Reads use [`kept_copies`] to check that a
//! hidden image still has a visible copy that can be shown in its place.

mod batch;
pub(crate) mod changes;
mod components;
mod dedup_image;
mod file_search;
mod files;
mod finder;
mod grouping;
pub(crate) mod kept_copies;
mod memberships;
mod pasted_copies;
mod quality_signals;
mod regroup;
mod remote;
pub(crate) mod skipped;

pub(crate) use dedup_image::{DedupImage, is_animation};
pub(crate) use file_search::shows_same_picture;
pub(crate) use finder::DuplicateFinder;
pub(crate) use regroup::Regrouping;

/// Registers `duplicates` as a kind of field that the server computes. Most such fields have a *deriver*, which
/// computes the value from a single image. This one has none, because the duplicate detection job writes its values.
pub(super) const SOURCE: super::deriver::Source = super::deriver::Source::without_deriver("duplicates");
