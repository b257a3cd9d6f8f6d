//! The replicated state of the metadata group. The metadata are small, so every change stores them as a whole. Only
//! the subscriptions are stored apart, when they change.

use std::sync::Arc;

use bytes::Bytes;
use omma_proto::internal::v1::{Metadata, MetadataCommand};
use prost::Message;
use tokio::sync::watch;

use super::{feature_level, state};
use crate::format::{damaged, message_with_checksum, open, open_message, with_checksum};
use crate::group::state_machine::{CommittedEntry, SnapshotChunks, StateError, StateMachine};
use crate::store::{Batch, Store, Table};

const TABLE: &str = "metadata";
const STATE: &[u8] = b"state";
const SUBSCRIPTIONS: &[u8] = b"subscriptions";
const RAFT: &[u8] = b"raft";
/// Largest snapshot in bytes. It is a single chunk, because collections and nodes are bounded.
pub(super) const MAX_SNAPSHOT_BYTES: usize = 32 << 20;

/// The metadata group's state machine. All parts of the process read the metadata from it.
#[derive(Clone)]
pub struct MetadataStateMachine {
    store: Store,
    table: Table,
    current: Arc<watch::Sender<Arc<Metadata>>>,
}

impl MetadataStateMachine {
    /// Opens the metadata in `store`, or starts with none.
    pub fn open(store: Store) -> Result<Self, StateError> {
        let table = store.table(TABLE)?;
        let read = |key| {
            table
                .get(key)?
                .map_or(Ok(Metadata::default()), |value| open_message("metadata", &value))
        };
        let metadata = Metadata {
            subscriptions: read(SUBSCRIPTIONS)?.subscriptions,
            ..read(STATE)?
        };
        feature_level::check(&metadata)?;
        Ok(Self {
            store,
            table,
            current: Arc::new(watch::Sender::new(Arc::new(metadata))),
        })
    }

    /// The metadata as this node knows them now.
    pub fn current(&self) -> Arc<Metadata> {
        self.current.borrow().clone()
    }

    /// Reports every change.
    pub fn watch(&self) -> watch::Receiver<Arc<Metadata>> {
        self.current.subscribe()
    }

    fn save(&self, metadata: &Metadata, raft: &Bytes) -> Result<(), StateError> {
        let mut batch = Batch::default();
        let mut rest = metadata.clone();
        let subscriptions = std::mem::take(&mut rest.subscriptions);
        batch.insert(STATE, message_with_checksum(&rest));
        if subscriptions != self.current().subscriptions {
            batch.insert(
                SUBSCRIPTIONS,
                message_with_checksum(&Metadata {
                    subscriptions,
                    ..Metadata::default()
                }),
            );
        }
        batch.insert(RAFT, with_checksum(raft));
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
    fn raft_state(&self) -> Result<Option<Bytes>, StateError> {
        let value = self.table.get(RAFT)?;
        value
            .map(|v| open("Raft's state", &v).map(Bytes::copy_from_slice))
            .transpose()
    }

    fn apply(&self, entries: Vec<CommittedEntry>, raft: Bytes) -> Result<Vec<Bytes>, StateError> {
        let mut metadata = (*self.current()).clone();
        let mut outcomes = Vec::with_capacity(entries.len());
        for CommittedEntry { index, command } in entries {
            // What cannot be decoded is refused, like a command of a kind that this version does not know.
            let command = command.map(|bytes| MetadataCommand::decode(bytes).unwrap_or_default());
            let outcome = command.map(|command| state::apply(&mut metadata, index, command));
            feature_level::check(&metadata)?;
            outcomes.push(outcome.map(|o| o.encode_to_vec().into()).unwrap_or_default());
        }
        self.save(&metadata, &raft)?;
        self.publish(metadata);
        Ok(outcomes)
    }

    fn flush(&self) -> Result<(), StateError> {
        Ok(self.store.flush()?)
    }

    fn snapshot(&self) -> Result<(Bytes, SnapshotChunks), StateError> {
        let raft = self.raft_state()?.unwrap_or_default();
        let chunk = Bytes::from(self.current().encode_to_vec());
        Ok((raft, Box::new(std::iter::once(Ok(chunk)))))
    }

    fn install(&self, raft: Bytes, chunks: SnapshotChunks) -> Result<(), StateError> {
        let mut bytes = Vec::new();
        for chunk in chunks {
            bytes.extend_from_slice(&chunk?);
            if bytes.len() > MAX_SNAPSHOT_BYTES {
                return Err(damaged("metadata snapshot", "too large"));
            }
        }
        let metadata = Metadata::decode(&bytes[..]).map_err(|e| damaged("metadata snapshot", e.to_string()))?;
        feature_level::check(&metadata)?;
        self.save(&metadata, &raft)?;
        self.flush()?;
        self.publish(metadata);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use omma_proto::internal::v1::metadata_command::Command;
    use omma_proto::internal::v1::{FormCluster, Group, Node, RaiseFeatureLevel};

    use super::*;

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
            let command = Some(
                MetadataCommand {
                    command: Some(command),
                    request: None,
                }
                .encode_to_vec()
                .into(),
            );
            machine.apply(vec![CommittedEntry { index, command }], Bytes::new())
        };
        let is_newer = |error: StateError| matches!(error, StateError::UnknownFeatureLevel(level) if level > feature_level::NEWEST);
        apply(1, Command::FormCluster(form)).unwrap();
        assert!(
            feature_level::check(&Metadata {
                feature_level: feature_level::OLDEST - 1,
                ..Metadata::default()
            })
            .is_err()
        );
        apply(
            2,
            Command::RaiseFeatureLevel(RaiseFeatureLevel {
                feature_level: feature_level::NEWEST,
            }),
        )
        .unwrap();
        let before = machine.current();
        let newer = RaiseFeatureLevel {
            feature_level: feature_level::NEWEST + 1,
        };
        assert!(apply(3, Command::RaiseFeatureLevel(newer)).is_err_and(is_newer));
        assert_eq!(machine.current(), before);

        // Metadata of a newer version, as it stores or sends them.
        let left = Metadata {
            feature_level: feature_level::NEWEST + 1,
            ..(*before).clone()
        };
        let sent = Bytes::from(left.encode_to_vec());
        assert!(
            machine
                .install(Bytes::new(), Box::new(std::iter::once(Ok(sent))))
                .is_err_and(is_newer)
        );
        assert!(MetadataStateMachine::open(store.clone()).is_ok());
        machine.save(&left, &Bytes::new()).unwrap();
        assert!(MetadataStateMachine::open(store).err().is_some_and(is_newer));
    }
}
