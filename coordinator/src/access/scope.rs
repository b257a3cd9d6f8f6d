//! The scope of a message: the collection or cluster that it concerns. Every request type needs a row in the table
//! below, or the API does not compile.

use omma_proto::v1 as pb;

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
        if uid == 0 { CollectionOrAlias(name) } else { Pinned(name, uid) }
    }

    /// The name that the caller gave the collection; empty if there is none.
    pub(crate) fn collection(self) -> &'a str {
        match self {
            Collection(name) | CollectionOrAlias(name) | Pinned(name, _) => name,
            Cluster | Deferred => "",
        }
    }
}

/// A message of the public API.
pub(crate) trait Scoped {
    /// What the message concerns.
    fn scope(&self) -> Scope<'_>;
}

macro_rules! scopes {
    ($($message:ident => $scope:ident $(($field:ident $(, $uid:ident)?))?,)*) => {
        $(impl Scoped for pb::$message {
            fn scope(&self) -> Scope<'_> { Scope::$scope $((&self.$field $(, self.$uid)?))? }
        })*
    };
}

scopes! {
    // With an alias, these could change a collection of the same name that was created just now.
    CreateCollectionRequest => Collection(name),
    UpdateCollectionRequest => Collection(name),
    DeleteCollectionRequest => Collection(name),
    SetAliasRequest => Collection(collection),
    DeleteAliasRequest => Collection(name),
    GetCollectionRequest => CollectionOrAlias(name),
    PutImagesRequest => CollectionOrAlias(collection),
    GetImageRequest => CollectionOrAlias(collection),
    BatchGetImagesRequest => CollectionOrAlias(collection),
    DeleteImagesRequest => of(collection, collection_uid),
    ListImagesRequest => CollectionOrAlias(collection),
    CountImagesRequest => CollectionOrAlias(collection),
    DeleteMatchingImagesRequest => of(collection, collection_uid),
    SearchRequest => CollectionOrAlias(collection),
    BatchSearchRequest => CollectionOrAlias(collection),
    BeginBackupRequest => CollectionOrAlias(collection),
    ReadBackupRequest => CollectionOrAlias(collection),
    RestoreImagesRequest => of(collection, collection_uid),
    ListCollectionsRequest => Deferred,
    ListAliasesRequest => Deferred,
    GetClusterStatusRequest => Cluster,
    DrainNodeRequest => Cluster,
    UndrainNodeRequest => Cluster,
    RemoveNodeRequest => Cluster,
    PauseMovesRequest => Cluster,
    ResumeMovesRequest => Cluster,
    ListMovesRequest => Cluster,
    SetGroupCountRequest => Cluster,
}
