//! A fake `ModelService` that accepts uploads, but cannot load models.

use omma_common::error::{ApiError, Reason};
use omma_proto::v1::model_service_server::ModelService;
use omma_proto::v1::*;
use tonic::{Request, Response, Status};

use super::Shared;

/// The largest accepted chunk. It is below the client's initial chunk size, so that the client has to reduce it.
const MAX_CHUNK_BYTES: usize = 200_000;

impl ModelService for Shared {
    async fn list_models(&self, _: Request<ListModelsRequest>) -> Result<Response<ListModelsResponse>, Status> {
        Ok(Response::new(ListModelsResponse::default()))
    }

    async fn upload_model_file(
        &self,
        request: Request<UploadModelFileRequest>,
    ) -> Result<Response<UploadModelFileResponse>, Status> {
        let request = request.into_inner();
        let state = &mut *self.lock();
        if request.data.len() > MAX_CHUNK_BYTES {
            return Err(ApiError::new(Reason::MessageTooLarge, "the message is too large").into());
        }

        state.uploaded_bytes += request.data.len();
        let file = state.model_files.entry(request.digest.clone()).or_default();
        if request.offset == file.len() as u64 {
            file.extend_from_slice(&request.data);
        }
        if file.len() as u64 == request.size_bytes && blake3::hash(file).as_bytes()[..] != request.digest {
            file.clear();
        }

        Ok(Response::new(UploadModelFileResponse {
            received_bytes: file.len() as u64,
        }))
    }

    async fn load_model(&self, _: Request<LoadModelRequest>) -> Result<Response<LoadModelResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }

    async fn delete_model(&self, _: Request<DeleteModelRequest>) -> Result<Response<DeleteModelResponse>, Status> {
        Err(Status::unimplemented("not supported by the fake server"))
    }
}
