//! The named vectors of a collection.

use omma_proto::v1::{
    AddVectorRequest, AddVectorResponse, Collection, DropVectorRequest, GetProjectionRequest, LearnVectorRequest,
    LearnVectorResponse, NewVector, Projection,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

impl Omma {
    /// Adds a named vector. If it has a model, the answer names the job that fills it: see [`Omma::wait_for_job`]. For a
    /// vector that the collection has, this finds its job, or starts it again.
    pub async fn add_vector(&self, collection: &str, vector: NewVector) -> Result<AddVectorResponse, ClientError> {
        let request =
            AddVectorRequest { collection: collection.to_owned(), vector: Some(vector), request_id: new_request_id() };
        let send = |request| async move { self.collections().add_vector(request).await };
        self.call("AddVector", request, send).await
    }

    /// Learns a projection from labels, and adds it as a named vector if it is better than its source. The request id is set here.
    pub async fn learn_vector(&self, request: LearnVectorRequest) -> Result<LearnVectorResponse, ClientError> {
        let request = LearnVectorRequest { request_id: new_request_id(), ..request };
        let send = |request| async move { self.collections().learn_vector(request).await };
        self.call("LearnVector", request, send).await
    }

    /// The projection of a named vector, with its numbers.
    pub async fn get_projection(&self, collection: &str, vector: &str) -> Result<Projection, ClientError> {
        let request = GetProjectionRequest { collection: collection.to_owned(), vector: vector.to_owned() };
        let send = |request| async move { self.collections().get_projection(request).await };
        self.call("GetProjection", request, send).await?.projection.ok_or_else(|| ClientError::malformed("projection"))
    }

    /// Drops a named vector, and deletes its embeddings. Fails with the reason `VectorInUse` if it is the default and no
    /// other one can take its place.
    pub async fn drop_vector(&self, collection: &str, vector: &str) -> Result<Collection, ClientError> {
        let (collection, vector) = (collection.to_owned(), vector.to_owned());
        let request = DropVectorRequest { collection, vector, request_id: new_request_id() };
        let send = |request| async move { self.collections().drop_vector(request).await };
        let response = self.call("DropVector", request, send).await?;
        response.collection.ok_or_else(|| ClientError::malformed("collection"))
    }
}
