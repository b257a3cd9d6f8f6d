//! The cluster's models, and how their files get there.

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

/// Most bytes of one upload request, and the least to which a server's limit may bring that down.
const PART_BYTES: u64 = 2 << 20;
const LEAST_PART_BYTES: u64 = 4 << 10;
/// How often the cluster may lose a part of one file, or not take it, before the upload fails.
const MAX_SETBACKS: u32 = 8;
/// Longest wait for the shard nodes to get and load a model, and the pause between two questions.
const LOAD_TIMEOUT: Duration = Duration::from_secs(3600);
const POLL: Duration = Duration::from_millis(200);

/// The files of a model on this machine, with their digests.
#[derive(Debug, Clone)]
pub struct ModelFolder {
    folder: PathBuf,
    files: Vec<ModelFile>,
}

impl ModelFolder {
    /// Hashes the files at `paths`, which are within `folder` and have '/' between their parts. No other file is read or
    /// sent. Blocks.
    pub fn read(folder: &Path, paths: impl IntoIterator<Item = String>) -> Result<Self, ClientError> {
        let file = |path: String| {
            let whole = folder.join(&path);
            let mut hasher = blake3::Hasher::new();
            std::fs::File::open(&whole)
                .and_then(|file| hasher.update_reader(file))
                .map_err(unreadable(&whole))?;
            Ok(ModelFile {
                path,
                size_bytes: hasher.count(),
                digest: hasher.finalize().as_bytes().to_vec(),
            })
        };
        let mut files = paths.into_iter().map(file).collect::<Result<Vec<_>, ClientError>>()?;
        files.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(Self {
            folder: folder.to_owned(),
            files,
        })
    }

    /// The files, ordered by path as in [`Model::files`].
    pub fn files(&self) -> &[ModelFile] {
        &self.files
    }

    /// Size of all files.
    pub fn size_bytes(&self) -> u64 {
        self.files.iter().map(|file| file.size_bytes).sum()
    }
}

fn unreadable(path: &Path) -> impl Fn(std::io::Error) -> ClientError {
    move |error| ClientError::invalid(format!("cannot read {}: {error}", path.display()))
}

impl Omma {
    /// The cluster's models, ordered by name, and the name of its default model.
    pub async fn list_models(&self) -> Result<ListModelsResponse, ClientError> {
        let send = |request| async move { self.models().list_models(request).await };
        self.call("ListModels", ListModelsRequest {}, send).await
    }

    /// Uploads what the cluster lacks of a model's files, so it also goes on with an interrupted upload. Calls `progress`
    /// with the bytes that the cluster has. [`Omma::load_model`] must follow within an hour.
    pub async fn upload_model(&self, model: &ModelFolder, mut progress: impl FnMut(u64)) -> Result<(), ClientError> {
        let omma = self.patient();
        let mut before = 0;
        for file in &model.files {
            omma.upload_file(&model.folder.join(&file.path), file, |received| {
                progress(before + received)
            })
            .await?;
            before += file.size_bytes;
        }
        Ok(())
    }

    async fn upload_file(&self, path: &Path, file: &ModelFile, mut tell: impl FnMut(u64)) -> Result<(), ClientError> {
        let upload = async |offset, data: Vec<u8>| {
            let digest = file.digest.clone();
            let size_bytes = file.size_bytes;
            let request = UploadModelFileRequest {
                digest,
                size_bytes,
                offset,
                data,
            };
            let send = |request| async move { self.models().upload_model_file(request).await };
            self.call("UploadModelFile", request, send)
                .await
                .map(|answer| answer.received_bytes)
        };
        let mut source = tokio::fs::File::open(path).await.map_err(unreadable(path))?;
        let mut offset = upload(0, Vec::new()).await?;
        let mut part_bytes = PART_BYTES;
        let mut setbacks = 0;
        while offset < file.size_bytes {
            tell(offset);
            let mut data = vec![0; part_bytes.min(file.size_bytes - offset) as usize];
            source.seek(SeekFrom::Start(offset)).await.map_err(unreadable(path))?;
            source.read_exact(&mut data).await.map_err(unreadable(path))?;
            match upload(offset, data).await {
                Ok(received) => {
                    setbacks += u32::from(received <= offset);
                    offset = received;
                }
                Err(error) if error.reason() == Some(Reason::MessageTooLarge) && part_bytes > LEAST_PART_BYTES => {
                    part_bytes /= 4;
                }
                Err(error) => return Err(error),
            }
            if setbacks > MAX_SETBACKS {
                let text = format!(
                    "the cluster does not keep {}: has the file changed meanwhile?",
                    path.display()
                );
                return Err(ClientError::invalid(text));
            }
        }
        tell(file.size_bytes);
        Ok(())
    }

    /// Lets the shard nodes load a model whose `files` were uploaded, or a built-in one without files, and waits up to an
    /// hour for them. Calls `progress` meanwhile. Fails with the reason `UnusableModel` if a node cannot run it, and with
    /// `ModelExists` if another model has the name.
    pub async fn load_model(
        &self,
        name: &str,
        files: &[ModelFile],
        mut progress: impl FnMut(&LoadModelResponse),
    ) -> Result<Model, ClientError> {
        let omma = &self.patient();
        let begun = Instant::now();
        let request = LoadModelRequest {
            model: name.to_owned(),
            files: files.to_vec(),
        };
        while begun.elapsed() < LOAD_TIMEOUT {
            let send = |request| async move { omma.models().load_model(request).await };
            let answer = omma.call("LoadModel", request.clone(), send).await?;
            if let Some(model) = answer.model {
                return Ok(model);
            }
            progress(&answer);
            sleep(POLL).await;
        }
        Err(ClientError::deadline_exceeded(
            format!("the shard nodes have not loaded {name} within an hour"),
            None,
        ))
    }

    /// Deletes a model from the cluster. Fails with the reason `ModelInUse` if a collection uses it.
    pub async fn delete_model(&self, name: &str) -> Result<(), ClientError> {
        let request = DeleteModelRequest {
            model: name.to_owned(),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.models().delete_model(request).await };
        self.call("DeleteModel", request, send).await.map(drop)
    }
}
