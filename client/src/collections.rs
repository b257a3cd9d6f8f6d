//! Creates, reads and updates collections.
//!
//! A *field* of a collection holds one value for each image, such as an embedding. A *vector space* identifies the
//! model, preprocessing and dimension of a field's embeddings.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use std::time::Duration;

use omma_proto::v1::{
    AttributeDeclaration, Collection, CreateCollectionRequest, Field, GetCollectionRequest, IndexType,
    ListCollectionsRequest, Quantization, UpdateCollectionRequest, VectorSpace,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

const PAGE_SIZE: i32 = 1000;

/// Settings of a new collection.
#[derive(Debug, Clone, Default)]
pub struct CollectionOptions {
    /// Creates the collection with one vector field in this vector space. A shorthand for setting `fields`.
    pub vector_space: Option<VectorSpace>,
    /// Up to 16 fields. The first vector field becomes the default for searches. If no vector field is given here or
    /// through `vector_space`, the collection gets one for the cluster's default model.
    pub fields: Vec<Field>,
    /// The precision of the vectors in HNSW graphs. `Unspecified` uses the shard nodes' setting.
    pub quantization: Quantization,
    /// The type of the vector indexes. `Unspecified` means `Auto`. See also [`Field::query_sample`].
    pub index: IndexType,
    /// Whether to skip storing thumbnails.
    pub without_thumbnails: bool,
    /// Whether to store the GPS locations of images.
    pub keep_gps: bool,
    /// Whether the first segment of each ID names the image's owner. Images of different owners are never duplicates.
    pub namespaced: bool,
    /// A URL template for the original files, where `{id}` is the image ID. May be empty.
    pub image_url: String,
    /// The attribute that holds each image's expiration time. If empty, images never expire.
    pub expiry_attribute: String,
    /// The tenant whose quotas the collection counts against. If empty, the server chooses: see
    /// `CreateCollectionRequest.tenant`.
    pub tenant: String,
    /// Up to 16 additional attributes to include in keyword search. A suffix sets the weight, as in `title^3`.
    pub text_attributes: Vec<String>,
    /// Up to 4 ISO 639-1 codes of the languages for stemming and stop words, or only `none`. Defaults to English.
    pub languages: Vec<String>,
    /// Comma-separated sets of words or phrases that keyword search treats as equivalent, such as `sofa, couch`.
    pub synonyms: Vec<String>,
    /// The types to which writes convert the values of these attributes.
    pub attribute_types: Vec<AttributeDeclaration>,
    /// The target recall@10 of approximate search, from 0.5 to 0.999. Defaults to 0.97.
    pub target_recall: Option<f64>,
    /// How long the external version of a deleted image is remembered. Defaults to 7 days.
    pub tombstone_retention: Option<Duration>,
}

/// Changes to a collection's settings. Settings that are `None` stay unchanged.
#[derive(Debug, Clone, Default)]
pub struct CollectionChanges {
    /// The attribute that holds each image's expiration time. An empty string disables expiration.
    pub expiry_attribute: Option<String>,
    /// See [`CollectionOptions::image_url`].
    pub image_url: Option<String>,
    /// Enables [`CollectionOptions::keep_gps`]. This cannot be undone.
    pub keep_gps: bool,
    /// Enables [`CollectionOptions::namespaced`]. This cannot be undone.
    pub namespaced: bool,
    /// The field that searches use by default.
    pub default_field: Option<String>,
    /// Transfers the collection to another tenant. Requires admin permission for all collections.
    pub tenant: Option<String>,
    /// Replaces [`CollectionOptions::text_attributes`].
    pub text_attributes: Option<Vec<String>>,
    /// Replaces [`CollectionOptions::languages`], unless the list is empty.
    pub languages: Option<Vec<String>>,
    /// Replaces [`CollectionOptions::synonyms`].
    pub synonyms: Option<Vec<String>>,
    /// Replaces [`CollectionOptions::attribute_types`]. Stored values are not converted.
    pub attribute_types: Option<Vec<AttributeDeclaration>>,
    /// See [`CollectionOptions::target_recall`].
    pub target_recall: Option<f64>,
    /// See [`CollectionOptions::tombstone_retention`].
    pub tombstone_retention: Option<Duration>,
}

fn retention_to_proto(retention: Duration) -> Result<prost_types::Duration, ClientError> {
    prost_types::Duration::try_from(retention)
        .map_err(|error| ClientError::invalid_argument(format!("the tombstone retention is too long: {error}")))
}

impl Omma {
    /// Creates a collection. If `vector_space` is `None`, the collection uses the cluster's default model.
    ///
    /// # Errors
    /// Fails with `CollectionExists` if the name is taken, and with `InvalidArgument` if it is invalid.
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

    /// Creates a collection with the given options.
    ///
    /// # Errors
    /// Fails with `CollectionExists` if the name is taken, and with `InvalidArgument` if an option is invalid.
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
            index: options.index.into(),
            without_thumbnails: options.without_thumbnails,
            keep_gps: options.keep_gps,
            namespaced: options.namespaced,
            image_url: options.image_url,
            expiry_attribute: options.expiry_attribute,
            tenant: options.tenant,
            text_attributes: options.text_attributes,
            languages: options.languages,
            synonyms: options.synonyms,
            attribute_types: options.attribute_types,
            target_recall: options.target_recall,
            tombstone_retention: options.tombstone_retention.map(retention_to_proto).transpose()?,
        };
        let send = |request| async move { self.collection_service().create_collection(request).await };
        let response = self.call("CreateCollection", request, send).await?;
        response
            .collection
            .ok_or_else(|| ClientError::missing_in_response("collection"))
    }

    /// Returns a collection, including its image count.
    ///
    /// # Errors
    /// Fails with `CollectionNotFound` if the collection does not exist.
    pub async fn get_collection(&self, name: &str) -> Result<Collection, ClientError> {
        let request = GetCollectionRequest {
            collection: name.to_owned(),
        };
        let send = |request| async move { self.collection_service().get_collection(request).await };
        let response = self.call("GetCollection", request, send).await?;
        response
            .collection
            .ok_or_else(|| ClientError::missing_in_response("collection"))
    }

    /// Returns all collections, sorted by name and without image counts.
    ///
    /// # Errors
    /// Fails if the RPC fails. See [`ClientError`] for the errors that all RPCs share.
    pub async fn list_collections(&self) -> Result<Vec<Collection>, ClientError> {
        let mut collections = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = ListCollectionsRequest {
                page_size: PAGE_SIZE,
                page_token,
            };
            let send = |request| async move { self.collection_service().list_collections(request).await };
            let response = self.call("ListCollections", request, send).await?;
            collections.extend(response.collections);
            if response.next_page_token.is_empty() {
                return Ok(collections);
            }
            page_token = response.next_page_token;
        }
    }

    /// Changes settings of a collection.
    ///
    /// # Errors
    /// Fails if the collection does not exist, or if a setting is invalid or not permitted.
    pub async fn update_collection(&self, name: &str, changes: CollectionChanges) -> Result<Collection, ClientError> {
        let CollectionChanges {
            expiry_attribute,
            image_url,
            keep_gps,
            namespaced,
            default_field,
            tenant,
            text_attributes,
            languages,
            synonyms,
            attribute_types,
            target_recall,
            tombstone_retention,
        } = changes;
        let request = UpdateCollectionRequest {
            collection: name.to_owned(),
            expiry_attribute,
            image_url,
            keep_gps,
            namespaced,
            default_field,
            tenant,
            // The server reads an empty list as "unchanged", so replacing the list includes clearing the old one.
            clear_text_attributes: text_attributes.is_some(),
            text_attributes: text_attributes.unwrap_or_default(),
            clear_synonyms: synonyms.is_some(),
            synonyms: synonyms.unwrap_or_default(),
            clear_attribute_types: attribute_types.is_some(),
            attribute_types: attribute_types.unwrap_or_default(),
            languages: languages.unwrap_or_default(),
            target_recall,
            tombstone_retention: tombstone_retention.map(retention_to_proto).transpose()?,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collection_service().update_collection(request).await };
        let response = self.call("UpdateCollection", request, send).await?;
        response
            .collection
            .ok_or_else(|| ClientError::missing_in_response("collection"))
    }
}
