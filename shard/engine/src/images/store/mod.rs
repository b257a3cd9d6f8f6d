//! The storage layout of a replica: what it keeps in its key-value table, and how that is encoded.
//!
//! [`keys`] defines the key space. The table holds [`documents`] (images with their field values), subscription
//! [`events`], the [`outcomes`] (results) of requests that may be retried, and which hash [`slots`] (partitions of the
//! image IDs) the shard group owns. Deleted images may leave [`tombstones`]. Every write also updates a [`digest`],
//! which replicas compare to detect divergence.

pub(super) mod absent;
pub(super) mod digest;
pub(super) mod documents;
pub(super) mod etag;
pub(super) mod events;
pub(super) mod expiry;
pub(super) mod keys;
pub(super) mod outcomes;
pub(super) mod slots;
pub(super) mod tombstones;
pub(super) mod writes;
