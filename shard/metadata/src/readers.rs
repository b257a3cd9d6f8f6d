//! The metadata as coordinators and other nodes read it: whole, in part, or as the changes since an earlier version.
//!
//! Readers get neither the data for deduplicating retries, nor the query embeddings of subscriptions (stored queries).
//! The jobs of deleted collections are hidden, because access to a job is checked by the name of its collection, and
//! that name may have been given to another user.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use omma_cluster::metadata_records::{self, JOBS, RECENT_REQUESTS, SAVED_RESPONSES, SUBSCRIPTIONS};
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_proto_internal::SharedList;
use omma_proto_internal::v1::{
    GetMetadataRequest, JobEntry, Metadata, MetadataChanges, MetadataRecord, SubscriptionEntry,
};
use prost::Message;

use crate::deletion::is_listed_as_deleted;
use crate::subscriptions::{collection_subscriptions, has_uid};

/// The number of changed keys that a [`History`] keeps. Most commands change two or three.
pub(crate) const MAX_HISTORY_KEYS: usize = 8192;

/// What a reader needs in order to catch up.
#[derive(Debug)]
pub enum Update {
    /// The reader's version is at least as new as this node's.
    Unchanged,
    /// The changes since the reader's version.
    Changes(MetadataChanges),
    /// All of the metadata that the reader has asked for.
    Whole(Box<Metadata>),
}

/// The keys of the records that one command has changed for readers.
pub(crate) struct ChangedKeys {
    /// The version of the metadata before the command.
    base_version: u64,
    keys: Vec<Bytes>,
}

impl ChangedKeys {
    /// `records` is the difference between `old` and `new`.
    pub(crate) fn new(old: &Metadata, new: &Metadata, records: Vec<MetadataRecord>) -> Self {
        let mut keys: Vec<Bytes> = records.into_iter().map(|record| record.key).collect();
        keys.retain(|key| !RECENT_REQUESTS.owns(key) && !SAVED_RESPONSES.owns(key));
        if old.deleted_collections != new.deleted_collections {
            for job in new.jobs.as_slice() {
                if is_visible(old, job) != is_visible(new, job) {
                    keys.push(JOBS.key(job));
                }
            }
        }
        Self {
            base_version: old.version,
            keys,
        }
    }
}

/// The keys that the latest commands have changed, oldest first. It has no values, so it retains no deleted data.
#[derive(Default)]
pub(crate) struct History {
    commands: VecDeque<ChangedKeys>,
    key_count: usize,
}

impl History {
    pub(crate) fn extend(&mut self, commands: Vec<ChangedKeys>) {
        self.key_count += commands.iter().map(|command| command.keys.len()).sum::<usize>();
        self.commands.extend(commands);
        while self.key_count > MAX_HISTORY_KEYS
            && let Some(oldest) = self.commands.pop_front()
        {
            self.key_count -= oldest.keys.len();
        }
    }

    /// Returns the keys that have changed since `version`. Returns `None` if that version is too old, or if this node
    /// has never had it because it was lost with a quorum.
    pub(crate) fn keys_since(&self, version: u64) -> Option<BTreeSet<Bytes>> {
        let first = self.commands.partition_point(|command| command.base_version < version);
        if self.commands.get(first)?.base_version != version {
            return None;
        }
        let keys = self.commands.range(first..).flat_map(|command| &command.keys);
        Some(keys.cloned().collect())
    }
}

/// Answers `request`. `keys_since` is [`History::keys_since`], for a history that reaches at least up to `metadata`.
pub(crate) fn update(
    metadata: &Metadata,
    request: &GetMetadataRequest,
    keys_since: impl FnOnce(u64) -> Option<BTreeSet<Bytes>>,
) -> Update {
    let is_same_cluster = request.known_cluster_id == metadata.cluster_id;
    if metadata.version <= request.known_version && (is_same_cluster || request.known_cluster_id.is_empty()) {
        return Update::Unchanged;
    }
    if request.backup_collection_uid != 0 {
        let uid = CollectionUid(request.backup_collection_uid);
        return Update::Whole(Box::new(for_backup(metadata, uid)));
    }
    if request.without_entries {
        return Update::Whole(Box::new(metadata_records::without_entries(metadata)));
    }

    if request.accepts_changes
        && is_same_cluster
        && let Some(keys) = keys_since(request.known_version)
    {
        let to_record = |key: Bytes| MetadataRecord {
            value: read(metadata, &key),
            key,
        };
        return Update::Changes(MetadataChanges {
            cluster_id: metadata.cluster_id.clone(),
            base_version: request.known_version,
            version: metadata.version,
            records: keys.into_iter().map(to_record).collect(),
        });
    }
    Update::Whole(Box::new(whole(metadata)))
}

/// Returns all that readers may see.
pub(crate) fn whole(metadata: &Metadata) -> Metadata {
    let mut jobs = metadata.jobs.clone();
    jobs.retain(|job| is_visible(metadata, job));
    Metadata {
        jobs,
        subscriptions: metadata.subscriptions.iter().map(without_embedding).collect(),
        recent_requests: SharedList::default(),
        saved_responses: SharedList::default(),
        ..metadata.clone()
    }
}

/// Returns a record of [`whole`].
fn read(metadata: &Metadata, key: &[u8]) -> Option<Bytes> {
    if let Some(entry) = SUBSCRIPTIONS.get(metadata, key) {
        return Some(without_embedding(entry).encode_to_vec().into());
    }
    if JOBS.get(metadata, key).is_some_and(|job| !is_visible(metadata, job)) {
        return None;
    }
    metadata_records::read(metadata, key)
}

/// Returns the metadata with no other entries than one collection and its complete subscriptions.
fn for_backup(metadata: &Metadata, uid: CollectionUid) -> Metadata {
    let mut selection = metadata_records::without_entries(metadata);
    if let Some(entry) = metadata.collections.iter().find(|entry| has_uid(entry, uid)) {
        selection.collections.push(entry.clone());
        selection
            .subscriptions
            .extend_from_slice(collection_subscriptions(metadata, uid));
    }
    selection
}

fn is_visible(metadata: &Metadata, job: &JobEntry) -> bool {
    !is_listed_as_deleted(metadata, job.uid())
}

fn without_embedding(entry: &SubscriptionEntry) -> SubscriptionEntry {
    SubscriptionEntry {
        embedding: Bytes::new(),
        ..entry.clone()
    }
}
