//! Persists the metadata, and connects it to Raft.
//!
//! The metadata is small, so every change rewrites all of it. Subscriptions (stored queries) are the exception: they
//! have a separate key, which is written only when they change.
//!
//! The metadata includes the *feature level*, a cluster-wide version number that is raised after a rolling upgrade. The
//! state machine fails if this binary does not support that level.
//!
//! A *table* is one keyspace of the key-value store, like a column family in RocksDB.

use std::sync::Arc;

use bytes::Bytes;
use omma_proto_internal::v1::{Metadata, MetadataCommand};
use omma_raft::format::{damaged, message_with_checksum, read_message, read_payload, with_checksum};
use omma_raft::state_machine::{CommittedEntry, SnapshotChunks, StateMachine, StateMachineError};
use omma_raft::store::{Batch, Store, Table};
use prost::Message;
use tokio::sync::watch;

use crate::{feature_level, state};

const TABLE: &str = "metadata";
const STATE_KEY: &[u8] = b"state";
const SUBSCRIPTIONS_KEY: &[u8] = b"subscriptions";
const RAFT_KEY: &[u8] = b"raft_state";
/// Maximum size of a snapshot. A single chunk is enough, because the numbers of collections and nodes are limited.
pub(crate) const MAX_SNAPSHOT_BYTES: usize = 32 << 20;

/// The metadata group's state machine. All parts of the process read the metadata from it.
#[derive(Clone)]
pub struct MetadataStateMachine {
    store: Store,
    table: Table,
    current: Arc<watch::Sender<Arc<Metadata>>>,
}

impl MetadataStateMachine {
    /// Loads the metadata from `store`. It is empty if none has been stored yet.
    ///
    /// # Errors
    /// Fails if the metadata cannot be read, is corrupt, or has a feature level that this version does not support.
    pub fn open(store: Store) -> Result<Self, StateMachineError> {
        let table = store.table(TABLE)?;
        let read = |key| -> Result<Metadata, StateMachineError> {
            table
                .get(key)?
                .map_or(Ok(Metadata::default()), |value| Ok(read_message("metadata", &value)?))
        };
        let metadata = Metadata {
            subscriptions: read(SUBSCRIPTIONS_KEY)?.subscriptions,
            ..read(STATE_KEY)?
        };
        feature_level::check(&metadata)?;

        Ok(Self {
            store,
            table,
            current: Arc::new(watch::Sender::new(Arc::new(metadata))),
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

    /// Writes the metadata and Raft's state in one batch. Must run before [`Self::publish`], because it detects changed
    /// subscriptions by comparing them with the published metadata.
    fn save(&self, metadata: &Metadata, raft_state: &Bytes) -> Result<(), StateMachineError> {
        let mut batch = Batch::default();
        let mut without_subscriptions = metadata.clone();
        let subscriptions = std::mem::take(&mut without_subscriptions.subscriptions);

        batch.insert(STATE_KEY, message_with_checksum(&without_subscriptions));
        if subscriptions != self.current().subscriptions {
            let only_subscriptions = Metadata {
                subscriptions,
                ..Metadata::default()
            };
            batch.insert(SUBSCRIPTIONS_KEY, message_with_checksum(&only_subscriptions));
        }
        batch.insert(RAFT_KEY, with_checksum(raft_state));

        self.table.apply(batch)?;
        Ok(())
    }

    fn publish(&self, metadata: Metadata) {
        if metadata != **self.current.borrow() {
            self.current.send_replace(Arc::new(metadata));
        }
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
        let mut metadata = (*self.current()).clone();
        let mut outcomes = Vec::with_capacity(entries.len());
        for CommittedEntry { index, command } in entries {
            // A command that cannot be decoded becomes an empty command, which `state::apply` rejects as invalid.
            let command = command.map(|bytes| MetadataCommand::decode(bytes).unwrap_or_default());
            let outcome = command.map(|command| state::apply(&mut metadata, index, command));
            feature_level::check(&metadata)?;
            outcomes.push(
                outcome
                    .map(|outcome| outcome.encode_to_vec().into())
                    .unwrap_or_default(),
            );
        }

        self.save(&metadata, &raft_state)?;
        self.publish(metadata);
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

        self.save(&metadata, &raft_state)?;
        self.flush()?;
        self.publish(metadata);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::metadata_command::Command;
    use omma_proto_internal::v1::{FormCluster, Group, Node, RaiseFeatureLevel};
    use omma_raft::LogIndex;

    use super::*;
    use crate::feature_level::UnknownFeatureLevel;

    fn machine() -> (tempfile::TempDir, Store, MetadataStateMachine) {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), 64 << 20).unwrap();
        let machine = MetadataStateMachine::open(store.clone()).unwrap();
        (dir, store, machine)
    }

    #[test]
    fn a_replica_stops_at_an_unknown_feature_level_and_changes_nothing() {
        let (_dir, store, machine) = machine();
        let form = FormCluster {
            cluster_id: "c".into(),
            nodes: vec![Node {
                node_id: 1,
                ..Node::default()
            }],
            groups: vec![Group {
                group_id: 1,
                ..Group::default()
            }],
            encoder_space: None,
            feature_level: 0,
            default_model: "m".into(),
        };

        let apply = |index, command| {
            let command = MetadataCommand {
                command: Some(command),
                request: None,
            };
            let command = Some(command.encode_to_vec().into());
            machine.apply(
                vec![CommittedEntry {
                    index: LogIndex(index),
                    command,
                }],
                Bytes::new(),
            )
        };
        let is_level_too_new = |error: StateMachineError| match error {
            StateMachineError::Other(error) => error
                .downcast_ref()
                .is_some_and(|UnknownFeatureLevel(level)| *level > feature_level::MAX_FEATURE_LEVEL),
            _ => false,
        };
        let raise_to = |feature_level| Command::RaiseFeatureLevel(RaiseFeatureLevel { feature_level });

        apply(1, Command::FormCluster(form)).unwrap();
        let too_old = Metadata {
            feature_level: feature_level::MIN_FEATURE_LEVEL - 1,
            ..Metadata::default()
        };
        assert!(feature_level::check(&too_old).is_err());

        apply(2, raise_to(feature_level::MAX_FEATURE_LEVEL)).unwrap();
        let before = machine.current();
        assert!(apply(3, raise_to(feature_level::MAX_FEATURE_LEVEL + 1)).is_err_and(is_level_too_new));
        assert_eq!(machine.current(), before);

        // A newer version may also send its metadata in a snapshot, or leave it on the disk.
        let newer_metadata = Metadata {
            feature_level: feature_level::MAX_FEATURE_LEVEL + 1,
            ..(*before).clone()
        };
        let snapshot = Bytes::from(newer_metadata.encode_to_vec());
        assert!(
            machine
                .install(Bytes::new(), Box::new(std::iter::once(Ok(snapshot))))
                .is_err_and(is_level_too_new)
        );
        assert!(MetadataStateMachine::open(store.clone()).is_ok());
        machine.save(&newer_metadata, &Bytes::new()).unwrap();
        assert!(MetadataStateMachine::open(store).err().is_some_and(is_level_too_new));
    }
}
