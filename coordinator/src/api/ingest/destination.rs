//! The collection that a stream writes to. It stays the same, whatever happens to the name that the client gave.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use omma_common::error::ApiError;
use omma_proto::v1 as pb;

use crate::access::Scope;
use crate::cluster_map::Collection;
use crate::context::Context;

/// Shared by the writes of one stream.
#[derive(Debug, Default)]
pub(in crate::api) struct Destination {
    /// The name or alias that the client gave.
    pub(super) name: String,
    /// The collection's uid; 0 until the first write has looked the name up.
    uid: AtomicU64,
    /// Whether the uid is final: the client gave it, or a shard group has answered a write.
    is_confirmed: AtomicBool,
}

impl Destination {
    /// The destination of `message`, if it names another one than this.
    pub(super) fn changed_by(&self, message: &pb::IngestImagesRequest) -> Option<Self> {
        let name = if message.collection.is_empty() { &self.name } else { &message.collection };
        let uid = message.collection_uid;
        let is_same = *name == self.name && (uid == 0 || uid == self.uid.load(Ordering::SeqCst));
        (!is_same).then(|| Self { name: name.clone(), uid: uid.into(), is_confirmed: (uid != 0).into() })
    }

    pub(super) fn scope(&self) -> Scope<'_> {
        Scope::of(&self.name, self.uid.load(Ordering::SeqCst))
    }

    /// The collection, if the caller has the right to it. Of concurrent first calls, the quickest decides.
    pub(super) async fn collection(&self, context: &Context) -> Result<Arc<Collection>, ApiError> {
        let found = context.collection(self.scope()).await?;
        self.replace(context, 0, found).await
    }

    /// As [`Context::recreated_collection`], as long as the stream has written nothing.
    pub(super) async fn recreated_collection(
        &self,
        context: &Context,
        old: &Collection,
        error: ApiError,
    ) -> Result<Arc<Collection>, ApiError> {
        if self.is_confirmed.load(Ordering::SeqCst) && self.uid.load(Ordering::SeqCst) == old.entry.uid {
            return Err(error);
        }
        let new = context.recreated_collection(Scope::CollectionOrAlias(&self.name), old, error).await?;
        self.replace(context, old.entry.uid, new).await
    }

    /// Call this once a shard group has answered a write.
    pub(super) fn confirm(&self) {
        self.is_confirmed.store(true, Ordering::SeqCst);
    }

    /// Changes the uid from `old` to that of `new`, unless another write has changed it. Returns its collection.
    async fn replace(&self, context: &Context, old: u64, new: Arc<Collection>) -> Result<Arc<Collection>, ApiError> {
        match self.uid.compare_exchange(old, new.entry.uid, Ordering::SeqCst, Ordering::SeqCst) {
            Err(uid) if uid != new.entry.uid => context.collection(self.scope()).await,
            _ => Ok(new),
        }
    }
}
