//! Identifies writes by request ID, so that retries are idempotent. Request IDs are scoped to the caller.

use bytes::Bytes;
use omma_common::error::ApiError;
use omma_common::ids::GroupId;
use omma_nodes::cluster_map::Collection;
use omma_proto::v1::new_image::Data;
use omma_proto::v1::{AttributeUpdate, NewImage};
use omma_proto_internal::v1::{GroupRequestHeader, IdempotencyKey};
use omma_validate as validate;
use prost::{Message, Name};

use crate::context::Context;

/// Digests of requests and images are truncated to this length.
const DIGEST_BYTES: usize = 16;
/// A bit that is set in every `WriteId::scope`, the hash that serves as the namespace of a request ID. If a request has
/// no scope, shard groups use the collection's UID as the namespace instead. UIDs never have this bit set, so a hash
/// cannot collide with a UID.
const HASHED_SCOPE_BIT: u64 = 1 << 63;

/// Returns the client's request ID, or generates one, so that the coordinator's internal retries are idempotent too.
pub(crate) fn request_id_or_new(request_id: &str) -> String {
    if request_id.is_empty() {
        uuid::Uuid::new_v4().to_string()
    } else {
        request_id.to_owned()
    }
}

/// Identifies a write of images, so that shard groups can recognize a retry.
#[derive(Debug)]
pub(crate) struct WriteId {
    pub(crate) request_id: String,
    /// The namespace of the request ID: a hash of the caller and of the collection name in the request. The
    /// collection's UID would not work, because an alias may point to another collection by the time of a retry.
    scope: u64,
    /// A digest of each image or update as the client sent it, independent of the schema. Empty without a request ID.
    pub(crate) image_digests: Vec<Bytes>,
}

impl WriteId {
    /// Validates `request_id`, and identifies a write to the collection or alias `name`.
    pub(crate) fn new(context: &Context, name: &str, request_id: &str) -> Result<Self, ApiError> {
        validate::request_id(request_id)?;
        let scope = context.caller.stable_hash(name) | HASHED_SCOPE_BIT;
        Ok(Self {
            request_id: request_id_or_new(request_id),
            scope,
            image_digests: Vec::new(),
        })
    }

    /// Identifies an upsert of `images`, which need not have been validated.
    pub(crate) async fn for_upsert(
        context: &Context,
        name: &str,
        request_id: &str,
        images: &[NewImage],
    ) -> Result<Self, ApiError> {
        Self::with_digests(context, name, request_id, images, image_digest).await
    }

    /// Identifies attribute `updates`, which need not have been validated.
    pub(crate) async fn for_updates(
        context: &Context,
        name: &str,
        request_id: &str,
        updates: &[AttributeUpdate],
    ) -> Result<Self, ApiError> {
        Self::with_digests(context, name, request_id, updates, update_digest).await
    }

    async fn with_digests<W: Message + Clone + 'static>(
        context: &Context,
        name: &str,
        request_id: &str,
        writes: &[W],
        digest: fn(&W) -> Bytes,
    ) -> Result<Self, ApiError> {
        /// Hashing more than this would block the async worker for too long.
        const MAX_INLINE_HASH_BYTES: usize = 256 << 10;

        let write_id = Self::new(context, name, request_id)?;
        if request_id.is_empty() {
            return Ok(write_id);
        }

        let total_bytes: usize = writes.iter().map(Message::encoded_len).sum();
        let image_digests = if total_bytes <= MAX_INLINE_HASH_BYTES {
            writes.iter().map(digest).collect()
        } else {
            let writes = writes.to_vec();
            context
                .run_blocking(move || writes.iter().map(digest).collect())
                .await?
        };
        Ok(Self {
            image_digests,
            ..write_id
        })
    }

    /// Identifies the part of this write that consists of the images at `positions`.
    pub(crate) fn select(&self, positions: &[usize]) -> Self {
        let digests = positions
            .iter()
            .filter_map(|position| self.image_digests.get(*position));
        Self {
            request_id: self.request_id.clone(),
            scope: self.scope,
            image_digests: digests.cloned().collect(),
        }
    }

    /// Returns the header for this write's request to `group`.
    pub(crate) fn request_header(&self, collection: &Collection, group: GroupId) -> GroupRequestHeader {
        GroupRequestHeader {
            request_scope: self.scope,
            ..collection.request_header(group)
        }
    }
}

fn update_digest(update: &AttributeUpdate) -> Bytes {
    Bytes::copy_from_slice(&blake3::hash(&update.encode_to_vec()).as_bytes()[..DIGEST_BYTES])
}

fn image_digest(image: &NewImage) -> Bytes {
    let mut image = image.clone();
    // Hash the content separately, because encoding the message would copy it.
    let content = if let Some(Data::Content(content)) = &mut image.data {
        std::mem::take(content)
    } else {
        Bytes::new()
    };
    let hash = blake3::Hasher::new()
        .update(&image.encode_length_delimited_to_vec())
        .update(&content)
        .finalize();
    Bytes::copy_from_slice(&hash.as_bytes()[..DIGEST_BYTES])
}

/// Validates `request_id`, and returns the key by which the metadata group recognizes retries of `request`.
pub(crate) fn build_idempotency_key<R: Name>(
    context: &Context,
    request: &R,
    request_id: &str,
) -> Result<IdempotencyKey, ApiError> {
    key_for_fingerprint(context, request_id, fingerprint(request))
}

/// Returns a digest of the type and the content of `request`.
pub(super) fn fingerprint<R: Name>(request: &R) -> Bytes {
    let hash = blake3::Hasher::new()
        .update(R::NAME.as_bytes())
        .update(&request.encode_to_vec())
        .finalize();
    Bytes::copy_from_slice(&hash.as_bytes()[..DIGEST_BYTES])
}

/// Validates `request_id`, and returns the idempotency key of a request with this [`fingerprint`].
pub(super) fn key_for_fingerprint(
    context: &Context,
    request_id: &str,
    fingerprint: Bytes,
) -> Result<IdempotencyKey, ApiError> {
    validate::request_id(request_id)?;
    Ok(IdempotencyKey {
        // All metadata changes of a caller share one namespace of request IDs, so the hashed collection name is empty.
        caller: context.caller.stable_hash(""),
        request_id: request_id_or_new(request_id),
        fingerprint,
    })
}
