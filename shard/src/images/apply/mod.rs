//! Applies committed commands: [`changes`] decides what they change, from nothing but the state and the commands. Then the table
//! and the indexes get that at once. [`retry`] lets a repeated request take effect once.

mod changes;
pub mod command;
mod delete;
mod events;
mod fields;
mod put;
pub(super) mod retry;
mod slots;
mod writer;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use omma_proto::internal::v1::{ChangedDocuments, DigestMark};

use self::changes::PendingChanges;
use super::indexes::changes::IndexChange;
use super::replica::data::ReplicaData;
use super::replica::published::NextMoment;
use super::store::{digest, keys};
use super::{DocId, digest_history};
use crate::format::{message_with_checksum, with_checksum};
use crate::group::state_machine::{CommittedEntry, StateError};

/// Applies entries, and stores `raft` with them. Returns their encoded outcomes.
pub(super) fn apply(data: &ReplicaData, entries: &[CommittedEntry], raft: &Bytes) -> Result<Vec<Bytes>, StateError> {
    let Some(applied) = entries.last().map(|entry| entry.index) else {
        return Ok(Vec::new());
    };
    let _apply_lock = data.apply_lock.lock();
    let mut changes = PendingChanges::new(data);
    let (mut outcomes, mut digests) = (Vec::with_capacity(entries.len()), Vec::new());
    for entry in entries {
        outcomes.push(match &entry.command {
            Some(command) => changes.add_command(entry.index, command)?,
            None => Bytes::new(),
        });
        if digest_history::is_digest_index(entry.index) {
            let digest = digest::to_bytes(data.collections.digest(&changes.collections));
            digests.push(DigestMark {
                applied_index: entry.index,
                digest,
            });
        }
    }
    let PendingChanges {
        staged,
        collections,
        index_changes,
        slots,
        forgotten,
        removed_bytes,
        ..
    } = changes;
    let mut batch = staged.batch;
    for (uid, collection) in &collections {
        batch.insert(keys::collection(*uid), message_with_checksum(collection));
    }
    for (uid, changes) in &index_changes {
        let changed = changed_documents(changes);
        if let (count @ 1.., Some(indexes)) = (
            changed.updated.len() + changed.removed.len(),
            data.collections.live(*uid),
        ) {
            batch.insert(keys::changed_documents(*uid, applied), message_with_checksum(&changed));
            indexes.changed.fetch_add(count as u64, Ordering::Relaxed);
        }
    }
    batch.insert(keys::RAFT, with_checksum(raft));
    batch.insert(keys::APPLIED, with_checksum(&applied.to_be_bytes()));
    data.recent_events.lock().note(applied, changes.subscriptions);
    data.publish(NextMoment {
        applied,
        slots,
        batch,
        removed_bytes,
        collections,
        index_changes,
    })?;
    data.forgotten.store(forgotten, Ordering::Relaxed);
    data.digest_history.lock().add(digests);
    Ok(outcomes)
}

fn changed_documents(changes: &[IndexChange]) -> ChangedDocuments {
    let (mut updated, mut removed) = (BTreeSet::new(), BTreeSet::new());
    for change in changes {
        match change {
            IndexChange::Update { doc, .. } => _ = updated.insert(*doc),
            IndexChange::Remove(doc) => _ = removed.insert(*doc),
            _ => {}
        }
    }
    let steps = |docs: BTreeSet<DocId>| {
        docs.into_iter()
            .scan(0, |last, doc| Some(doc - std::mem::replace(last, doc)))
            .collect()
    };
    ChangedDocuments {
        updated: steps(updated),
        removed: steps(removed),
    }
}

#[cfg(test)]
mod tests;
