//! Reads one shard group from the cluster: the digests of all images, and the images that the repository lacks.
//!
//! A shard group is a Raft group that holds one partition of a collection. It is read page by page from a snapshot on
//! one of its replicas.

use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::{
    BackupImage, BeginBackupResponse, Collection, GroupBackup, ReadBackupRequest, ReadBackupResponse,
};
use omma_common::backup::{ImageDigest, MAX_KEYS_PER_READ};
use omma_terminal::exit::CliError;
use prost::Message;

use super::index::{Address, PackIndex};
use super::manifest::{GroupSnapshot, collection_or_empty};
use super::pack::{ImageSetDigest, Record};
use super::packer::Packer;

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
    pub(super) collection: &'a Collection,
    pub(super) bar: &'a ProgressBar,
}

impl GroupCopier<'_> {
    /// Reads the snapshot of one group, and adds the images that the repository lacks to the packer.
    pub(super) async fn copy_snapshot(&self, snapshot: &GroupBackup) -> Result<CopiedGroup, CliError> {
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
