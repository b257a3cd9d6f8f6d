//! Backups: reads a consistent snapshot of each shard group, and restores it.

use omma_proto::v1::{
    BackupImage, BackupMetadata, BeginBackupRequest, BeginBackupResponse, Collection, ReadBackupRequest,
    ReadBackupResponse, RestoreCollectionRequest, RestoreImagesRequest,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

impl Omma {
    /// Starts a snapshot of the collection in these shard groups, or in all if there are none in `groups`.
    pub async fn begin_backup(&self, collection: &str, groups: &[u32]) -> Result<BeginBackupResponse, ClientError> {
        let request = BeginBackupRequest {
            collection: collection.to_owned(),
            group_ids: groups.to_vec(),
        };
        let send = |request| async move { self.backups().begin_backup(request).await };
        self.call("BeginBackup", request, send).await
    }

    /// Reads a page of a snapshot. `page_token` is empty for the first page.
    pub async fn read_backup(
        &self,
        collection: &str,
        backup_token: &str,
        page_token: &str,
    ) -> Result<ReadBackupResponse, ClientError> {
        let collection = collection.to_owned();
        let backup_token = backup_token.to_owned();
        let request = ReadBackupRequest {
            collection,
            backup_token,
            page_token: page_token.to_owned(),
        };
        let send = |request| async move { self.backups().read_backup(request).await };
        self.call("ReadBackup", request, send).await
    }

    /// Creates a collection with the settings, fields and subscriptions of a backup, or completes one that has these settings and
    /// fields. Its projections need their weights: see [`Omma::get_projection`].
    pub async fn restore_collection(&self, name: &str, metadata: BackupMetadata) -> Result<Collection, ClientError> {
        let request = RestoreCollectionRequest {
            collection: name.to_owned(),
            metadata: Some(metadata),
            request_id: new_request_id(),
        };
        let send = |request| async move { self.backups().restore_collection(request).await };
        self.call("RestoreCollection", request, send)
            .await?
            .collection
            .ok_or_else(|| ClientError::malformed("collection"))
    }

    /// Restores up to 256 images exactly as they were. They replace other images with the same ids. Fails if the
    /// collection has been deleted, even if another one has its name now.
    pub async fn restore_images(&self, into: &Collection, images: Vec<BackupImage>) -> Result<u32, ClientError> {
        let collection = into.name.clone();
        let collection_uid = into.uid;
        let request = RestoreImagesRequest {
            collection,
            collection_uid,
            images,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.backups().restore_images(request).await };
        Ok(self.call("RestoreImages", request, send).await?.restored_count)
    }
}
