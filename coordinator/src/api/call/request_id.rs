//! What identifies a write, so that a retry has no second effect. Each caller has its own request ids.

use bytes::Bytes;
use omma_common::error::ApiError;
use omma_common::ids::GroupId;
use omma_proto::internal::v1::{GroupRequestHeader, RequestIdentity};
use omma_proto::v1::NewImage;
use omma_proto::v1::new_image::Data;
use prost::{Message, Name};

use crate::cluster_map::Collection;
use crate::context::Context;
use crate::validate;

/// The caller's request id, or a new one, so that our retries are safe.
pub(crate) fn request_id_or_new(given: &str) -> String {
    if given.is_empty() {
        uuid::Uuid::new_v4().to_string()
    } else {
        given.to_owned()
    }
}

/// Identifies a write of images. The shard groups remember it.
#[derive(Debug)]
pub(crate) struct WriteId {
    pub(crate) request_id: String,
    /// Follows from the name in the request and not from the collection, which may be another one for a retry.
    scope: u64,
    /// For a put that the client may repeat: a digest of each image as it was sent, which depends on no schema.
    pub(crate) intents: Vec<Bytes>,
}

impl WriteId {
    /// Checks the `request_id` of a request about the collection or alias `name`.
    pub(crate) fn new(context: &Context, name: &str, request_id: &str) -> Result<Self, ApiError> {
        validate::request_id(request_id)?;
        // Uids of collections are scopes, too, and never have the top bit.
        let scope = context.caller.stable_hash(name) | 1 << 63;
        Ok(Self {
            request_id: request_id_or_new(request_id),
            scope,
            intents: Vec::new(),
        })
    }

    /// The same for a put of `images`, which need not be valid.
    pub(crate) async fn of_put(
        context: &Context,
        name: &str,
        request_id: &str,
        images: &[NewImage],
    ) -> Result<Self, ApiError> {
        /// Hashing more would hold up the other tasks of this thread.
        const SMALL_BYTES: usize = 256 << 10;
        let write = Self::new(context, name, request_id)?;
        if request_id.is_empty() {
            return Ok(write);
        }
        if images.iter().map(Message::encoded_len).sum::<usize>() <= SMALL_BYTES {
            return Ok(Self {
                intents: images.iter().map(intent).collect(),
                ..write
            });
        }
        let images = images.to_vec();
        Ok(Self {
            intents: context.compute(move || images.iter().map(intent).collect()).await?,
            ..write
        })
    }

    /// The header of the write's request to `group`.
    pub(crate) fn header(&self, collection: &Collection, group: GroupId) -> GroupRequestHeader {
        GroupRequestHeader {
            request_scope: self.scope,
            ..collection.header(group)
        }
    }
}

fn intent(image: &NewImage) -> Bytes {
    let mut rest = image.clone();
    // Encoding would copy the picture.
    let picture = if let Some(Data::Content(picture)) = &mut rest.data {
        std::mem::take(picture)
    } else {
        Bytes::new()
    };
    let hash = blake3::Hasher::new()
        .update(&rest.encode_length_delimited_to_vec())
        .update(&picture)
        .finalize();
    Bytes::copy_from_slice(&hash.as_bytes()[..16])
}

/// Checks the `request_id` of `request`, and identifies the request for the metadata group.
pub(crate) fn identity<R: Name>(context: &Context, request: &R, request_id: &str) -> Result<RequestIdentity, ApiError> {
    validate::request_id(request_id)?;
    let hash = blake3::Hasher::new()
        .update(R::NAME.as_bytes())
        .update(&request.encode_to_vec())
        .finalize();
    Ok(RequestIdentity {
        caller: context.caller.stable_hash(""),
        request_id: request_id_or_new(request_id),
        fingerprint: hash.as_bytes()[..16].to_vec().into(),
    })
}
