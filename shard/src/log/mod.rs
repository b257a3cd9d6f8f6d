//! The store of the Raft logs: append-only files that all groups of a node share. It knows no Raft library: a group
//! has entries with consecutive indexes, and small metadata, each a [`record`]. One thread writes what waits in the [`queue`].
//!
//! Each write is one frame ([`frame`]) at the end of the newest segment, and is on disk when it returns. [`index`] keeps the
//! metadata and the location of each entry in memory. Every segment begins with all metadata, so it can be deleted once it
//! has no live entries. If old segments have few live entries, those are written again at the end. So the disk space stays
//! bounded, whichever group lags.

mod change;
pub(crate) mod damage;
mod frame;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod index;
mod opening;
mod preallocator;
pub(crate) mod queue;
mod reader;
pub(crate) mod record;
mod segment;
mod writer;

pub(crate) use change::Change;
pub(crate) use opening::{Opened, open};
pub(crate) use reader::Reader;
pub(crate) use writer::Writer;

/// Size of a segment in bytes. At least two exist, even on a small disk.
pub(crate) const SEGMENT_BYTES: usize = 16 << 20;

#[cfg(test)]
mod tests;
