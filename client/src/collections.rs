//! Collections.

use omma_proto::v1::{
    Collection, CreateCollectionRequest, DeleteCollectionRequest, Field, GetCollectionRequest, ListCollectionsRequest,
    Quantization, UpdateCollectionRequest, VectorSpace,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

/// Page size. The server's limit of collections also limits the number of pages.
const PAGE: i32 = 1000;

/// Settings of a new collection.
#[derive(Debug, Clone, Default)]
pub struct CollectionOptions {
    /// Short for one entry of `fields` with this vector space.
    pub vector_space: Option<VectorSpace>,
    /// Up to 16 fields; the first vector is the default. Without one, and without `vector_space`, the collection gets one of the
    /// cluster's default model.
    pub fields: Vec<Field>,
    /// Precision of the vectors in HNSW graphs. Unspecified: the shard nodes' setting.
    pub quantization: Quantization,
    /// Store no thumbnails of pictures.
    pub without_thumbnails: bool,
    /// Keep where pictures were taken.
    pub keep_gps: bool,
    /// URL of the original pictures, with `{id}` for an image's id; may be empty.
    pub image_url: String,
    /// Attribute with the time at which an image expires; may be empty. See `Collection.expiry_attribute`.
    pub expiry_attribute: String,
    /// The tenant that is charged with it; empty for the usual one. See `CreateCollectionRequest.tenant`.
    pub tenant: String,
    /// Further attributes in which searches look for their words: up to 8.
    pub text_attributes: Vec<String>,
    /// The share of the ten nearest images that searches should find: 0.5 to 0.999. `None`: 0.97.
    pub target_recall: Option<f64>,
}

/// Settings of a collection to change. Absent ones stay as they are.
#[derive(Debug, Clone, Default)]
pub struct CollectionChanges {
    /// Empty: images no longer expire.
    pub expiry_attribute: Option<String>,
    /// See [`CollectionOptions::image_url`].
    pub image_url: Option<String>,
    /// Turns [`CollectionOptions::keep_gps`] on, for good.
    pub keep_gps: bool,
    /// Name of the field that searches use unless they name others.
    pub default_field: Option<String>,
    /// Hands it to another tenant, which only an admin of all collections may do.
    pub tenant: Option<String>,
    /// Replaces [`CollectionOptions::text_attributes`].
    pub text_attributes: Option<Vec<String>>,
    /// See [`CollectionOptions::target_recall`].
    pub target_recall: Option<f64>,
}

impl Omma {
    /// Creates a collection. `vector_space`: `None` for that of the cluster's default model.
    pub async fn create_collection(
        &self,
        name: &str,
        vector_space: Option<VectorSpace>,
    ) -> Result<Collection, ClientError> {
        self.create_collection_with(
            name,
            CollectionOptions {
                vector_space,
                ..CollectionOptions::default()
            },
        )
        .await
    }

    /// Creates a collection with all settings.
    pub async fn create_collection_with(
        &self,
        name: &str,
        options: CollectionOptions,
    ) -> Result<Collection, ClientError> {
        let request = CreateCollectionRequest {
            collection: name.to_owned(),
            vector_space: options.vector_space,
            fields: options.fields,
            request_id: new_request_id(),
            quantization: options.quantization.into(),
            without_thumbnails: options.without_thumbnails,
            keep_gps: options.keep_gps,
            image_url: options.image_url,
            expiry_attribute: options.expiry_attribute,
            tenant: options.tenant,
            text_attributes: options.text_attributes,
            target_recall: options.target_recall,
        };
        let send = |request| async move { self.collections().create_collection(request).await };
        let response = self.call("CreateCollection", request, send).await?;
        response.collection.ok_or_else(|| ClientError::malformed("collection"))
    }

    /// A collection, with its number of images.
    pub async fn get_collection(&self, name: &str) -> Result<Collection, ClientError> {
        let request = GetCollectionRequest {
            collection: name.to_owned(),
        };
        let send = |request| async move { self.collections().get_collection(request).await };
        let response = self.call("GetCollection", request, send).await?;
        response.collection.ok_or_else(|| ClientError::malformed("collection"))
    }

    /// All collections, ordered by name, without their numbers of images.
    pub async fn list_collections(&self) -> Result<Vec<Collection>, ClientError> {
        let mut all = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = ListCollectionsRequest {
                page_size: PAGE,
                page_token,
            };
            let send = |request| async move { self.collections().list_collections(request).await };
            let response = self.call("ListCollections", request, send).await?;
            all.extend(response.collections);
            if response.next_page_token.is_empty() {
                return Ok(all);
            }
            page_token = response.next_page_token;
        }
    }

    /// Changes settings of a collection.
    pub async fn update_collection(&self, name: &str, changes: CollectionChanges) -> Result<Collection, ClientError> {
        let CollectionChanges {
            expiry_attribute,
            image_url,
            keep_gps,
            default_field,
            tenant,
            text_attributes,
            target_recall,
        } = changes;
        let request = UpdateCollectionRequest {
            collection: name.to_owned(),
            expiry_attribute,
            image_url,
            keep_gps,
            default_field,
            tenant,
            clear_text_attributes: text_attributes.is_some(),
            text_attributes: text_attributes.unwrap_or_default(),
            target_recall,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collections().update_collection(request).await };
        let response = self.call("UpdateCollection", request, send).await?;
        response.collection.ok_or_else(|| ClientError::malformed("collection"))
    }

    /// Deletes a collection and all its images.
    pub async fn delete_collection(&self, name: &str) -> Result<(), ClientError> {
        let request = DeleteCollectionRequest {
            collection: name.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collections().delete_collection(request).await };
        self.call("DeleteCollection", request, send).await.map(drop)
    }
}
