//! Reads image files from the local disk, a bucket or a web server.
//!
//! A *container* is a video, an archive or a multi-page file.

use std::pin::pin;

use futures::TryStreamExt;
use omma_cli_common::store::{Store, StoreError};
use tempfile::{NamedTempFile, TempPath};
use tokio::io::AsyncWriteExt;

use super::file_stat::FileStat;
use super::listing::SourceFile;
use super::prepare::{self, ImageSizeLimits, PreparedImage, ReadError};
use super::web::WebClient;
use crate::kind::{FileKind, classify_bytes};

/// Reads the files of one source.
#[derive(Debug)]
pub(crate) enum SourceReader {
    Disk,
    Bucket(Box<Store>),
    Web(Box<WebClient>),
}

impl SourceReader {
    /// Reads an image, and prepares it for upload. Returns `None` if a web server reports that it has not been modified
    /// since `previous_stat`.
    pub(crate) async fn read(
        &self,
        file: &SourceFile,
        limits: ImageSizeLimits,
        previous_stat: Option<FileStat>,
    ) -> Result<Option<(PreparedImage, FileStat)>, ReadError> {
        let (bytes, stat) = match self {
            Self::Disk => {
                let path = file.path.clone();
                let stat = file.stat;
                return Ok(Some((
                    run_decoder(move || prepare::read(&path, stat, &limits)).await?,
                    stat,
                )));
            }
            Self::Bucket(store) => {
                // Replace the path in error messages with the word "it". The summary at the end of the run groups
                // failures by message, so messages must not differ from file to file.
                let path = file.path.display().to_string();
                let read_error = |error: StoreError| ReadError::Failed(error.to_string().replace(&path, "it"));
                let result = store.read_exact(&file.name.to_string_lossy(), file.stat.bytes).await;
                let bytes = result.map_err(read_error)?;
                // Listing a bucket only looks at names, and assumes that an object without an extension is an image.
                // Check that assumption now that the content is available.
                if file.name.extension().is_none() && classify_bytes(&bytes) == FileKind::Other {
                    return Err(ReadError::NotAnImage);
                }
                (bytes, file.stat)
            }
            Self::Web(client) => match client.get(&file.path.to_string_lossy(), previous_stat).await {
                Ok(Some(fetched)) => fetched,
                Ok(None) => return Ok(None),
                Err(error) => return Err(ReadError::Failed(error.to_string())),
            },
        };

        Ok(Some((
            run_decoder(move || prepare::from_bytes(bytes, &limits)).await?,
            stat,
        )))
    }

    /// Downloads a container from a bucket to a temporary file, because many formats require seeking. Returns `None` if
    /// the file is already local.
    pub(crate) async fn download_if_remote(&self, container: &SourceFile) -> Result<Option<TempPath>, String> {
        let Self::Bucket(store) = self else { return Ok(None) };
        let write_error = |e: std::io::Error| format!("cannot be copied to {}: {e}", std::env::temp_dir().display());
        let (file, path) = NamedTempFile::with_prefix("omma-video-")
            .map_err(write_error)?
            .into_parts();
        let mut file = tokio::fs::File::from_std(file);

        let name = container.name.to_string_lossy();
        let mut chunks = pin!(store.read_chunks(&name, container.stat.bytes));
        while let Some(chunk) = chunks.try_next().await.map_err(|error| error.to_string())? {
            file.write_all(&chunk).await.map_err(write_error)?;
        }
        file.flush().await.map_err(write_error)?;
        Ok(Some(path))
    }
}

/// Runs `work` on a blocking thread, and converts a panic into an error.
async fn run_decoder(
    work: impl FnOnce() -> Result<PreparedImage, ReadError> + Send + 'static,
) -> Result<PreparedImage, ReadError> {
    let crash_error = |_| Err(ReadError::Failed("cannot be read: its decoder crashed".into()));
    tokio::task::spawn_blocking(work).await.unwrap_or_else(crash_error)
}
