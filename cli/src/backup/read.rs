//! Reads one shard group from the cluster: the digests of all images, and the images that the repository lacks.
//!
//! A shard group is a Raft group that holds one partition of a collection. It is read page by page from a snapshot on
//! the server, which can expire. The collection's fields (its per-image values, such as embeddings) must not change
//! between snapshots, because the backup stores only one schema.

use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::{
    BackupImage, BeginBackupResponse, Collection, GroupBackup, ReadBackupRequest, ReadBackupResponse,
};
use omma_common::backup::{ImageDigest, MAX_KEYS_PER_READ};
use omma_common::error::Reason;
use prost::Message;

use super::index::{Address, PackIndex};
use super::manifest::{GroupSnapshot, collection_or_empty};
use super::pack::{ImageSetDigest, Record};
use super::packer::Packer;
use crate::exit::CliError;
use crate::output::print_note;

/// The maximum number of attempts to back up one shard group, each with a new snapshot.
const MAX_ATTEMPTS: usize = 5;

/// Whether a read has failed because its snapshot is gone. Only one node has the snapshot, but after that node has
/// failed, another replica can take a new one.
fn is_snapshot_lost(reason: Option<Reason>) -> bool {
    matches!(reason, Some(Reason::BackupExpired | Reason::NodeUnreachable))
}

/// The backup of one shard group.
pub(super) struct CopiedGroup {
    pub(super) snapshot: GroupSnapshot,
    /// The number of images, excluding tombstones.
    pub(super) image_count: u64,
    pub(super) digest: ImageSetDigest,
    /// Where each image and tombstone is stored.
    pub(super) addresses: Vec<Address>,
}

impl CopiedGroup {
    fn add(&mut self, digest: ImageDigest, address: Address) {
        self.digest.add(digest);
        self.addresses.push(address);
    }
}

/// Copies the shard groups of one collection into a repository.
pub(super) struct GroupCopier<'a> {
    pub(super) omma: &'a Omma,
    pub(super) index: &'a PackIndex,
    pub(super) packer: &'a Packer<'a>,
    pub(super) cluster_id: &'a str,
    pub(super) collection: &'a Collection,
    /// The version of the cluster map when the backup began. The map decides which images belong to which group.
    pub(super) map_epoch: u64,
    pub(super) bar: &'a ProgressBar,
}

impl GroupCopier<'_> {
    /// Backs up a group. Starts again with a new snapshot if the old one has expired, or its node has failed.
    pub(super) async fn back_up_group(&self, mut snapshot: GroupBackup) -> Result<CopiedGroup, CliError> {
        for _ in 0..MAX_ATTEMPTS {
            let start_position = self.bar.position();
            match self.copy_snapshot(&snapshot).await {
                Err(CliError::Client(error)) if is_snapshot_lost(error.reason()) => {
                    print_note(format!("group {} is read again: {error}", snapshot.group_id));
                    self.bar.set_position(start_position);
                    snapshot = self.retake_snapshot(snapshot.group_id).await?;
                }
                // The collection was deleted. If another collection now has its name, `retake_snapshot` fails with an
                // error that says so, which is more helpful than "not found".
                Err(CliError::Client(error)) if error.reason() == Some(Reason::CollectionNotFound) => {
                    self.retake_snapshot(snapshot.group_id).await?;
                    return Err(CliError::Client(error));
                }
                result => return result,
            }
        }
        Err(CliError::Failed(format!(
            "{MAX_ATTEMPTS} snapshots of group {} were lost before they were read: is the destination too slow, or \
             do nodes keep failing?",
            snapshot.group_id
        )))
    }

    async fn retake_snapshot(&self, group: u32) -> Result<GroupBackup, CliError> {
        let snapshots = self.omma.begin_backup(&self.collection.name, &[group]).await?;
        check_same_collection(&snapshots, self.cluster_id, self.collection)?;
        // Compare IDs, because a field name may have been reused for another model.
        if field_ids(collection_or_empty(snapshots.metadata.as_ref())) != field_ids(self.collection) {
            return Err(CliError::Failed(
                "the collection's fields have changed: run the backup again".into(),
            ));
        }

        // If the cluster map has changed, images may have moved between groups, and could be missed or saved twice.
        match snapshots.group_backups.into_iter().next() {
            Some(snapshot) if snapshots.map_epoch == self.map_epoch => Ok(snapshot),
            _ => Err(CliError::Failed(
                "the cluster map has changed: run the backup again".into(),
            )),
        }
    }

    async fn copy_snapshot(&self, snapshot: &GroupBackup) -> Result<CopiedGroup, CliError> {
        let GroupBackup {
            group_id,
            applied_index,
            image_count,
            ..
        } = *snapshot;
        let mut group = CopiedGroup {
            snapshot: GroupSnapshot {
                group_id,
                applied_index,
            },
            image_count: 0,
            digest: ImageSetDigest::default(),
            addresses: Vec::new(),
        };
        // Without packs to reuse, all images are needed, so there is no point in reading their digests first.
        let mut request = ReadBackupRequest {
            digests_only: !self.index.packs.is_empty(),
            ..read_request(self.collection, snapshot)
        };
        loop {
            let page = self.omma.read_backup_with(request.clone()).await?;
            let previous_count = group.addresses.len();
            self.store_images(&page.images, &mut group).await?;
            let missing_keys = self.reuse_images(&page, &mut group);
            self.fetch_images(snapshot, &missing_keys, &mut group).await?;

            let entry_count = (group.addresses.len() - previous_count) as u64;
            let page_image_count = entry_count.saturating_sub(page.tombstone_count.into());
            group.image_count += page_image_count;
            self.bar.inc(page_image_count);
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() {
                break;
            }
        }

        if group.image_count != image_count {
            return Err(CliError::Failed(format!(
                "group {group_id} has {image_count} images at index {applied_index}, but {} were read: this is a bug",
                group.image_count
            )));
        }
        Ok(group)
    }

    /// Looks up each digest of `page`, and adds the images that the repository already has to `group`. Returns the keys
    /// of the other images.
    fn reuse_images(&self, page: &ReadBackupResponse, group: &mut CopiedGroup) -> Vec<u64> {
        let (digests, _) = page.digests.as_chunks();
        let mut missing_keys = Vec::new();
        let mut key: u64 = 0;
        for (digest, delta) in digests.iter().zip(&page.key_deltas) {
            key = key.wrapping_add(*delta);
            match self.index.find(*digest) {
                Some(address) => group.add(*digest, address),
                None => missing_keys.push(key),
            }
        }
        missing_keys
    }

    async fn fetch_images(
        &self,
        snapshot: &GroupBackup,
        mut keys: &[u64],
        group: &mut CopiedGroup,
    ) -> Result<(), CliError> {
        while !keys.is_empty() {
            let request = ReadBackupRequest {
                keys: keys.iter().copied().take(MAX_KEYS_PER_READ).collect(),
                ..read_request(self.collection, snapshot)
            };
            let images = self.omma.read_backup_with(request).await?.images;
            if !(1..=keys.len()).contains(&images.len()) {
                return Err(CliError::Failed(
                    "the cluster did not return the requested images: this is a bug".into(),
                ));
            }
            self.store_images(&images, group).await?;
            keys = &keys[images.len()..];
        }
        Ok(())
    }

    async fn store_images(&self, images: &[BackupImage], group: &mut CopiedGroup) -> Result<(), CliError> {
        for image in images {
            let record = Record::new(image.encode_to_vec().into());
            let address = self.packer.add(&record).await?;
            group.add(record.digest, address);
        }
        Ok(())
    }
}

fn read_request(collection: &Collection, snapshot: &GroupBackup) -> ReadBackupRequest {
    ReadBackupRequest {
        collection: collection.name.clone(),
        backup_token: snapshot.backup_token.clone(),
        ..ReadBackupRequest::default()
    }
}

/// Reads from each snapshot, so that its node does not drop it as idle.
pub(super) async fn keep_alive(omma: &Omma, snapshots: &BeginBackupResponse) {
    let collection = collection_or_empty(snapshots.metadata.as_ref());
    for snapshot in &snapshots.group_backups {
        let request = ReadBackupRequest {
            digests_only: true,
            ..read_request(collection, snapshot)
        };
        // A persistent error is handled when the group is copied.
        let _ = omma.read_backup_with(request).await;
    }
}

fn field_ids(collection: &Collection) -> Vec<u32> {
    collection.fields.iter().map(|field| field.id).collect()
}

/// Checks that the snapshots belong to `collection`, and not to a new collection with the same name.
pub(super) fn check_same_collection(
    snapshots: &BeginBackupResponse,
    cluster_id: &str,
    collection: &Collection,
) -> Result<(), CliError> {
    if snapshots.cluster_id == cluster_id && collection_or_empty(snapshots.metadata.as_ref()).uid == collection.uid {
        return Ok(());
    }
    Err(CliError::Failed(format!(
        "{:?} is no longer the collection that the backup began with",
        collection.name
    )))
}
