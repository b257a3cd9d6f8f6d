//! Lists, uploads, loads and deletes the cluster's models.

use std::io::SeekFrom;
use std::path::{Path, PathBuf};
use std::time::Duration;

use omma_common::error::Reason;
use omma_proto::v1::{
    DeleteModelRequest, ListModelsRequest, ListModelsResponse, LoadModelRequest, LoadModelResponse, Model, ModelFile,
    UploadModelFileRequest,
};
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio::time::{Instant, sleep};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

/// The initial size of an upload chunk. It is reduced, down to about `MIN_CHUNK_BYTES`, if the server rejects it.
const MAX_CHUNK_BYTES: u64 = 2 << 20;
const MIN_CHUNK_BYTES: u64 = 4 << 10;
/// A chunk is *stalled* if the server reports no more received bytes after it than before. A file's upload fails after
/// more than this many stalled chunks.
const MAX_STALLED_CHUNKS: u32 = 8;
/// The maximum time to wait for the shard nodes to fetch and load a model.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3600);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The files of a model on this machine, with their digests.
#[derive(Debug, Clone)]
pub struct ModelFolder {
    folder: PathBuf,
    files: Vec<ModelFile>,
}

impl ModelFolder {
    /// Hashes the files at `paths`, which are relative to `folder` and use '/' as the separator. No other files are
    /// read or uploaded. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn read(folder: &Path, paths: impl IntoIterator<Item = String>) -> Result<Self, ClientError> {
        let hash_file = |path: String| {
            let full_path = folder.join(&path);
            let mut hasher = blake3::Hasher::new();
            std::fs::File::open(&full_path)
                .and_then(|file| hasher.update_reader(file))
                .map_err(read_error(&full_path))?;
            Ok(ModelFile {
                path,
                size_bytes: hasher.count(),
                digest: hasher.finalize().as_bytes().to_vec(),
            })
        };

        let mut files = paths
            .into_iter()
            .map(hash_file)
            .collect::<Result<Vec<_>, ClientError>>()?;
        files.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(Self {
            folder: folder.to_owned(),
            files,
        })
    }

    /// Returns the files, sorted by path as in [`Model::files`].
    pub fn files(&self) -> &[ModelFile] {
        &self.files
    }

    /// Returns the total size of the files.
    pub fn size_bytes(&self) -> u64 {
        self.files.iter().map(|file| file.size_bytes).sum()
    }
}

fn read_error(path: &Path) -> impl Fn(std::io::Error) -> ClientError {
    move |error| ClientError::invalid_argument(format!("cannot read {}: {error}", path.display()))
}

impl Omma {
    /// Returns the cluster's models, sorted by name, and the name of its default model.
    ///
    /// # Errors
    /// Fails if the RPC fails. See [`ClientError`] for the errors that all RPCs share.
    pub async fn list_models(&self) -> Result<ListModelsResponse, ClientError> {
        let send = |request| async move { self.model_service().list_models(request).await };
        self.call("ListModels", ListModelsRequest {}, send).await
    }

    /// Uploads a model's files, skipping any data that the cluster already has. Calls `progress` with the number of
    /// bytes that the cluster has received. Call [`Omma::load_model`] within an hour afterwards.
    ///
    /// # Errors
    /// Fails if a file cannot be read or has changed since it was hashed, or if the server rejects the upload.
    pub async fn upload_model(&self, model: &ModelFolder, mut progress: impl FnMut(u64)) -> Result<(), ClientError> {
        let omma = self.for_long_operation();
        let mut completed_bytes = 0;
        for file in &model.files {
            omma.upload_file(&model.folder.join(&file.path), file, |received_bytes| {
                progress(completed_bytes + received_bytes)
            })
            .await?;
            completed_bytes += file.size_bytes;
        }
        Ok(())
    }

    async fn upload_file(
        &self,
        path: &Path,
        file: &ModelFile,
        mut progress: impl FnMut(u64),
    ) -> Result<(), ClientError> {
        let upload = async |offset, data: Vec<u8>| {
            let digest = file.digest.clone();
            let size_bytes = file.size_bytes;
            let request = UploadModelFileRequest {
                digest,
                size_bytes,
                offset,
                data,
            };
            let send = |request| async move { self.model_service().upload_model_file(request).await };
            self.call("UploadModelFile", request, send)
                .await
                .map(|response| response.received_bytes)
        };

        let mut source = tokio::fs::File::open(path).await.map_err(read_error(path))?;
        // An empty chunk asks the server how much of the file it already has.
        let mut offset = upload(0, Vec::new()).await?;
        let mut chunk_bytes = MAX_CHUNK_BYTES;
        let mut stalled_chunks = 0;
        while offset < file.size_bytes {
            progress(offset);
            let mut data = vec![0; chunk_bytes.min(file.size_bytes - offset) as usize];
            source.seek(SeekFrom::Start(offset)).await.map_err(read_error(path))?;
            source.read_exact(&mut data).await.map_err(read_error(path))?;
            match upload(offset, data).await {
                Ok(received_bytes) => {
                    if received_bytes <= offset {
                        stalled_chunks += 1;
                    }
                    offset = received_bytes;
                }
                Err(error) if error.reason() == Some(Reason::MessageTooLarge) && chunk_bytes > MIN_CHUNK_BYTES => {
                    chunk_bytes /= 4;
                }
                Err(error) => return Err(error),
            }
            if stalled_chunks > MAX_STALLED_CHUNKS {
                let text = format!(
                    "the cluster keeps discarding {}: has the file changed during the upload?",
                    path.display()
                );
                return Err(ClientError::invalid_argument(text));
            }
        }
        progress(file.size_bytes);
        Ok(())
    }

    /// Makes the shard nodes load a model, and waits up to an hour for them while calling `progress`. The `files` must
    /// have been uploaded, and are empty for a built-in model.
    ///
    /// # Errors
    /// Fails with `UnusableModel` if a node cannot run the model, with `ModelExists` if its name is taken, and with
    /// `DeadlineExceeded` after an hour.
    pub async fn load_model(
        &self,
        name: &str,
        files: &[ModelFile],
        mut progress: impl FnMut(&LoadModelResponse),
    ) -> Result<Model, ClientError> {
        let omma = &self.for_long_operation();
        let start = Instant::now();
        let request = LoadModelRequest {
            model: name.to_owned(),
            files: files.to_vec(),
        };
        // Poll by repeating the request. The response contains the model once loading is complete.
        while start.elapsed() < LOAD_TIMEOUT {
            let send = |request| async move { omma.model_service().load_model(request).await };
            let response = omma.call("LoadModel", request.clone(), send).await?;
            if let Some(model) = response.model {
                return Ok(model);
            }
            progress(&response);
            sleep(POLL_INTERVAL).await;
        }

        Err(ClientError::deadline_exceeded(
            format!("the shard nodes have not loaded {name} within an hour"),
            None,
        ))
    }

    /// Deletes a model from the cluster.
    ///
    /// # Errors
    /// Fails with `ModelNotFound` if the model does not exist, and with `ModelInUse` if a collection uses it.
    pub async fn delete_model(&self, name: &str) -> Result<(), ClientError> {
        let request = DeleteModelRequest {
            model: name.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.model_service().delete_model(request).await };
        self.call("DeleteModel", request, send).await.map(drop)
    }
}
