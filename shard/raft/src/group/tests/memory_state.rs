//! A minimal state machine for tests: an in-memory list of commands, optionally with a simulated disk that survives
//! restarts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::state_machine::{CommittedEntry, DerivedChunks, SnapshotChunks, StateMachine, StateMachineError};

#[derive(Clone, Default)]
struct Contents {
    /// The applied commands, by log index.
    commands: BTreeMap<u64, Bytes>,
    raft_state: Option<Bytes>,
}

/// Holds what a [`MemoryState`] has flushed. A test keeps it across restarts.
#[derive(Default)]
pub(in crate::group) struct SimulatedDisk {
    contents: Mutex<Contents>,
    /// An artificial delay for installing a snapshot, in milliseconds.
    pub(in crate::group) install_delay_ms: AtomicU64,
}

/// A state machine that stores each command, and returns `did COMMAND` as its result.
#[derive(Default)]
pub(in crate::group) struct MemoryState {
    contents: Arc<Mutex<Contents>>,
    disk: Option<Arc<SimulatedDisk>>,
    installed_snapshots: AtomicUsize,
    is_stalled: AtomicBool,
    /// The derived data of the last installed snapshot.
    pub(in crate::group) received_derived_chunks: Mutex<Vec<Bytes>>,
}

impl MemoryState {
    /// Creates the state that a node would have after a crash: whatever was last flushed to `disk`.
    pub(in crate::group) fn recover_from(disk: &Arc<SimulatedDisk>) -> Arc<Self> {
        let contents = disk.contents.lock().clone();
        Arc::new(Self {
            contents: Arc::new(Mutex::new(contents)),
            disk: Some(disk.clone()),
            ..Self::default()
        })
    }

    /// Stops or resumes applying entries.
    pub(in crate::group) fn set_stalled(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Ordering::Relaxed);
    }

    /// Returns the applied commands in log order.
    pub(in crate::group) fn commands(&self) -> Vec<Bytes> {
        self.contents.lock().commands.values().cloned().collect()
    }

    /// Returns how many snapshots this instance has installed.
    pub(in crate::group) fn installed_snapshots(&self) -> usize {
        self.installed_snapshots.load(Ordering::Relaxed)
    }
}

impl StateMachine for MemoryState {
    fn raft_state(&self) -> Result<Option<Bytes>, StateMachineError> {
        Ok(self.contents.lock().raft_state.clone())
    }

    fn apply(&self, entries: Vec<CommittedEntry>, raft_state: Bytes) -> Result<Vec<Bytes>, StateMachineError> {
        while self.is_stalled.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(1));
        }
        let mut contents = self.contents.lock();
        contents.raft_state = Some(raft_state);

        let mut results = Vec::new();
        for entry in entries {
            match entry.command {
                None => results.push(Bytes::new()),
                Some(command) => {
                    results.push(Bytes::from([&b"did "[..], &command[..]].concat()));
                    contents.commands.insert(entry.index.0, command);
                }
            }
        }
        Ok(results)
    }

    fn flush(&self) -> Result<(), StateMachineError> {
        if let Some(disk) = &self.disk {
            *disk.contents.lock() = self.contents.lock().clone();
        }
        Ok(())
    }

    /// Each chunk is a log index (8 bytes, big-endian) followed by its command.
    ///
    /// The snapshot is not isolated, so it can include commands that were applied later. That is harmless here, because
    /// applying a command again stores it under the same index.
    fn snapshot(&self) -> Result<(Bytes, SnapshotChunks), StateMachineError> {
        let contents = self.contents.clone();
        let raft_state = contents.lock().raft_state.clone().unwrap_or_default();

        let mut next_index = 0;
        let chunks = std::iter::from_fn(move || {
            let contents = contents.lock();
            let (index, command) = contents.commands.range(next_index..).next()?;
            next_index = index + 1;
            Some(Ok(Bytes::from([&index.to_be_bytes()[..], command].concat())))
        });
        Ok((raft_state, Box::new(chunks)))
    }

    fn install(&self, raft_state: Bytes, chunks: SnapshotChunks) -> Result<(), StateMachineError> {
        let mut commands = BTreeMap::new();
        for chunk in chunks {
            let chunk = chunk?;
            let index = u64::from_be_bytes(chunk[..8].try_into().unwrap());
            commands.insert(index, chunk.slice(8..));
        }

        if let Some(disk) = &self.disk {
            let delay_ms = disk.install_delay_ms.load(Ordering::Relaxed);
            std::thread::sleep(Duration::from_millis(delay_ms));
        }

        *self.contents.lock() = Contents {
            commands,
            raft_state: Some(raft_state),
        };
        self.installed_snapshots.fetch_add(1, Ordering::Relaxed);
        self.flush()
    }

    fn derived_chunks(&self) -> DerivedChunks {
        Box::new(std::iter::once(Bytes::from("derived")))
    }

    fn install_with_derived(
        &self,
        raft_state: Bytes,
        chunks: SnapshotChunks,
        derived_chunks: DerivedChunks,
    ) -> Result<(), StateMachineError> {
        *self.received_derived_chunks.lock() = derived_chunks.collect();
        self.install(raft_state, chunks)
    }
}
