//! Receives and installs a snapshot. The chunks of an interrupted transfer are kept, so that the leader can resume.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use omma_proto_internal::v1::install_snapshot_request::Message;
use omma_proto_internal::v1::{InstallSnapshotRequest, InstallSnapshotResponse, OfferSnapshotResponse, SnapshotHeader};
use omma_server::threads::blocking;
use tokio::runtime::Handle;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;
use tonic::Status;

use crate::group::error::GroupError;
use crate::group::host::RaftHost;
use crate::group::replica::Replica;
use crate::group::snapshot::{
    SNAPSHOT_RESUME_TIMEOUT, SNAPSHOT_STALL_TIMEOUT, SnapshotChecksum, SnapshotData, SnapshotSpool, SpoolError,
};
use crate::group::types::Snapshot;
use crate::group::wire::{self, MalformedMessage};

/// How long a replica assumes that its group's snapshot is as large as the last one that filled the disk.
const SIZE_MEMORY: Duration = Duration::from_secs(60 * 60);

/// The messages of one attempt at a transfer: a header, any number of chunks, and a trailer.
type SnapshotMessages = BoxStream<'static, Result<InstallSnapshotRequest, Status>>;
/// The exclusive right to receive a replica's snapshot, which bounds the disk space of spooled snapshots.
type TransferGuard = OwnedMutexGuard<Option<LastTransfer>>;

/// The last snapshot transfer to a replica.
pub(in crate::group) struct LastTransfer {
    id: u64,
    ended_at: Instant,
    outcome: Outcome,
}

enum Outcome {
    Interrupted(Box<SnapshotSpool>),
    /// The leader may not have received this response.
    Installed(InstallSnapshotResponse),
    /// The disk became full. The snapshot has at least this many bytes.
    TooLarge(u64),
}

impl LastTransfer {
    fn new(header: &SnapshotHeader, outcome: Outcome) -> Option<Self> {
        (header.transfer_id != 0).then(|| Self {
            id: header.transfer_id,
            ended_at: Instant::now(),
            outcome,
        })
    }

    fn has_expired(&self) -> bool {
        let lifetime = match self.outcome {
            Outcome::Interrupted(_) | Outcome::Installed(_) => SNAPSHOT_RESUME_TIMEOUT,
            Outcome::TooLarge(_) => SIZE_MEMORY,
        };
        self.ended_at.elapsed() >= lifetime
    }
}

impl From<SpoolError> for Status {
    fn from(error: SpoolError) -> Self {
        match error {
            SpoolError::DiskFull { cause, .. } => GroupError::from(cause).into(),
            SpoolError::Io(_) => Self::internal(error.to_string()),
        }
    }
}

impl RaftHost {
    /// Returns what this node has of the transfer that `header` describes. Fails while it is receiving any snapshot of
    /// the group, or if it has no room for a new one.
    pub(super) fn handle_snapshot_offer(&self, header: &SnapshotHeader) -> Result<OfferSnapshotResponse, Status> {
        let guard = self.find_replica(header.group_id, header.to)?.begin_transfer()?;
        let transfer = guard.as_ref().filter(|transfer| transfer.id == header.transfer_id);

        let mut response = OfferSnapshotResponse::default();
        match transfer.map(|transfer| &transfer.outcome) {
            Some(Outcome::Interrupted(spool)) => response.received_chunk_count = spool.chunk_count(),
            Some(Outcome::Installed(installed)) => response.installed = Some(*installed),
            Some(Outcome::TooLarge(_)) | None => self.check_room_for_snapshot(guard.as_ref())?,
        }
        Ok(response)
    }

    /// Fails if the disk lacks the reserve for new images, or is still too small for the last snapshot.
    fn check_room_for_snapshot(&self, last_transfer: Option<&LastTransfer>) -> Result<(), GroupError> {
        if let Some(transfer) = last_transfer.filter(|transfer| !transfer.has_expired())
            && let Outcome::TooLarge(bytes) = transfer.outcome
        {
            self.disk_space.check_room_for_optional_file(bytes)?;
        }
        Ok(self.disk_space.check_room_for_images()?)
    }

    /// Spools a snapshot to temporary files, verifies its checksum, and installs it.
    pub(in crate::group) async fn handle_snapshot(
        self: &Arc<Self>,
        mut messages: SnapshotMessages,
    ) -> Result<InstallSnapshotResponse, Status> {
        let Message::Header(header) = next_message(&mut messages).await? else {
            return Err(MalformedMessage("the snapshot does not start with a header".into()).into());
        };
        let group = header.group_id;

        // A broken connection cancels this call. The task continues, and records how far the transfer has come.
        let task = tokio::spawn(self.clone().receive_snapshot(header, messages));
        task.await.map_err(|_| GroupError::stopped(group))?
    }

    async fn receive_snapshot(
        self: Arc<Self>,
        header: SnapshotHeader,
        messages: SnapshotMessages,
    ) -> Result<InstallSnapshotResponse, Status> {
        let replica = self.find_replica(header.group_id, header.to)?;
        let (vote, meta) = wire::decode_snapshot_header(&header)?;
        let mut guard = replica.begin_transfer()?;

        let spool = {
            let header = header.clone();
            move || {
                let data = self.spool_snapshot(&header, messages, &mut guard);
                (data, guard)
            }
        };
        let (data, mut guard) = blocking(spool).await;
        let data = data.inspect_err(|_| replica.expire_interrupted_transfer())?;

        let snapshot = Snapshot { meta, snapshot: data };
        let result = replica.inner.raft.install_full_snapshot(vote, snapshot).await;
        let response = result.map_err(|_| GroupError::stopped(header.group_id))?;
        let response = wire::encode_snapshot_response(&response.vote);
        *guard = LastTransfer::new(&header, Outcome::Installed(response));
        Ok(response)
    }

    /// Writes the chunks that follow `header` to temporary files, and verifies them against the trailer. If the
    /// messages end early, the files are left in `last_transfer`. Blocks the calling thread.
    fn spool_snapshot(
        &self,
        header: &SnapshotHeader,
        mut messages: SnapshotMessages,
        last_transfer: &mut Option<LastTransfer>,
    ) -> Result<SnapshotData, Status> {
        let mut spool = self.open_spool(header, last_transfer.take())?;
        loop {
            match Handle::current().block_on(next_message(&mut messages)) {
                Ok(Message::Chunk(chunk)) => spool.append(&chunk).inspect_err(|error| {
                    if let SpoolError::DiskFull { snapshot_bytes, .. } = error {
                        *last_transfer = LastTransfer::new(header, Outcome::TooLarge(*snapshot_bytes));
                    }
                })?,
                Ok(Message::DerivedChunk(chunk)) => spool.append_derived(&chunk),
                Ok(Message::Trailer(trailer)) => return Ok(spool.finish(&trailer).map_err(SpoolError::Io)?),
                Ok(Message::Header(_)) => return Err(MalformedMessage("unexpected second header".into()).into()),
                Err(status) => {
                    *last_transfer = LastTransfer::new(header, Outcome::Interrupted(Box::new(spool)));
                    return Err(status);
                }
            }
        }
    }

    /// Returns the spool of `last_transfer` if `header` resumes it, or a new one if `header` starts a transfer.
    fn open_spool(
        &self,
        header: &SnapshotHeader,
        last_transfer: Option<LastTransfer>,
    ) -> Result<SnapshotSpool, Status> {
        if header.skipped_chunk_count == 0 {
            drop(last_transfer);
            // Receiving a snapshot requires the same reserve of free disk space as storing new images.
            self.disk_space.check_room_for_images().map_err(GroupError::from)?;
            let spool = SnapshotSpool::create(&self.data_dir, self.disk_space.clone(), SnapshotChecksum::new(header));
            return Ok(spool.map_err(SpoolError::Io)?);
        }

        let transfer = last_transfer.filter(|transfer| transfer.id == header.transfer_id);
        match transfer.map(|transfer| transfer.outcome) {
            Some(Outcome::Interrupted(spool)) if spool.chunk_count() == header.skipped_chunk_count => Ok(*spool),
            _ => Err(Status::failed_precondition(
                "this replica no longer has the start of the snapshot",
            )),
        }
    }
}

impl Replica {
    fn begin_transfer(&self) -> Result<TransferGuard, GroupError> {
        let guard = self.inner.last_snapshot.clone().try_lock_owned();
        guard.map_err(|_| self.unavailable_error("this replica is already receiving a snapshot"))
    }

    /// Deletes the files of an interrupted transfer, unless the leader resumes it in time.
    fn expire_interrupted_transfer(&self) {
        let last_snapshot = Arc::downgrade(&self.inner.last_snapshot);
        tokio::spawn(async move {
            tokio::time::sleep(SNAPSHOT_RESUME_TIMEOUT).await;
            let Some(last_snapshot) = last_snapshot.upgrade() else {
                return;
            };
            let expired = last_snapshot.lock().await.take_if(|transfer| transfer.has_expired());
            if expired.is_some() {
                blocking(move || drop(expired)).await;
            }
        });
    }
}

/// Waits for the next message of a snapshot transfer. Fails if the transfer stalls, or if the stream ends.
async fn next_message(messages: &mut SnapshotMessages) -> Result<Message, Status> {
    let next = tokio::time::timeout(SNAPSHOT_STALL_TIMEOUT, messages.next())
        .await
        .map_err(|_| Status::deadline_exceeded("the snapshot transfer has stalled"))?;
    let request = next.ok_or_else(|| MalformedMessage("the snapshot ends without a trailer".into()))??;

    let message = request
        .message
        .ok_or_else(|| MalformedMessage("empty snapshot message".into()))?;
    Ok(message)
}
