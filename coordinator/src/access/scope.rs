//! The scope of a request, against which the caller's permissions are checked.

use omma_cluster::uid;

/// The resource that a request accesses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope<'a> {
    /// A collection name, which is not resolved as an alias. The collection need not exist.
    Collection(&'a str),
    /// A collection name or an alias.
    CollectionOrAlias(&'a str),
    /// A collection that is identified by its UID, so that an operation with several requests stays on the same
    /// collection if an alias changes. The string is the name or alias with which the operation started.
    CollectionUid(&'a str, uid::CollectionUid),
    /// The cluster as a whole.
    Cluster,
    /// The check is left to the handler. Either the collection is only named in the messages of a stream, or the
    /// handler limits its response to the collections that the caller may access.
    Deferred,
}

use Scope::{Cluster, Collection, CollectionOrAlias, CollectionUid, Deferred};

impl<'a> Scope<'a> {
    /// Returns the scope of a request with the fields `collection` and `collection_uid`. A UID of 0 means unset.
    pub(crate) fn new(name: &'a str, uid: u64) -> Self {
        if uid == 0 {
            CollectionOrAlias(name)
        } else {
            CollectionUid(name, uid::CollectionUid(uid))
        }
    }

    /// Returns the collection name or alias from the request, or an empty string if there is none.
    pub(crate) fn collection_name(self) -> &'a str {
        match self {
            Collection(name) | CollectionOrAlias(name) | CollectionUid(name, _) => name,
            Cluster | Deferred => "",
        }
    }
}
