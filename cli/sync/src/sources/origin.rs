//! Where pictures are read from: this machine's folders, a bucket, or web servers.

use std::pin::pin;

use futures::TryStreamExt;
use omma_cli_common::store::{Store, StoreError};
use tempfile::{NamedTempFile, TempPath};
use tokio::io::AsyncWriteExt;

use super::picture::{self, Limits, Picture, PictureError};
use super::picture_file::PictureFile;
use super::stamp::Stamp;
use super::web::WebClient;
use crate::kind::{Kind, of_bytes};

#[derive(Debug)]
pub(crate) enum Origin {
    Disk,
    Bucket(Box<Store>),
    Web(Box<WebClient>),
}

impl Origin {
    /// Reads a picture. `known`: its stamp when it was read before. `None`: it is the same as then.
    pub(crate) async fn read(
        &self,
        file: &PictureFile,
        limits: Limits,
        known: Option<Stamp>,
    ) -> Result<Option<(Picture, Stamp)>, PictureError> {
        let (bytes, stamp) = match self {
            Self::Disk => {
                let path = file.path.clone();
                let stamp = file.stamp;
                return Ok(Some((
                    decode(move || picture::read(&path, stamp, &limits)).await?,
                    stamp,
                )));
            }
            Self::Bucket(store) => {
                // Without the name, so that a report can count failures of the same kind.
                let path = file.path.display().to_string();
                let failed = |error: StoreError| PictureError::Failed(error.to_string().replace(&path, "it"));
                let read = store.read_first(&file.name.to_string_lossy(), file.stamp.bytes).await;
                let bytes = read.map_err(failed)?;
                if file.name.extension().is_none() && of_bytes(&bytes) == Kind::Other {
                    return Err(PictureError::NoPicture);
                }
                (bytes, file.stamp)
            }
            Self::Web(client) => match client.get(&file.path.to_string_lossy(), known).await {
                Ok(Some(fetched)) => fetched,
                Ok(None) => return Ok(None),
                Err(error) => return Err(PictureError::Failed(error.to_string())),
            },
        };
        Ok(Some((
            decode(move || picture::from_bytes(bytes, &limits)).await?,
            stamp,
        )))
    }

    /// Copies a container of a bucket to the folder for temporary files: the end of many is needed first.
    /// `None`: it is on this machine already. An error says why that failed.
    pub(crate) async fn copy(&self, video: &PictureFile) -> Result<Option<TempPath>, String> {
        let Self::Bucket(store) = self else { return Ok(None) };
        let unwritten = |e: std::io::Error| format!("cannot be copied to {}: {e}", std::env::temp_dir().display());
        let (file, path) = NamedTempFile::with_prefix("omma-video-")
            .map_err(unwritten)?
            .into_parts();
        let mut file = tokio::fs::File::from_std(file);
        let name = video.name.to_string_lossy();
        let mut chunks = pin!(store.chunks(&name, video.stamp.bytes));
        while let Some(chunk) = chunks.try_next().await.map_err(|error| error.to_string())? {
            file.write_all(&chunk).await.map_err(unwritten)?;
        }
        file.flush().await.map_err(unwritten)?;
        Ok(Some(path))
    }
}

async fn decode(
    work: impl FnOnce() -> Result<Picture, PictureError> + Send + 'static,
) -> Result<Picture, PictureError> {
    let crashed = |_| Err(PictureError::Failed("cannot be read: its decoder crashed".into()));
    tokio::task::spawn_blocking(work).await.unwrap_or_else(crashed)
}
