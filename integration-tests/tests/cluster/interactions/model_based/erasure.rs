//! Searches the data folders for the attributes of images that the model no longer has.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use omma_client::Omma;
use omma_test_support::files_containing;

use super::model::{Collection, Model};
use super::nodes::Nodes;
use super::step::{FRAMES, Id, NODES, PHOTO_FILES, PHOTOS, READ_REPLICA};
use crate::interactions::TIMEOUT;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns an attribute value that no image with another ID or file has.
pub(super) fn trace(id: Id, file: usize) -> String {
    format!("zq7<{id} shows {file}>")
}

/// The traces that the disks must have after an erasure, and those that they must lack.
pub(super) struct Traces {
    stored: Vec<String>,
    deleted: Vec<String>,
}

impl Traces {
    pub(super) fn of(model: &Model) -> Self {
        let collections = || {
            model
                .live
                .iter()
                .chain(model.deleted.iter().map(|(_, deleted)| deleted))
        };
        let photos = PHOTOS
            .into_iter()
            .flat_map(|id| (0..PHOTO_FILES).map(move |file| (id, file)));

        let mut traces = Self {
            stored: Vec::new(),
            deleted: Vec::new(),
        };
        for (id, file) in photos.chain(FRAMES.into_iter().zip(PHOTO_FILES..)) {
            let has_image =
                |collection: &Collection| collection.images.get(id).is_some_and(|image| image.values.file == file);
            if collections().any(has_image) {
                traces.stored.push(trace(id, file));
            } else if !collections().any(|collection| collection.expired.contains(id)) {
                traces.deleted.push(trace(id, file));
            }
        }
        traces
    }

    /// Whether an erasure has anything to do.
    pub(super) fn is_any_deleted_one_on_disk(&self, nodes: &Nodes) -> Result<bool> {
        Ok(!files_containing(nodes.data_folder(READ_REPLICA)?, &self.deleted).is_empty())
    }

    pub(super) fn check_disks(&self, nodes: &Nodes) -> Result<()> {
        for node in 0..NODES {
            let folder = nodes.data_folder(node)?;
            let files = files_containing(folder, &self.deleted);
            let is_on_disk = |trace: &&String| !files_containing(folder, &[trace]).is_empty();
            ensure!(
                files.is_empty(),
                "{files:?} still have {:?}",
                Vec::from_iter(self.deleted.iter().filter(is_on_disk))
            );
        }
        // Otherwise, the absence of the others would prove nothing. The read replica holds all groups.
        if let Some(trace) = self.stored.first() {
            let files = files_containing(nodes.data_folder(READ_REPLICA)?, &[trace]);
            ensure!(!files.is_empty(), "the read replica lacks {trace}");
        }
        Ok(())
    }
}

pub(super) async fn wait_until_done(omma: &Omma, erasure_id: u64) -> Result<()> {
    let mut progress = omma.get_erasure(erasure_id).await?;
    let poll = async {
        while !progress.done {
            tokio::time::sleep(POLL_INTERVAL).await;
            progress = omma.get_erasure(erasure_id).await?;
        }
        Ok(())
    };
    let result = tokio::time::timeout(TIMEOUT, poll).await;
    result.with_context(|| format!("the erasure is unfinished: {progress:?}"))?
}
