//! The collection that a stream writes to. It stays the same, whatever happens to the name that the client gave.
//!
//! This also holds if a stream through an alias is sent again. A shard group only knows the images that it got, so the
//! metadata group notes the collection under the request id of the stream's first image.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use omma_common::error::{ApiError, Reason};
use omma_proto::internal::v1::RememberRequest;
use omma_proto::v1 as pb;
use tokio::sync::OnceCell;

use crate::access::Scope;
use crate::api::call::propose::note;
use crate::api::call::request_id::identity;
use crate::cluster_map::Collection;
use crate::context::Context;

/// Shared by the writes of one stream.
#[derive(Debug, Default)]
pub(crate) struct Destination {
    /// The name or alias that the client gave.
    pub(super) name: String,
    /// The collection's uid; 0 until the first write has looked the name up.
    uid: AtomicU64,
    /// Whether the uid is final: the client gave it, or a shard group has answered a write.
    is_confirmed: AtomicBool,
    /// The request id of the stream's first message, if that has one and leaves the uid open.
    first_request_id: Option<String>,
    /// Set once the uid is that of earlier tries of the stream.
    recalled: OnceCell<()>,
}

impl Destination {
    /// The destination of `message`, if it names another one than this.
    pub(super) fn changed_by(&self, message: &pb::IngestImagesRequest) -> Option<Self> {
        let name = if message.collection.is_empty() {
            &self.name
        } else {
            &message.collection
        };
        let uid = message.collection_uid;
        let is_same = *name == self.name && (uid == 0 || uid == self.uid.load(Ordering::SeqCst));
        let may_be_retry = self.name.is_empty() && uid == 0 && !message.request_id.is_empty();
        (!is_same).then(|| Self {
            name: name.clone(),
            uid: uid.into(),
            is_confirmed: (uid != 0).into(),
            first_request_id: may_be_retry.then(|| message.request_id.clone()),
            recalled: OnceCell::new(),
        })
    }

    pub(super) fn scope(&self) -> Scope<'_> {
        Scope::new(&self.name, self.uid.load(Ordering::SeqCst))
    }

    /// The collection, if the caller has the right to it. Of concurrent first calls, the quickest decides.
    pub(super) async fn collection(&self, context: &Context) -> Result<Arc<Collection>, ApiError> {
        if let Some(request_id) = &self.first_request_id {
            self.recalled
                .get_or_try_init(|| self.recall(context, request_id))
                .await?;
        }
        let found = context.collection(self.scope()).await?;
        self.replace(context, 0, found).await
    }

    /// If the name is an alias, fixes the collection: that of the stream's first try, which may be this one.
    async fn recall(&self, context: &Context, request_id: &str) -> Result<(), ApiError> {
        if context.collection(self.scope()).await?.entry.name == self.name {
            return Ok(());
        }
        // The note is final, so it must not name a collection that was just deleted.
        context.cluster().fresh_map(context.deadline).await?;
        let collection_uid = context.collection(self.scope()).await?.entry.uid;
        // Request ids of images only need to be unique for each name.
        let stream_id = blake3::hash(format!("{}/{request_id}", self.name).as_bytes()).to_hex();
        let stream = identity(context, &pb::IngestImagesRequest::default(), &stream_id[..32])?;
        let first = note(context, &stream, RememberRequest { collection_uid }).await?;
        self.uid.store(
            first.map_or(collection_uid, |first| first.collection_uid),
            Ordering::SeqCst,
        );
        self.confirm();
        Ok(())
    }

    /// As [`Context::reload_collection`], as long as the stream has written nothing.
    pub(super) async fn reload_collection(
        &self,
        context: &Context,
        old: &Collection,
        error: ApiError,
    ) -> Result<Arc<Collection>, ApiError> {
        if error.reason == Reason::CollectionNotFound
            && self.is_confirmed.load(Ordering::SeqCst)
            && self.uid.load(Ordering::SeqCst) == old.entry.uid
        {
            return Err(error);
        }
        let new = context
            .reload_collection(Scope::CollectionOrAlias(&self.name), old, error)
            .await?;
        self.replace(context, old.entry.uid, new).await
    }

    /// Call this once a shard group has answered a write.
    pub(super) fn confirm(&self) {
        self.is_confirmed.store(true, Ordering::SeqCst);
    }

    /// Changes the uid from `old` to that of `new`, unless another write has changed it. Returns its collection.
    async fn replace(&self, context: &Context, old: u64, new: Arc<Collection>) -> Result<Arc<Collection>, ApiError> {
        match self
            .uid
            .compare_exchange(old, new.entry.uid, Ordering::SeqCst, Ordering::SeqCst)
        {
            Err(uid) if uid != new.entry.uid => context.collection(self.scope()).await,
            _ => Ok(new),
        }
    }
}
