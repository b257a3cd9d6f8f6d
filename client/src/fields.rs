//! The fields of a collection.

use std::time::Duration;

use omma_common::schema::source;
use omma_proto::v1::{
    AddFieldRequest, AddFieldResponse, Collection, DropFieldRequest, Field, GetProjectionRequest,
    LearnProjectionRequest, LearnProjectionResponse, Projection,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

/// The least deadline for adding tags or a map, for which the server embeds words and lays out a sample.
const TIME_FOR_WEIGHTS: Duration = Duration::from_secs(300);

impl Omma {
    /// Adds a field. If Omma computes it, the answer names the job that backfills it: see [`Omma::wait_for_job`]. For a
    /// field that the collection has, this finds its job, or starts it again.
    pub async fn add_field(&self, collection: &str, field: Field) -> Result<AddFieldResponse, ClientError> {
        let is_slow = [source::TAGS, source::MAP].contains(&field.source.as_str());
        let least = if is_slow { TIME_FOR_WEIGHTS } else { Duration::ZERO };
        let request = AddFieldRequest {
            collection: collection.to_owned(),
            field: Some(field),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collections().add_field(request).await };
        self.with_timeout(self.timeout().max(least))
            .call("AddField", request, send)
            .await
    }

    /// Learns a projection from labels, and adds it as a field if it is better than its input. The request id is set here.
    pub async fn learn_projection(
        &self,
        request: LearnProjectionRequest,
    ) -> Result<LearnProjectionResponse, ClientError> {
        let request = LearnProjectionRequest {
            request_id: new_request_id(),
            ..request
        };
        let send = |request| async move { self.collections().learn_projection(request).await };
        self.call("LearnProjection", request, send).await
    }

    /// The projection of a field, with its weights.
    pub async fn get_projection(&self, collection: &str, field: &str) -> Result<Projection, ClientError> {
        let request = GetProjectionRequest {
            collection: collection.to_owned(),
            field: field.to_owned(),
        };
        let send = |request| async move { self.collections().get_projection(request).await };
        self.call("GetProjection", request, send)
            .await?
            .projection
            .ok_or_else(|| ClientError::malformed("projection"))
    }

    /// Drops a field, and deletes its values. Fails with the reason `FieldInUse` if it is the default and no
    /// other one can take its place.
    pub async fn drop_field(&self, collection: &str, field: &str) -> Result<Collection, ClientError> {
        let collection = collection.to_owned();
        let field = field.to_owned();
        let request = DropFieldRequest {
            collection,
            field,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.collections().drop_field(request).await };
        let response = self.call("DropField", request, send).await?;
        response.collection.ok_or_else(|| ClientError::malformed("collection"))
    }
}
