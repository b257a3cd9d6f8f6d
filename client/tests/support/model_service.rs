//! The service for models. It takes files as a cluster does, and runs nothing.

use omma_common::error::{ApiError, Reason};
use omma_proto::v1::model_service_server::ModelService;
use omma_proto::v1::*;
use tonic::{Request, Response, Status};

use super::Shared;

/// Largest part that this server takes: less than a client sends at first.
const PART_BYTES: usize = 200_000;

#[tonic::async_trait]
impl ModelService for Shared {
    async fn list_models(&self, _: Request<ListModelsRequest>) -> Result<Response<ListModelsResponse>, Status> {
        Ok(Response::new(ListModelsResponse::default()))
    }

    async fn upload_model_file(
        &self,
        request: Request<UploadModelFileRequest>,
    ) -> Result<Response<UploadModelFileResponse>, Status> {
        let (r, state) = (request.into_inner(), &mut *self.lock());
        if r.data.len() > PART_BYTES {
            return Err(ApiError::new(Reason::MessageTooLarge, "the message is too large").into());
        }
        state.uploaded_bytes += r.data.len();
        let file = state.model_files.entry(r.digest.clone()).or_default();
        if r.offset == file.len() as u64 {
            file.extend_from_slice(&r.data);
        }
        if file.len() as u64 == r.size_bytes && blake3::hash(file).as_bytes()[..] != r.digest {
            file.clear();
        }
        Ok(Response::new(UploadModelFileResponse {
            received_bytes: file.len() as u64,
        }))
    }

    async fn load_model(&self, _: Request<LoadModelRequest>) -> Result<Response<LoadModelResponse>, Status> {
        Err(Status::unimplemented("tried with a real cluster"))
    }

    async fn delete_model(&self, _: Request<DeleteModelRequest>) -> Result<Response<DeleteModelResponse>, Status> {
        Err(Status::unimplemented("tried with a real cluster"))
    }
}
