//! Reads image files from the local disk, a bucket or a web server.

use std::pin::pin;

use futures::TryStreamExt;
use omma_cli_common::store::{Store, StoreError};
use tempfile::{NamedTempFile, TempPath};
use tokio::io::AsyncWriteExt;

use super::listing::SourceFile;
use super::prepare::{self, Limits, PreparedImage, ReadError};
use super::stamp::Stamp;
use super::web::WebClient;
use crate::kind::{Kind, classify_bytes};

#[derive(Debug)]
pub(crate) enum Origin {
    Disk,
    Bucket(Box<Store>),
    Web(Box<WebClient>),
}

impl Origin {
    /// Reads an image, and prepares it for upload. Returns `None` if a web server reports that it has not been modified
    /// since `previous_stamp`.
    pub(crate) async fn read(
        &self,
        file: &SourceFile,
        limits: Limits,
        previous_stamp: Option<Stamp>,
    ) -> Result<Option<(PreparedImage, Stamp)>, ReadError> {
        let (bytes, stamp) = match self {
            Self::Disk => {
                let path = file.path.clone();
                let stamp = file.stamp;
                return Ok(Some((
                    decode(move || prepare::read(&path, stamp, &limits)).await?,
                    stamp,
                )));
            }
            Self::Bucket(store) => {
                // Remove the path from the message, so that the summary can group identical failures.
                let path = file.path.display().to_string();
                let read_error = |error: StoreError| ReadError::Failed(error.to_string().replace(&path, "it"));
                let result = store.read_first(&file.name.to_string_lossy(), file.stamp.bytes).await;
                let bytes = result.map_err(read_error)?;
                if file.name.extension().is_none() && classify_bytes(&bytes) == Kind::Other {
                    return Err(ReadError::NotAnImage);
                }
                (bytes, file.stamp)
            }
            Self::Web(client) => match client.get(&file.path.to_string_lossy(), previous_stamp).await {
                Ok(Some(fetched)) => fetched,
                Ok(None) => return Ok(None),
                Err(error) => return Err(ReadError::Failed(error.to_string())),
            },
        };

        Ok(Some((
            decode(move || prepare::from_bytes(bytes, &limits)).await?,
            stamp,
        )))
    }

    /// Downloads a container from a bucket to a temporary file, because many formats require seeking. Returns `None` if
    /// the file is already local.
    pub(crate) async fn copy(&self, container: &SourceFile) -> Result<Option<TempPath>, String> {
        let Self::Bucket(store) = self else { return Ok(None) };
        let write_error = |e: std::io::Error| format!("cannot be copied to {}: {e}", std::env::temp_dir().display());
        let (file, path) = NamedTempFile::with_prefix("omma-video-")
            .map_err(write_error)?
            .into_parts();
        let mut file = tokio::fs::File::from_std(file);

        let name = container.name.to_string_lossy();
        let mut chunks = pin!(store.chunks(&name, container.stamp.bytes));
        while let Some(chunk) = chunks.try_next().await.map_err(|error| error.to_string())? {
            file.write_all(&chunk).await.map_err(write_error)?;
        }
        file.flush().await.map_err(write_error)?;
        Ok(Some(path))
    }
}

async fn decode(
    work: impl FnOnce() -> Result<PreparedImage, ReadError> + Send + 'static,
) -> Result<PreparedImage, ReadError> {
    let crash_error = |_| Err(ReadError::Failed("cannot be read: its decoder crashed".into()));
    tokio::task::spawn_blocking(work).await.unwrap_or_else(crash_error)
}
