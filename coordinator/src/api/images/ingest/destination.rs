//! Pins an ingest stream to one collection, even if its alias is switched or its name is reused.
//!
//! The pin also survives if the client retries the stream through an alias. Shard groups cannot ensure this, because
//! each group only remembers the requests that it has received. The metadata group therefore records the collection
//! under the request ID of the stream's first image.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use omma_common::error::{ApiError, Reason};
use omma_proto::internal::v1::RememberRequest;
use omma_proto::v1 as pb;
use tokio::sync::OnceCell;

use crate::access::Scope;
use crate::api::rpc::propose::remember_request;
use crate::api::rpc::request_id::request_identity;
use crate::cluster_map::Collection;
use crate::context::Context;

/// The value of [`Destination::uid`] until the name has been resolved.
const UNRESOLVED_UID: u64 = 0;

/// The collection of a stream, shared by all of its writes.
#[derive(Debug, Default)]
pub(crate) struct Destination {
    /// The collection name or alias in the request.
    pub(super) name: String,
    /// The collection's UID, or [`UNRESOLVED_UID`] until the first write has resolved the name.
    uid: AtomicU64,
    /// Whether the UID is final, because the client specified it or a shard group has responded to a write.
    is_confirmed: AtomicBool,
    /// The request ID of the stream's first message, if it has one and does not specify a UID.
    first_request_id: Option<String>,
    /// Initialized once [`Self::pin_alias`] has succeeded.
    alias_pinned: OnceCell<()>,
}

impl Destination {
    /// Returns the destination of `message` if it differs from this one.
    pub(super) fn new_if_changed(&self, message: &pb::IngestImagesRequest) -> Option<Self> {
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
            alias_pinned: OnceCell::new(),
        })
    }

    pub(super) fn scope(&self) -> Scope<'_> {
        Scope::new(&self.name, self.uid.load(Ordering::SeqCst))
    }

    /// Returns the collection, and checks the caller's access to it. The first write to resolve the name pins the UID.
    pub(super) async fn collection(&self, context: &Context) -> Result<Arc<Collection>, ApiError> {
        if let Some(request_id) = &self.first_request_id {
            self.alias_pinned
                .get_or_try_init(|| self.pin_alias(context, request_id))
                .await?;
        }
        let collection = context.collection(self.scope()).await?;
        self.swap_uid(context, UNRESOLVED_UID, collection).await
    }

    /// If the name is an alias, pins the collection that the first attempt of this stream used.
    async fn pin_alias(&self, context: &Context, request_id: &str) -> Result<(), ApiError> {
        if context.collection(self.scope()).await?.entry.name == self.name {
            return Ok(());
        }

        // Refresh the map first. A recorded UID cannot be changed, so it must not belong to a deleted collection.
        context.cluster().fresh_map(context.deadline).await?;
        let collection_uid = context.collection(self.scope()).await?.entry.uid;
        // Request IDs of images are only unique per collection name.
        let stream_id = blake3::hash(format!("{}/{request_id}", self.name).as_bytes()).to_hex();
        let identity = request_identity(context, &pb::IngestImagesRequest::default(), &stream_id[..32])?;
        let first_attempt = remember_request(context, &identity, RememberRequest { collection_uid }).await?;

        self.uid.store(
            first_attempt.map_or(collection_uid, |first_attempt| first_attempt.collection_uid),
            Ordering::SeqCst,
        );
        self.confirm();
        Ok(())
    }

    /// Like [`Context::reload_collection`], but only switches to a recreated collection if nothing has been written
    /// yet.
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
        self.swap_uid(context, old.entry.uid, new).await
    }

    /// Makes the UID final. Call this once a shard group has responded to a write.
    pub(super) fn confirm(&self) {
        self.is_confirmed.store(true, Ordering::SeqCst);
    }

    /// Changes the UID from `old_uid` to the UID of `new`, unless another write changed it first. Returns the
    /// collection that the stream is then pinned to.
    async fn swap_uid(
        &self,
        context: &Context,
        old_uid: u64,
        new: Arc<Collection>,
    ) -> Result<Arc<Collection>, ApiError> {
        match self
            .uid
            .compare_exchange(old_uid, new.entry.uid, Ordering::SeqCst, Ordering::SeqCst)
        {
            Err(uid) if uid != new.entry.uid => context.collection(self.scope()).await,
            _ => Ok(new),
        }
    }
}
