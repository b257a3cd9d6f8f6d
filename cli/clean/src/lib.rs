//! Implements `omma duplicates clean`, which moves redundant copies of image files to the trash or to another folder.
//! It runs on the machine that has the files, and owns the checks, the moves and their journal. It may use
//! `omma-sync`, and the crates below that one.
//!
//! The server proposes pairs of a redundant image and the copy to keep, but it does not have the files, and knows
//! nothing about the file system. A redundant file is therefore moved only if it passes all of these checks:
//!
//! - Both files exist, are distinct, and still have the indexed content (`check`).
//! - The kept image has all attributes and user-supplied data of the redundant image (`check`).
//! - No other application manages the file (`libraries`).
//! - The kept file has the same extended attributes and sidecars, that is, companion files such as XMP (`guard`).
//! - No link, annotation or document refers to the file (`dependencies`).
//! - The kept file has the same pixels as the redundant file, and all of its embedded metadata (`loss`).
//!
//! [`Plan::execute`] records the planned moves in a journal, moves the files, and only then deletes the images from the
//! collection. [`undo`] uses the journal to revert a run, even an interrupted one.

#![forbid(unsafe_code)]

mod check;
mod dependencies;
mod destination;
#[cfg(test)]
mod fixture;
mod guard;
mod images;
mod journal;
mod libraries;
mod listing;
mod loss;
mod mentions;
mod moves;
mod names;
mod plan;
mod skipped;
mod snapshot;
mod undo;
mod user_data;
mod xattrs;

#[cfg(test)]
use omma_media_worker as _;

pub use check::{Options, PlannedFile};
pub use guard::Strictness;
pub use images::DuplicatePair;
pub use plan::{Outcome, Plan, finish_interrupted_runs};
pub use skipped::{SkipReason, SkippedFile};
pub use undo::{UndoOutcome, undo};
