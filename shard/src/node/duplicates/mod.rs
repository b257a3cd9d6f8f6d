//! Finds copies of pictures, and puts them into groups.
//!
//! `finder` asks the index for the candidates of a `subject`, and takes a second look at them. A job does that for each image
//! and stores the matches in its record. Then `regroup` reads all matches, and stores the groups that `grouping` forms as
//! `memberships`.

mod finder;
mod grouping;
mod memberships;
mod regroup;
mod subject;

pub(crate) use finder::Finder;
pub(super) use regroup::Regrouping;
pub(crate) use subject::Subject;
