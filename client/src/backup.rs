//! Backups: reads a consistent snapshot of each shard group, and restores it.
//!
//! A *shard group* is a Raft group that holds one partition of the images.

use omma_common::backup::unfinished_restore;
use omma_proto::v1::{
    BackupImage, BackupMetadata, BeginBackupRequest, BeginBackupResponse, Collection, FinishRestoreRequest,
    ReadBackupRequest, ReadBackupResponse, RestoreCollectionRequest, RestoreImagesRequest,
};

use crate::call::{Omma, new_request_id};
use crate::error::ClientError;

impl Omma {
    /// Takes a snapshot of the collection in each of the shard `groups`, or in all groups if the slice is empty.
    ///
    /// # Errors
    /// Fails with `CollectionNotFound` if the collection does not exist, with `RestoreUnfinished` while it is
    /// being restored, and with `SlotsMoved` during resharding.
    pub async fn begin_backup(&self, collection: &str, groups: &[u32]) -> Result<BeginBackupResponse, ClientError> {
        let request = BeginBackupRequest {
            collection: collection.to_owned(),
            group_ids: groups.to_vec(),
        };
        let send = |request| async move { self.backup_service().begin_backup(request).await };
        self.call("BeginBackup", request, send).await
    }

    /// Reads a page of a snapshot. `backup_token` identifies the snapshot, and comes from [`Omma::begin_backup`].
    /// `page_token` is empty for the first page.
    ///
    /// # Errors
    /// Fails with `BackupExpired` if the snapshot is no longer available.
    pub async fn read_backup(
        &self,
        collection: &str,
        backup_token: &str,
        page_token: &str,
    ) -> Result<ReadBackupResponse, ClientError> {
        let request = ReadBackupRequest {
            collection: collection.to_owned(),
            backup_token: backup_token.to_owned(),
            page_token: page_token.to_owned(),
            ..ReadBackupRequest::default()
        };
        self.read_backup_with(request).await
    }

    /// Reads from a snapshot with all options. Incremental backups use it to read digests, and then images by key.
    ///
    /// # Errors
    /// Fails with `BackupExpired` if the snapshot is no longer available.
    pub async fn read_backup_with(&self, request: ReadBackupRequest) -> Result<ReadBackupResponse, ClientError> {
        let send = |request| async move { self.backup_service().read_backup(request).await };
        self.call("ReadBackup", request, send).await
    }

    /// Like [`Omma::begin_restore`], but only creates the collection, and leaves it open for writes.
    ///
    /// # Errors
    /// Fails if a collection with this name has different settings, or if the cluster lacks a field's model.
    pub async fn restore_collection(&self, name: &str, metadata: BackupMetadata) -> Result<Collection, ClientError> {
        self.begin_restore(name, metadata, "").await
    }

    /// Creates a collection with the settings, fields and subscriptions of a backup. The collection rejects other
    /// writes than [`Omma::restore_images`] until [`Omma::finish_restore`]. `backup_id` is any text that identifies the
    /// backup.
    ///
    /// Some fields, such as learned projections, compute their values with a weight matrix. `metadata` must include
    /// these matrices, which [`Omma::get_field_weights`] returns.
    ///
    /// # Errors
    /// Fails if a collection with this name has images or different settings, if another backup is being restored into
    /// it, or if the cluster lacks a field's model.
    pub async fn begin_restore(
        &self,
        name: &str,
        metadata: BackupMetadata,
        backup_id: &str,
    ) -> Result<Collection, ClientError> {
        let request = RestoreCollectionRequest {
            collection: name.to_owned(),
            metadata: Some(metadata),
            request_id: new_request_id(),
            backup_id: backup_id.to_owned(),
        };
        let send = |request| async move { self.backup_service().restore_collection(request).await };
        self.call("RestoreCollection", request, send)
            .await?
            .collection
            .ok_or_else(|| ClientError::missing_in_response("collection"))
    }

    /// Restores up to 256 images exactly as they were, except for those whose IDs are in use. Returns the number of
    /// restored images. `target` is the result of [`Omma::begin_restore`].
    ///
    /// # Errors
    /// Fails if the restore has finished, or if `target` has been deleted, even if a new collection has the same name.
    pub async fn restore_images(&self, target: &Collection, images: Vec<BackupImage>) -> Result<u32, ClientError> {
        let collection = target.name.clone();
        let collection_uid = target.uid;
        let request = RestoreImagesRequest {
            collection,
            collection_uid,
            images,
            request_id: new_request_id(),
            backup_id: unfinished_restore(target).unwrap_or_default().to_owned(),
        };
        let send = |request| async move { self.backup_service().restore_images(request).await };
        Ok(self.call("RestoreImages", request, send).await?.restored_count)
    }

    /// Ends the restore that [`Omma::begin_restore`] began in `target`, and opens the collection for writes.
    ///
    /// # Errors
    /// Fails if `target` has been deleted, or if another restore into it has begun since.
    pub async fn finish_restore(&self, target: &Collection) -> Result<Collection, ClientError> {
        let request = FinishRestoreRequest {
            collection: target.name.clone(),
            collection_uid: target.uid,
            backup_id: target.restore.clone().unwrap_or_default().backup_id,
            request_id: new_request_id(),
        };
        let send = |request| async move { self.backup_service().finish_restore(request).await };
        self.call("FinishRestore", request, send)
            .await?
            .collection
            .ok_or_else(|| ClientError::missing_in_response("collection"))
    }
}
