//! Pins an ingest stream to the UID of one collection. All images then go to that collection, even if the stream names
//! an alias that is switched to another collection, or if a new collection is created under the same name.
//!
//! If a client retries a stream that names an alias, the retry must write to the same collection as the first attempt.
//! The shard groups cannot ensure this, because a group that received no image in the first attempt knows nothing about
//! that attempt. The metadata group therefore records the collection under the stream's first request ID.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use omma_common::error::{ApiError, Reason};
use omma_nodes::cluster_map::Collection;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::RememberRequest;
use tokio::sync::OnceCell;

use crate::access::Scope;
use crate::api::rpc::propose::remember_request;
use crate::api::rpc::request_id::build_idempotency_key;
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
        let has_uid = uid != UNRESOLVED_UID;
        if *name == self.name && (!has_uid || uid == self.uid.load(Ordering::SeqCst)) {
            return None;
        }

        let is_first_message = self.name.is_empty();
        let may_be_retry = is_first_message && !has_uid && !message.request_id.is_empty();
        Some(Self {
            name: name.clone(),
            uid: uid.into(),
            is_confirmed: has_uid.into(),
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

        // Refresh the cached cluster map, in which the alias might still point to a deleted collection. Once the
        // metadata group has recorded a UID for this stream, it cannot be corrected.
        context.cluster().fresh_map(context.deadline).await?;
        let collection_uid = context.collection(self.scope()).await?.entry.uid;
        // Clients may use the same request ID with different collection names, so the stream's ID includes the name.
        let stream_id = blake3::hash(format!("{}/{request_id}", self.name).as_bytes()).to_hex();
        // The metadata group recognizes a retry by its request ID and a hash of its message. Use the first 32 hex
        // digits as that ID, and pass an empty message, so that the stream's content does not matter.
        let idempotency_key = build_idempotency_key(context, &pb::IngestImagesRequest::default(), &stream_id[..32])?;
        let first_attempt = remember_request(context, &idempotency_key, RememberRequest { collection_uid }).await?;

        self.uid.store(
            first_attempt.map_or(collection_uid, |first_attempt| first_attempt.collection_uid),
            Ordering::SeqCst,
        );
        self.confirm();
        Ok(())
    }

    /// Returns the current collection for a retry, if a write failed with `error` because `stale_collection` was
    /// outdated. Otherwise, returns the error. If the collection was deleted and recreated, the stream only switches
    /// to the new collection if its UID has not been confirmed yet.
    pub(super) async fn reload_collection(
        &self,
        context: &Context,
        stale_collection: &Collection,
        error: ApiError,
    ) -> Result<Arc<Collection>, ApiError> {
        if error.reason == Reason::CollectionNotFound
            && self.is_confirmed.load(Ordering::SeqCst)
            && self.uid.load(Ordering::SeqCst) == stale_collection.entry.uid
        {
            return Err(error);
        }

        let new = context
            .reload_collection(Scope::CollectionOrAlias(&self.name), stale_collection, error)
            .await?;
        self.swap_uid(context, stale_collection.entry.uid, new).await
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
