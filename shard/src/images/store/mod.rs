//! What a replica keeps in its table, under which [`keys`]: [`documents`] with their values, [`events`], the [`outcomes`] of
//! requests, and the states of its [`slots`].

pub(super) mod digest;
pub(super) mod documents;
pub(super) mod etag;
pub(super) mod events;
pub(super) mod expiry;
pub(super) mod keys;
pub(super) mod outcomes;
pub mod slots;
pub(super) mod writes;
