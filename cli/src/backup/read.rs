//! Reads the images of one shard group from the cluster and writes them into parts.

use indicatif::ProgressBar;
use omma_client::Omma;
use omma_client::proto::{BeginBackupResponse, Collection, GroupBackup};
use omma_common::error::Reason;
use prost::Message;

use super::manifest::{self, FORMAT, GroupManifest, collection_of};
use super::part::{self, PartWriter, SetDigest};
use crate::exit::CliError;
use crate::output::note;
use crate::store::{Store, layout};

/// Most snapshots of one group that a backup tries before it gives up.
const MAX_ATTEMPTS: usize = 5;
/// A part is closed as soon as it has this many bytes.
const PART_BYTES: u64 = 64 << 20;

pub(super) struct Source<'a> {
    pub(super) omma: &'a Omma,
    pub(super) store: &'a Store,
    pub(super) cluster_id: &'a str,
    pub(super) collection: &'a Collection,
    pub(super) map_epoch: u64,
    pub(super) bar: &'a ProgressBar,
}

impl Source<'_> {
    /// Returns the manifest of a group that an earlier run finished, if it is of the same collection with the same
    /// fields, all its parts are intact, and the slots are still assigned to the same groups.
    pub(super) async fn kept(&self, group: u32) -> Result<Option<GroupManifest>, CliError> {
        let fits = |g: &GroupManifest| {
            g.is_of(self.cluster_id, self.collection.uid)
                && (g.map_epoch, g.group_id) == (self.map_epoch, group)
                && g.field_ids == field_ids(self.collection)
        };
        let checking = async {
            let found = manifest::read::<GroupManifest>(self.store, &layout::group_manifest(group)).await?;
            let Some(found) = found.filter(fits) else {
                return Ok(None);
            };
            for part in &found.parts {
                part::load(self.store, part).await?;
            }
            Ok::<_, CliError>(Some(found))
        };
        match checking.await {
            Err(CliError::Failed(damage)) => {
                note(format!("{damage}; the group is read again"));
                Ok(None)
            }
            checked => checked,
        }
    }

    /// Backs up a group and writes its manifest. Starts again with a new snapshot if the old one has expired.
    pub(super) async fn group(&self, mut snapshot: GroupBackup) -> Result<GroupManifest, CliError> {
        for _ in 0..MAX_ATTEMPTS {
            let before = self.bar.position();
            let mut writer = None;
            let read = self.read(&snapshot, &mut writer).await;
            // It is only left if something has failed.
            if let Some(part) = writer {
                part.abort().await;
            }
            match read {
                Err(CliError::Client(error)) if error.reason() == Some(Reason::BackupExpired) => {
                    note(format!("group {} is read again: {error}", snapshot.group_id));
                    self.bar.set_position(before);
                    snapshot = self.new_snapshot(snapshot.group_id).await?;
                }
                // Its token is of the deleted collection. Another one may have the name by now.
                Err(CliError::Client(error)) if error.reason() == Some(Reason::CollectionNotFound) => {
                    return self
                        .new_snapshot(snapshot.group_id)
                        .await
                        .and(Err(CliError::Client(error)));
                }
                read => return read,
            }
        }
        Err(CliError::Failed(format!(
            "{MAX_ATTEMPTS} snapshots of group {} expired before they were read: is the destination too slow?",
            snapshot.group_id
        )))
    }

    async fn new_snapshot(&self, group: u32) -> Result<GroupBackup, CliError> {
        let begun = self.omma.begin_backup(&self.collection.name, &[group]).await?;
        check_same(&begun, self.cluster_id, self.collection)?;
        // A name may stand for another model by now.
        if field_ids(collection_of(begun.metadata.as_ref())) != field_ids(self.collection) {
            return Err(CliError::Failed(
                "the collection's fields have changed: run the backup again".into(),
            ));
        }
        let snapshot = begun
            .group_backups
            .into_iter()
            .next()
            .filter(|_| begun.map_epoch == self.map_epoch);
        snapshot.ok_or_else(|| CliError::Failed("the cluster map has changed: run the backup again".into()))
    }

    /// `writer`: the part that is being written.
    async fn read(&self, snapshot: &GroupBackup, writer: &mut Option<PartWriter>) -> Result<GroupManifest, CliError> {
        let GroupBackup {
            group_id,
            applied_index,
            image_count,
            ..
        } = *snapshot;
        let mut images = 0;
        let mut digest = SetDigest::default();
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
                images += 1;
                let name = || layout::part(&self.store.location, group_id, parts.len());
                let part = match writer {
                    Some(part) => part,
                    None => writer.insert(PartWriter::create(self.store, name()).await?),
                };
                part.add(&encoded).await?;
            }
            self.bar.inc(page.images.len() as u64);
            page_token = page.next_page_token;
            let full = writer.as_ref().is_some_and(|writer| writer.part.bytes >= PART_BYTES);
            if let Some(part) = writer.take_if(|_| full || page_token.is_empty()) {
                parts.push(part.finish().await?);
            }
            if page_token.is_empty() {
                break;
            }
        }
        if images != image_count {
            return Err(CliError::Failed(format!(
                "group {group_id} has {image_count} images at index {applied_index} and {images} were read: report this"
            )));
        }
        let group = GroupManifest {
            format: FORMAT,
            cluster_id: self.cluster_id.to_owned(),
            collection_uid: self.collection.uid,
            field_ids: field_ids(self.collection),
            map_epoch: self.map_epoch,
            group_id,
            applied_index,
            images,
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

/// Checks that snapshots are of `collection`, and not of another one that has its name by now.
pub(super) fn check_same(
    begun: &BeginBackupResponse,
    cluster_id: &str,
    collection: &Collection,
) -> Result<(), CliError> {
    if begun.cluster_id == cluster_id && collection_of(begun.metadata.as_ref()).uid == collection.uid {
        return Ok(());
    }
    Err(CliError::Failed(format!(
        "{:?} is no longer the collection that the backup began with",
        collection.name
    )))
}
