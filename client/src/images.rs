//! Stores, reads and deletes images, in small batches.

use std::collections::BTreeMap;

use bytes::Bytes;
use omma_proto::v1::new_image::Data;
use omma_proto::v1::{
    BatchGetImagesRequest, Consistency, DeleteImagesRequest, Duplicate, Embedding, GetImageRequest, Image, NewImage,
    UpsertImagesRequest, WriteEffect, WriteResult,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

/// A new image with an encoded picture.
pub fn image_from_content(id: impl Into<String>, picture: impl Into<Bytes>) -> NewImage {
    NewImage {
        id: id.into(),
        data: Some(Data::Content(picture.into())),
        ..NewImage::default()
    }
}

/// A new image with an embedding that was computed elsewhere, for the collection's `embedding_field`.
pub fn image_from_embedding(id: impl Into<String>, values: Vec<f32>) -> NewImage {
    let content = Some(Data::Embedding(Embedding { values }));
    NewImage {
        id: id.into(),
        data: content,
        ..NewImage::default()
    }
}

/// Gives a new image an embedding of a field. Beside a picture, the field must be a supplied one.
pub fn with_embedding(mut image: NewImage, field: impl Into<String>, values: Vec<f32>) -> NewImage {
    image.embeddings.insert(field.into(), Embedding { values });
    image
}

/// A put that gives a stored image an embedding of a supplied field, and leaves all else of it as it is.
pub fn embedding_update(id: impl Into<String>, field: impl Into<String>, values: Vec<f32>) -> NewImage {
    let field = field.into();
    with_embedding(
        NewImage {
            id: id.into(),
            update_mask: vec![field.clone()],
            ..NewImage::default()
        },
        field,
        values,
    )
}

/// How images are read. By default linearizable, without embeddings.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReadOptions {
    /// How fresh the answer must be.
    pub consistency: Consistency,
    /// Return each image's embeddings.
    pub include_embeddings: bool,
    /// Return each image's thumbnail.
    pub include_thumbnail: bool,
    /// In a batch, return what each image would pass on if it were renamed.
    pub include_rename_token: bool,
}

/// The result for one image of a put or an update.
#[derive(Debug, Clone)]
pub struct UpsertOutcome {
    /// The image's id.
    pub id: String,
    /// What happened to the image, or why it was not stored.
    pub result: Result<WriteEffect, ClientError>,
    /// Its copies that were stored already, if the image has asked with `find_duplicates`.
    pub duplicates: Vec<Duplicate>,
    /// Whether `duplicates` may be incomplete, for example because the collection has no thumbnails.
    pub duplicates_incomplete: bool,
    /// The fields whose values have ended with the replaced image, such as supplied embeddings of another picture.
    pub dropped_fields: Vec<String>,
}

impl UpsertOutcome {
    pub(crate) fn from_result(result: WriteResult) -> Self {
        let outcome = match ClientError::from_rpc(result.error.as_ref()) {
            Some(error) => Err(error),
            None => Ok(result.effect()),
        };
        Self {
            id: result.id,
            result: outcome,
            duplicates: result.duplicates,
            duplicates_incomplete: result.duplicates_incomplete,
            dropped_fields: result.dropped_fields,
        }
    }
}

impl Omma {
    /// Stores 1 to 256 images. The outcomes have the same order. Images with a temporary error are retried. Those that are
    /// still not known to be stored when the retries end have an error with [`ClientError::retry_after`].
    pub async fn upsert_images(
        &self,
        collection: &str,
        images: Vec<NewImage>,
    ) -> Result<Vec<UpsertOutcome>, ClientError> {
        let request = UpsertImagesRequest {
            collection: collection.to_owned(),
            images,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.images().upsert_images(request).await };
        let response = self
            .call_batch("UpsertImages", request, send, |answer| &answer.results)
            .await?;
        self.remember(response.session_token.as_ref());
        Ok(response.results.into_iter().map(UpsertOutcome::from_result).collect())
    }

    /// Reads one image. Fails with the reason `ImageNotFound` if it does not exist.
    pub async fn get_image(&self, collection: &str, id: &str, options: &ReadOptions) -> Result<Image, ClientError> {
        let request = GetImageRequest {
            collection: collection.to_owned(),
            id: id.to_owned(),
            include_embeddings: options.include_embeddings,
            include_thumbnail: options.include_thumbnail,
            consistency: options.consistency.into(),
            session_tokens: self.session_tokens(),
        };
        let send = |request| async move { self.images().get_image(request).await };
        let response = self.call("GetImage", request, send).await?;
        response.image.ok_or_else(|| ClientError::malformed("image"))
    }

    /// Reads up to 1000 images. Returns those that exist, in the order of `ids`.
    pub async fn batch_get_images(
        &self,
        collection: &str,
        ids: Vec<String>,
        options: &ReadOptions,
    ) -> Result<Vec<Image>, ClientError> {
        let mut request = BatchGetImagesRequest {
            collection: collection.to_owned(),
            ids,
            include_rename_token: options.include_rename_token,
            include_embeddings: options.include_embeddings,
            include_thumbnail: options.include_thumbnail,
            consistency: options.consistency.into(),
            session_tokens: self.session_tokens(),
        };
        let send = |request| async move { self.images().batch_get_images(request).await };
        let mut images = Vec::new();
        loop {
            let response = self.call("BatchGetImages", request.clone(), send).await?;
            images.extend(response.images);
            if response.remaining_ids.is_empty() {
                return Ok(images);
            }
            request.ids = response.remaining_ids;
        }
    }

    /// Deletes up to 1000 images; returns the number of those that existed.
    pub async fn delete_images(&self, collection: &str, ids: Vec<String>) -> Result<u32, ClientError> {
        self.delete(collection, ids, BTreeMap::new()).await
    }

    /// Deletes up to 1000 images, given as [`Image::etag`] by id, unless they have changed since. Returns the number of
    /// those that were deleted.
    pub async fn delete_unchanged(
        &self,
        collection: &str,
        etags: BTreeMap<String, String>,
    ) -> Result<u32, ClientError> {
        self.delete(collection, etags.keys().cloned().collect(), etags).await
    }

    async fn delete(
        &self,
        collection: &str,
        ids: Vec<String>,
        if_match: BTreeMap<String, String>,
    ) -> Result<u32, ClientError> {
        let collection = collection.to_owned();
        let request_id = new_request_id();
        let request = DeleteImagesRequest {
            collection,
            ids,
            if_match,
            request_id,
            collection_uid: 0,
        };
        let send = |request| async move { self.images().delete_images(request).await };
        let response = self.call("DeleteImages", request, send).await?;
        self.remember(response.session_token.as_ref());
        Ok(response.deleted_count)
    }
}
