//! Persists the metadata, and connects it to Raft.
//!
//! Each command is applied to a copy of the metadata, which shares all entries with the original. Only the records in
//! which the two then differ are stored, and sent to readers. Snapshots have the whole metadata.
//!
//! The metadata includes the *feature level*, a cluster-wide version number that is raised after a rolling upgrade. The
//! state machine fails if this binary does not support that level.
//!
//! A *table* is one keyspace of the key-value store, like a column family in RocksDB.

mod storage;

use std::sync::{Arc, Weak};

use bytes::Bytes;
use omma_cluster::metadata_records;
use omma_common::error::ApiError;
use omma_proto_internal::v1::{DigestAtIndex, GetMetadataRequest, Metadata, MetadataCommand, MetadataOutcome, Quotas};
use omma_raft::format::{damaged, read_payload, with_checksum};
use omma_raft::state_machine::{CommittedEntry, SnapshotChunks, StateMachine, StateMachineError};
use omma_raft::store::{Batch, Store, Table};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::watch;

use crate::quotas::Ledger;
use crate::readers::{self, ChangedKeys, History, Update};
use crate::{feature_level, state};

const TABLE: &str = "metadata";
const RAFT_KEY: &[u8] = b"raft_state";
/// Maximum size of a snapshot. A single chunk is enough, because the numbers of collections and nodes are limited.
pub(crate) const MAX_SNAPSHOT_BYTES: usize = 32 << 20;

/// The metadata group's state machine. All parts of the process read the metadata from it.
#[derive(Clone)]
pub struct MetadataStateMachine {
    store: Store,
    table: Table,
    current: Arc<watch::Sender<Arc<Metadata>>>,
    /// Is updated before `current`, so that it never lacks a change that a reader can see.
    history: Arc<Mutex<History>>,
    ledger: Arc<Mutex<Ledger>>,
    latest_digest: Arc<Mutex<CachedDigest>>,
}

#[derive(Default)]
struct CachedDigest {
    metadata: Weak<Metadata>,
    digest: Bytes,
}

impl MetadataStateMachine {
    /// Loads the metadata from `store`. It is empty if none has been stored yet.
    ///
    /// # Errors
    /// Fails if the metadata cannot be read, is corrupt, or has a feature level that this version does not support.
    pub fn open(store: Store) -> Result<Self, StateMachineError> {
        let table = store.table(TABLE)?;
        let metadata = storage::load(&table)?;
        feature_level::check(&metadata)?;

        Ok(Self {
            store,
            table,
            current: Arc::new(watch::Sender::new(Arc::new(metadata))),
            history: Arc::default(),
            ledger: Arc::default(),
            latest_digest: Arc::default(),
        })
    }

    /// Returns this node's current copy of the metadata, which may lag behind the leader's.
    pub fn current(&self) -> Arc<Metadata> {
        self.current.borrow().clone()
    }

    /// Returns a receiver that is notified whenever the metadata changes.
    pub fn watch(&self) -> watch::Receiver<Arc<Metadata>> {
        self.current.subscribe()
    }

    /// Returns the table that holds the metadata.
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// Returns a 16-byte digest of the current metadata, with its version in place of the log index. Replicas of all
    /// releases compare it, so it hashes the whole encoding. It is computed at most once for each version.
    pub fn digest(&self) -> DigestAtIndex {
        let mut cached = self.latest_digest.lock();
        let metadata = self.current();
        if !cached.metadata.ptr_eq(&Arc::downgrade(&metadata)) {
            let hash = blake3::hash(&metadata.encode_to_vec());
            *cached = CachedDigest {
                metadata: Arc::downgrade(&metadata),
                digest: Bytes::copy_from_slice(&hash.as_bytes()[..16]),
            };
        }
        DigestAtIndex {
            applied_index: metadata.version,
            digest: cached.digest.clone(),
        }
    }

    /// Returns what the sender of `request` lacks of this node's current metadata.
    pub fn update_for(&self, request: &GetMetadataRequest) -> Update {
        readers::update(&self.current(), request, |version| {
            self.history.lock().keys_since(version)
        })
    }

    /// Returns the outcome that `command` would have on the current metadata.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED` if the command would increase a usage beyond its limit.
    pub fn dry_run(&self, command: MetadataCommand, quotas: &Quotas) -> Result<MetadataOutcome, ApiError> {
        self.ledger.lock().dry_run(&self.current(), command, quotas)
    }

    /// Writes `batch` and Raft's state atomically.
    fn save(&self, mut batch: Batch, raft_state: &Bytes) -> Result<(), StateMachineError> {
        batch.insert(RAFT_KEY, with_checksum(raft_state));
        Ok(self.table.apply(batch)?)
    }
}

impl StateMachine for MetadataStateMachine {
    fn raft_state(&self) -> Result<Option<Bytes>, StateMachineError> {
        let value = self.table.get(RAFT_KEY)?;
        value
            .map(|value| Ok(read_payload("Raft's state", &value).map(Bytes::copy_from_slice)?))
            .transpose()
    }

    fn apply(&self, entries: Vec<CommittedEntry>, raft_state: Bytes) -> Result<Vec<Bytes>, StateMachineError> {
        let mut metadata = self.current();
        let mut outcomes = Vec::with_capacity(entries.len());
        let mut batch = Batch::default();
        let mut changes = Vec::new();
        for CommittedEntry { index, command } in entries {
            let Some(command) = command else {
                outcomes.push(Bytes::new());
                continue;
            };
            // A command that cannot be decoded becomes an empty command, which `state::apply` rejects as invalid.
            let command = MetadataCommand::decode(command).unwrap_or_default();
            let mut updated = Metadata::clone(&metadata);
            outcomes.push(state::apply(&mut updated, index, command).encode_to_vec().into());
            feature_level::check(&updated)?;

            let records = metadata_records::diff(&metadata, &updated);
            if !records.is_empty() {
                storage::add_records(&mut batch, index, &records);
                changes.push(ChangedKeys::new(&metadata, &updated, records));
                metadata = Arc::new(updated);
            }
        }

        if storage::is_stored_whole(&self.table)? {
            batch = storage::replace_all(&self.table, &metadata)?;
        }
        self.save(batch, &raft_state)?;
        if !changes.is_empty() {
            self.history.lock().extend(changes);
            self.current.send_replace(metadata);
        }
        Ok(outcomes)
    }

    fn flush(&self) -> Result<(), StateMachineError> {
        Ok(self.store.flush()?)
    }

    fn snapshot(&self) -> Result<(Bytes, SnapshotChunks), StateMachineError> {
        let raft_state = self.raft_state()?.unwrap_or_default();
        let chunk = Bytes::from(self.current().encode_to_vec());
        Ok((raft_state, Box::new(std::iter::once(Ok(chunk)))))
    }

    fn install(&self, raft_state: Bytes, chunks: SnapshotChunks) -> Result<(), StateMachineError> {
        let mut bytes = Vec::new();
        for chunk in chunks {
            bytes.extend_from_slice(&chunk?);
            if bytes.len() > MAX_SNAPSHOT_BYTES {
                return Err(damaged("metadata snapshot", "too large").into());
            }
        }

        let metadata = Metadata::decode(&bytes[..]).map_err(|error| damaged("metadata snapshot", error.to_string()))?;
        feature_level::check(&metadata)?;

        self.save(storage::replace_all(&self.table, &metadata)?, &raft_state)?;
        self.flush()?;
        *self.history.lock() = History::default();
        self.current.send_replace(Arc::new(metadata));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
