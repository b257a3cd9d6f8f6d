//! Finds copies of pictures, and puts them into groups.
//!
//! `finder` asks the index for the candidates of a `subject`, and verifies them. A job does that for each image, and stores the
//! matches in the field `omma.matches`. Then `regroup` divides the images into `components`, and for one `batch` of these at a time
//! `changes` the field `omma.duplicates` to the `memberships` of the groups that `grouping` forms. `kept_copies` tells readers which
//! images are really hidden.

mod batch;
pub(crate) mod changes;
mod components;
mod finder;
mod grouping;
pub(crate) mod kept_copies;
mod marks;
mod memberships;
mod regroup;
mod subject;

pub(crate) use finder::Finder;
pub(crate) use regroup::Regrouping;
pub(crate) use subject::Subject;

pub(super) const SOURCE: super::deriver::Source = super::deriver::Source::of_job("duplicates");
