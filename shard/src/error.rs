//! The fatal errors of a node.

use std::path::PathBuf;

use omma_common::error::ApiError;
use omma_common::tls::SecurityError;
use omma_engine::StateError;
use omma_raft::format::DamagedData;
use omma_raft::group::GroupError;
use omma_raft::state_machine::StateMachineError;
use omma_raft::store::StoreError;
use tower::BoxError;

/// An error that prevents a node from starting, or that stops it.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The data folder cannot be used.
    #[error("{0}")]
    DataFolder(String),
    /// The key-value store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A replica's state machine cannot be opened.
    #[error(transparent)]
    State(#[from] StateError),
    /// A replica cannot start.
    #[error("cannot start a replica: {0}")]
    Group(#[from] GroupError),
    /// The encoder, which computes embeddings, cannot start.
    #[error("cannot start the encoder: {0}")]
    Encoder(#[source] ApiError),
    /// The GPU of an encoder node has failed repeatedly.
    #[error("the GPU does not recover ({0}): check it with `nvidia-smi`, then start the node again")]
    Gpu(String),
    /// The TLS settings are insecure, or the certificates are unusable.
    #[error(transparent)]
    Security(#[from] SecurityError),
    /// The server failed.
    #[error("the gRPC server failed: {0}")]
    Serve(BoxError),
    /// Stored data is damaged. The node tries to recover on its next start.
    #[error(
        "the data in {folder} are damaged ({reason}): start the node again; it joins as a new one if its peers have \
         a copy of everything"
    )]
    Damaged {
        /// The data folder.
        folder: PathBuf,
        /// What is damaged, and where.
        reason: String,
    },
    /// Stored data is damaged, and may be the only copy.
    #[error(
        "the data in {folder} are damaged ({reason}), and the cluster may not have another copy ({risk}). Start the \
         other nodes, then restart this one. If there are no other nodes, restore a backup into a new cluster \
         (omma restore). To discard the data that only this node has, move the folder away \
         (mv {folder} {folder}.damaged) and start the node, which then joins as a new node. If {folder}/damaged.json \
         exists, you can remove it to continue with the data that is still readable"
    )]
    OnlyCopy {
        /// The data folder.
        folder: PathBuf,
        /// What is damaged, and where.
        reason: String,
        /// Why the node could not confirm that its peers have a copy of the data.
        risk: String,
    },
    /// A recovery from quorum loss has declared this node lost.
    #[error(
        "this node is fenced off, because `omma cluster recover` has declared it lost. Its data in {folder} has been \
         kept, and may contain writes that the cluster lacks. To let the node join as a new one, move the folder away \
         (mv {folder} {folder}.fenced) and start it again"
    )]
    Fenced {
        /// The data folder.
        folder: PathBuf,
    },
    /// A replica's log or state can no longer be written or read. Acknowledged writes are on disk.
    #[error("a replica has failed ({0}): check the disk, then start the node again")]
    Failed(GroupError),
}

impl From<DamagedData> for NodeError {
    fn from(error: DamagedData) -> Self {
        Self::State(error.into())
    }
}

impl From<StateMachineError> for NodeError {
    fn from(error: StateMachineError) -> Self {
        Self::State(error.into())
    }
}

impl NodeError {
    /// Describes the data corruption that caused this error, or returns `None` if it has another cause.
    pub(crate) fn damage_reason(&self) -> Option<String> {
        let is_damage = matches!(
            self,
            Self::Store(StoreError::Damaged { .. })
                | Self::State(StateError::Damaged(_) | StateError::Store(StoreError::Damaged { .. }))
                | Self::Group(GroupError::Damaged(_) | GroupError::Store(StoreError::Damaged { .. }))
        );
        is_damage.then(|| self.to_string())
    }
}
