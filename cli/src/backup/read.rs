//! Reads the images of one shard group from the cluster, and writes them to the backup's data files ("parts").
//!
//! A shard group is a Raft group that holds one partition of a collection. It is read page by page from a snapshot on
//! the server, which can expire. The collection's fields (its per-image values, such as embeddings) must not change
//! between snapshots, because the backup stores only one schema.

use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::{BeginBackupResponse, Collection, GroupBackup};
use omma_common::error::Reason;
use prost::Message;

use super::manifest::{self, FORMAT_VERSION, GroupManifest, collection_or_empty};
use super::part::{self, ImageSetDigest, PartWriter};
use crate::exit::CliError;
use crate::output::print_note;
use crate::store::{Store, layout};

/// The maximum number of attempts to back up one shard group, each with a new snapshot.
const MAX_ATTEMPTS: usize = 5;
/// A part is closed as soon as it has this many bytes.
const TARGET_PART_BYTES: u64 = 64 << 20;

/// Copies the shard groups of one collection into `store`.
pub(super) struct GroupCopier<'a> {
    pub(super) omma: &'a Omma,
    pub(super) store: &'a Store,
    pub(super) cluster_id: &'a str,
    pub(super) collection: &'a Collection,
    /// The version of the cluster map when the backup began. The map decides which images belong to which group.
    pub(super) map_epoch: u64,
    pub(super) bar: &'a ProgressBar,
}

impl GroupCopier<'_> {
    /// Returns the group's manifest if an earlier run has backed up the group, and that backup can be reused.
    ///
    /// It can be reused if all its parts are intact, and the collection, its fields and the cluster map are unchanged.
    pub(super) async fn find_completed_group(&self, group: u32) -> Result<Option<GroupManifest>, CliError> {
        let is_reusable = |manifest: &GroupManifest| {
            manifest.belongs_to(self.cluster_id, self.collection.uid)
                && (manifest.map_epoch, manifest.group_id) == (self.map_epoch, group)
                && manifest.field_ids == field_ids(self.collection)
        };
        let verification = async {
            let prior_manifest = manifest::read::<GroupManifest>(self.store, &layout::group_manifest(group)).await?;
            let Some(prior_manifest) = prior_manifest.filter(is_reusable) else {
                return Ok(None);
            };
            for part in &prior_manifest.parts {
                part::load_and_verify(self.store, part).await?;
            }
            Ok::<_, CliError>(Some(prior_manifest))
        };
        match verification.await {
            // The earlier run's manifest or one of its parts is damaged or unreadable, so back up the group again.
            Err(CliError::Failed(error)) => {
                print_note(format!("{error}; the group is read again"));
                Ok(None)
            }
            result => result,
        }
    }

    /// Backs up a group and writes its manifest. Starts again with a new snapshot if the old one has expired.
    pub(super) async fn back_up_group(&self, mut snapshot: GroupBackup) -> Result<GroupManifest, CliError> {
        for _ in 0..MAX_ATTEMPTS {
            let start_position = self.bar.position();
            let mut writer = None;
            let result = self.copy_snapshot(&snapshot, &mut writer).await;
            // If `copy_snapshot` failed in the middle of a part, abort that part's upload.
            if let Some(part) = writer {
                part.abort().await;
            }
            match result {
                Err(CliError::Client(error)) if error.reason() == Some(Reason::BackupExpired) => {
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
            "{MAX_ATTEMPTS} snapshots of group {} expired before they were read: is the destination too slow?",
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

    /// Writes a snapshot's parts and manifest. `writer` holds the open part, so that the caller can abort it on
    /// failure.
    async fn copy_snapshot(
        &self,
        snapshot: &GroupBackup,
        writer: &mut Option<PartWriter>,
    ) -> Result<GroupManifest, CliError> {
        let GroupBackup {
            group_id,
            applied_index,
            image_count,
            ..
        } = *snapshot;
        let mut copied_count = 0;
        let mut digest = ImageSetDigest::default();
        let mut parts = Vec::new();
        let mut page_token = String::new();
        loop {
            let page = self
                .omma
                .read_backup(&self.collection.name, &snapshot.backup_token, &page_token)
                .await?;
            for image in &page.images {
                let encoded = image.encode_to_vec();
                digest.add(&encoded);
                let name = || layout::new_part_name(&self.store.location, group_id, parts.len());
                let part = match writer {
                    Some(part) => part,
                    None => writer.insert(PartWriter::create(self.store, name()).await?),
                };
                part.add(&encoded).await?;
            }
            let page_image_count = page.images.iter().filter(|image| !image.is_tombstone).count() as u64;
            copied_count += page_image_count;
            self.bar.inc(page_image_count);
            page_token = page.next_page_token;
            let is_full = writer
                .as_ref()
                .is_some_and(|writer| writer.part.bytes >= TARGET_PART_BYTES);
            let is_last_page = page_token.is_empty();
            if (is_full || is_last_page)
                && let Some(part) = writer.take()
            {
                parts.push(part.finish().await?);
            }
            if is_last_page {
                break;
            }
        }

        if copied_count != image_count {
            return Err(CliError::Failed(format!(
                "group {group_id} has {image_count} images at index {applied_index}, but {copied_count} were read: \
                 this is a bug"
            )));
        }

        let group = GroupManifest {
            format: FORMAT_VERSION,
            cluster_id: self.cluster_id.to_owned(),
            collection_uid: self.collection.uid,
            field_ids: field_ids(self.collection),
            map_epoch: self.map_epoch,
            group_id,
            applied_index,
            images: copied_count,
            digest: digest.to_hex(),
            parts,
        };
        manifest::write(self.store, &layout::group_manifest(group_id), &group).await?;
        Ok(group)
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
