//! Handles the RPCs that upload, download and load model files, and the RPCs that read or apply the weights of a field,
//! such as a projection matrix.
//!
//! Some fields of an image are computed by multiplying its embedding with a matrix. That matrix is the field's
//! *weights*, and is stored like a model file.

use omma_cluster::model_files;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::vector;
use omma_proto_internal::v1::{
    PrepareModelRequest, PrepareModelResponse, ProjectEmbeddingRequest, ProjectEmbeddingResponse, ReadModelFileRequest,
    ReadModelFileResponse, ReadWeightsRequest, ReadWeightsResponse, StoreModelFileRequest, StoreModelFileResponse,
};
use omma_server::threads::blocking;

use super::errors;
use super::shard_api::{ApiResult, ShardApi};
use crate::sources::projection::project;

impl ShardApi {
    pub(super) async fn store_model_chunk(
        &self,
        request: StoreModelFileRequest,
        _: Deadline,
    ) -> ApiResult<StoreModelFileResponse> {
        let files = self.node.models.files();
        let chunk = request.chunk.ok_or_else(|| errors::missing_field("chunk"))?;
        Ok(StoreModelFileResponse {
            received_bytes: blocking(move || files.store_for_client(request.client, &chunk)).await?,
        })
    }

    pub(super) async fn read_model_chunk(
        &self,
        request: ReadModelFileRequest,
        _: Deadline,
    ) -> ApiResult<ReadModelFileResponse> {
        let files = self.node.models.files();
        let digest = model_files::parse_digest("digest", &request.digest)?;
        Ok(ReadModelFileResponse {
            data: blocking(move || files.read(digest, request.offset)).await?,
        })
    }

    /// Makes this node fetch, verify and load a new model. Once it is loaded, the response has its vector space: the ID
    /// and the dimension of its embeddings.
    pub(super) async fn prepare_new_model(
        &self,
        request: PrepareModelRequest,
        _: Deadline,
    ) -> ApiResult<PrepareModelResponse> {
        let model = request.model.ok_or_else(|| errors::missing_field("model"))?;
        Ok(PrepareModelResponse {
            vector_space: self.node.models.prepare(&model).await?,
        })
    }

    /// Applies the projection matrix that `request.weights` identifies to one embedding.
    pub(super) async fn project(
        &self,
        request: ProjectEmbeddingRequest,
        _: Deadline,
    ) -> ApiResult<ProjectEmbeddingResponse> {
        let ProjectEmbeddingRequest {
            weights,
            embedding,
            client,
        } = request;
        let input = vector::from_bytes(&embedding).map_err(|problem| ApiError::invalid_field("embedding", problem))?;
        let projected = project(&self.node, client, &weights.unwrap_or_default(), input.into()).await?;
        Ok(ProjectEmbeddingResponse {
            embedding: vector::to_bytes(&projected.whole_image),
        })
    }

    pub(super) async fn read_weights(
        &self,
        request: ReadWeightsRequest,
        _: Deadline,
    ) -> ApiResult<ReadWeightsResponse> {
        let weights = self
            .node
            .models
            .weights
            .get(&request.weights.unwrap_or_default())
            .await?;
        Ok(ReadWeightsResponse {
            data: self
                .node
                .run_blocking_for_client(request.client, move || vector::to_bytes(&weights))
                .await,
        })
    }
}
