//! Collects file metadata from outside a file's content: its name, its folder, its sidecars and the file system.

use omma_client::attributes::{boolean, integer, string};
use omma_client::proto::Image;
use omma_common::file_attributes::{FROM_INDEXER, IDENTITY, LINK, MISSING, apply_gps_setting};

use super::uploader::{HashedFile, Uploader};
use crate::attributes::Attributes;
use crate::kind::is_archive;
use crate::sources::origin::Origin;
use crate::sources::{name_date, sidecars};

/// Clears the flags of the `stored` image that no longer apply to the file.
pub(super) fn clear_stale_flags(hashed: &mut HashedFile, stored: Option<&Image>) {
    let Some(image) = stored else { return };
    for flag in [MISSING, LINK] {
        if image.file_attributes.contains_key(flag) {
            hashed.file_metadata.entry(flag.to_owned()).or_insert(boolean(false));
        }
    }
}

/// Marks file attributes as read by the indexer, so that the server drops them when the image is re-encoded or renamed.
pub(super) fn mark_as_indexed(mut file_attributes: Attributes) -> Attributes {
    file_attributes.insert(FROM_INDEXER.to_owned(), boolean(true));
    file_attributes
}

impl Uploader<'_> {
    /// Adds the metadata from the file's name, folder, sidecars and inode.
    pub(super) async fn add_external_metadata(&self, hashed: HashedFile) -> HashedFile {
        let file = &hashed.file;
        let paths = hashed.file.sidecars.clone();
        let sidecar_metadata = if paths.is_empty() {
            Attributes::new()
        } else {
            tokio::task::spawn_blocking(move || sidecars::read(&paths))
                .await
                .unwrap_or_default()
        };

        let is_member = is_archive(&file.name);
        let path = match self.settings.origin {
            Origin::Disk | Origin::Bucket(_) => Some(file.id.as_str()),
            Origin::Web(_) => None,
        };
        let name = path.and_then(|path| path.rsplit(if is_member { &['/', '#'][..] } else { &['/'] }).next());
        let mut file_metadata = sidecars::merge([
            hashed.file_metadata,
            name_date::guess(name.unwrap_or_default()),
            sidecar_metadata,
        ]);

        if let Some((folder, _)) = path.and_then(|path| path.rsplit_once('/')) {
            file_metadata.insert("folder".to_owned(), string(folder));
        }
        if !is_member && let Some(identity) = file.identity {
            file_metadata.insert(IDENTITY.to_owned(), integer(identity as i64));
        }
        if file.is_link {
            file_metadata.insert(LINK.to_owned(), boolean(true));
        }

        HashedFile {
            file_metadata: self.apply_gps_policy(file_metadata),
            ..hashed
        }
    }

    /// Removes the GPS location, unless the collection has `keep_gps` set.
    pub(super) fn apply_gps_policy(&self, mut file_metadata: Attributes) -> Attributes {
        apply_gps_setting(&mut file_metadata, self.settings.collection.keep_gps);
        file_metadata
    }
}
