//! The write-ahead log (WAL) that all Raft groups of a node share.
//!
//! The WAL does not depend on a Raft library. For each group it stores entries with consecutive indexes, and a few
//! small metadata values such as the vote. Both are checksummed [`record`]s.
//!
//! # Writing
//! The WAL is a sequence of append-only [`segment`] files. A single writer thread drains the [`queue`] and writes all
//! pending operations as one [`frame`] at the end of the newest segment, with one fsync (group commit). A write is
//! atomic, and is durable when it returns.
//!
//! # Reading
//! The in-memory [`index`] holds all metadata and the location of every entry. [`recovery`] rebuilds it at startup by
//! replaying the segments.
//!
//! # Compaction
//! An entry is *live* until it is truncated or purged. Every segment begins with a copy of all metadata, so the oldest
//! segment can be deleted as soon as it has no live entries. If only a few of its entries are live, the writer first
//! copies them to the end of the WAL. This bounds disk usage even if one group purges much later than the others.

mod change;
pub(crate) mod damage;
mod frame;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod index;
mod newest;
mod preallocator;
pub(crate) mod queue;
mod reader;
pub(crate) mod record;
mod recovery;
mod segment;
mod writer;

pub(crate) use change::Change;
pub(crate) use reader::Reader;
pub(crate) use recovery::{OpenedLog, open};
pub(crate) use writer::Writer;

/// Target size of a segment, in bytes. Even a small disk must have room for two segments: the segment that is being
/// written, and the next segment, which is preallocated.
pub(crate) const SEGMENT_BYTES: usize = 16 << 20;

#[cfg(test)]
mod tests;
