//! Adds, trains and drops the fields of a collection.
//!
//! A *field* holds one value for each image, and its `source` says how the value is computed. Three sources derive it
//! from the image's embedding with a weight matrix: a *projection* yields a vector that is tuned to the user's labels,
//! a *tag field* assigns tags from a list of names, and a *map field* places the image on a 2D map of the collection.

use std::time::Duration;

use omma_common::source;
use omma_proto::v1::{
    AddFieldRequest, AddFieldResponse, Collection, DropFieldRequest, Field, GetFieldWeightsRequest,
    LearnProjectionRequest, LearnProjectionResponse, Weights,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

/// The minimum timeout for adding a tag field or a 2D map field. The server must first embed the tag names or compute
/// the map's layout.
const SLOW_FIELD_TIMEOUT: Duration = Duration::from_secs(300);

impl Omma {
    /// Adds a field. If the server computes the field's values, the response contains the ID of the job that backfills
    /// them (see [`Omma::wait_for_job`]). If the field already exists, its job is returned or restarted.
    ///
    /// # Errors
    /// Fails if the collection or the model does not exist, the definition is invalid, or a quota is exceeded.
    pub async fn add_field(&self, collection: &str, field: Field) -> Result<AddFieldResponse, ClientError> {
        let is_slow = [source::TAGS, source::MAP].contains(&field.source.as_str());
        let min_timeout = if is_slow { SLOW_FIELD_TIMEOUT } else { Duration::ZERO };
        let request = AddFieldRequest {
            collection: collection.to_owned(),
            field: Some(field),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collection_service().add_field(request).await };
        self.with_timeout(self.timeout().max(min_timeout))
            .call("AddField", request, send)
            .await
    }

    /// Trains a linear projection of an existing vector field on labeled images. The projection is added as a new field
    /// if it gives better search results than the existing field. The request ID is generated automatically.
    ///
    /// # Errors
    /// Fails if the collection or the input field does not exist, or if there are too few labeled images.
    pub async fn learn_projection(
        &self,
        request: LearnProjectionRequest,
    ) -> Result<LearnProjectionResponse, ClientError> {
        let request = LearnProjectionRequest {
            request_id: new_request_id(),
            ..request
        };
        let send = |request| async move { self.collection_service().learn_projection(request).await };
        self.call("LearnProjection", request, send).await
    }

    /// Returns the weight matrix of a projection, tag or map field.
    ///
    /// # Errors
    /// Fails if the collection or the field does not exist, or if the field has no weights.
    pub async fn get_field_weights(&self, collection: &str, field: &str) -> Result<Weights, ClientError> {
        let request = GetFieldWeightsRequest {
            collection: collection.to_owned(),
            field: field.to_owned(),
        };
        let send = |request| async move { self.collection_service().get_field_weights(request).await };
        self.call("GetFieldWeights", request, send)
            .await?
            .weights
            .ok_or_else(|| ClientError::missing_in_response("weights"))
    }

    /// Drops a field and deletes its values. Returns the updated collection.
    ///
    /// # Errors
    /// Fails with `FieldNotFound` if the field does not exist, and with `FieldInUse` if it is the default field and no
    /// other field can replace it.
    pub async fn drop_field(&self, collection: &str, field: &str) -> Result<Collection, ClientError> {
        let collection = collection.to_owned();
        let field = field.to_owned();
        let request = DropFieldRequest {
            collection,
            field,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collection_service().drop_field(request).await };
        let response = self.call("DropField", request, send).await?;
        response
            .collection
            .ok_or_else(|| ClientError::missing_in_response("collection"))
    }
}
