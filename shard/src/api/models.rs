//! Receives, serves and prepares the files of models, and applies projections.

use omma_common::deadline::Deadline;
use omma_common::model_files;
use omma_proto::internal::v1::*;

use super::{ApiResult, ShardApi, errors};
use crate::node::blocking;

impl ShardApi {
    pub(super) async fn store_model_part(
        &self,
        request: StoreModelFileRequest,
        _: Deadline,
    ) -> ApiResult<StoreModelFileResponse> {
        let (files, part) = (self.node.models.files(), request.part.ok_or_else(|| errors::missing("part"))?);
        Ok(StoreModelFileResponse { received_bytes: blocking(move || files.store(&part)).await? })
    }

    pub(super) async fn read_model_part(
        &self,
        request: ReadModelFileRequest,
        _: Deadline,
    ) -> ApiResult<ReadModelFileResponse> {
        let (files, digest) = (self.node.models.files(), model_files::digest("digest", &request.digest)?);
        Ok(ReadModelFileResponse { data: blocking(move || files.read(digest, request.offset)).await? })
    }

    pub(super) async fn prepare_new_model(
        &self,
        request: PrepareModelRequest,
        _: Deadline,
    ) -> ApiResult<PrepareModelResponse> {
        let model = request.model.ok_or_else(|| errors::missing("model"))?;
        Ok(PrepareModelResponse { vector_space: self.node.models.prepare(&model).await? })
    }

    pub(super) async fn project(
        &self,
        request: ProjectEmbeddingRequest,
        _: Deadline,
    ) -> ApiResult<ProjectEmbeddingResponse> {
        let ProjectEmbeddingRequest { projection, embedding } = request;
        let matrix = self.node.models.projections.get(&projection.unwrap_or_default()).await?;
        let embedding = blocking(move || matrix.apply(&embedding, embedding.len() / size_of::<f32>())).await?;
        Ok(ProjectEmbeddingResponse { embedding })
    }

    pub(super) async fn projection(
        &self,
        request: ReadProjectionRequest,
        _: Deadline,
    ) -> ApiResult<ReadProjectionResponse> {
        let matrix = self.node.models.projections.get(&request.projection.unwrap_or_default()).await?;
        Ok(ReadProjectionResponse { numbers: blocking(move || matrix.to_bytes()).await })
    }
}
