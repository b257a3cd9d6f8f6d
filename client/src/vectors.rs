//! The named vectors of a collection.

use omma_proto::v1::{AddVectorRequest, AddVectorResponse, Collection, DropVectorRequest, NewVector};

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
