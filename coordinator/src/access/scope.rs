//! The scope of a message: the collection or cluster that it concerns.

/// What a call concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope<'a> {
    /// One collection by its own name, which need not exist.
    Collection(&'a str),
    /// One collection by its own name or an alias.
    CollectionOrAlias(&'a str),
    /// The collection with this uid, which had this name or alias when an operation of several calls began.
    Pinned(&'a str, u64),
    /// The cluster as a whole.
    Cluster,
    /// Named later in a stream, or the answer has only what the caller may see.
    Deferred,
}

use Scope::{Cluster, Collection, CollectionOrAlias, Deferred, Pinned};

impl<'a> Scope<'a> {
    /// The scope of a message with the fields `collection` and `collection_uid`.
    pub(crate) fn of(name: &'a str, uid: u64) -> Self {
        if uid == 0 {
            CollectionOrAlias(name)
        } else {
            Pinned(name, uid)
        }
    }

    /// The name that the caller gave the collection; empty if there is none.
    pub(crate) fn collection(self) -> &'a str {
        match self {
            Collection(name) | CollectionOrAlias(name) | Pinned(name, _) => name,
            Cluster | Deferred => "",
        }
    }
}
