//! Sends a snapshot to a follower, and resumes the transfer after a broken connection.
//!
//! The state machine's chunks can be read only once, so the sender keeps the most recent ones, which may not have
//! arrived yet. After a failure, it asks the follower how many chunks it has, and continues from there.

use std::collections::VecDeque;
use std::time::Duration;

use omma_proto_internal::v1 as proto;
use omma_proto_internal::v1::install_snapshot_request::Message;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::{PeerClient, await_response, rpc_error, timeout_error};
use crate::group::snapshot::{SNAPSHOT_RESUME_TIMEOUT, SNAPSHOT_STALL_TIMEOUT, SnapshotChecksum, SnapshotData};
use crate::group::types::{RpcError, Snapshot, Vote};
use crate::group::wire;
use crate::metrics::SNAPSHOT_SENT_BYTES;
use crate::state_machine::StateMachineError;

/// Timeout for the follower to install a snapshot, after it has been sent completely.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(15 * 60);
const OFFER_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two attempts to reach the follower of an interrupted transfer.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// A transfer is abandoned after this many consecutive attempts that have delivered nothing.
const MAX_FRUITLESS_ATTEMPTS: u32 = 3;
/// Number of chunks that are read ahead of the network.
const READ_AHEAD_CHUNKS: usize = 4;
/// Size of the sent chunks that are kept. HTTP/2's flow control lets only a few MiB be in flight.
const RESEND_BUFFER_BYTES: usize = 16 << 20;

impl PeerClient {
    /// Streams `snapshot` to the target, waits until it is installed, and returns the target's vote. `rpc_timeout`
    /// applies to each attempt.
    pub(super) async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: Snapshot,
        rpc_timeout: Duration,
    ) -> Result<Vote, RpcError> {
        let mut header = proto::SnapshotHeader {
            transfer_id: rand::random_range(1..=u64::MAX),
            ..wire::encode_snapshot_header(self.network.group, self.target, &vote, &snapshot.meta)
        };
        let mut data = snapshot.snapshot;
        let is_resumable = self.offer(&header).await.map_err(rpc_error)?.is_some();
        if !is_resumable {
            header.transfer_id = 0;
            data.derived_chunks = Box::new(std::iter::empty());
        }

        // While this guard exists, purging keeps the entries that the follower will need after the snapshot. A follower
        // that is down, or rejects the offer, holds back nothing.
        let _transfer_guard = self.network.snapshot_transfers.begin();
        let mut messages = OutgoingMessages::start(data, SnapshotChecksum::new(&header));
        let mut fruitless_attempts = 0;
        let response = loop {
            let error = match self.attempt(&header, &mut messages, rpc_timeout).await {
                Ok(response) => break response,
                Err(error) if !is_resumable || messages.has_failed => return Err(error),
                Err(error) => error,
            };

            let progress = self.wait_for_progress(&header, messages.has_ended()).await?;
            if let Some(response) = progress.installed {
                break response;
            }
            let received_count = progress.received_chunk_count;
            fruitless_attempts = if received_count > header.skipped_chunk_count {
                0
            } else {
                fruitless_attempts + 1
            };
            if received_count == 0 || fruitless_attempts >= MAX_FRUITLESS_ATTEMPTS || !messages.rewind(received_count) {
                return Err(error);
            }

            tracing::info!(group = header.group_id, to = self.target, %error, "resuming a snapshot transfer");
            header.skipped_chunk_count = received_count;
        };
        wire::decode_snapshot_response(&response).map_err(rpc_error)
    }

    /// Asks the target what it has of a transfer. Returns `None` if the target's version lacks this RPC.
    async fn offer(&self, header: &proto::SnapshotHeader) -> Result<Option<proto::OfferSnapshotResponse>, Status> {
        let mut client = self
            .peer()
            .map_err(|error| Status::unavailable(error.to_string()))?
            .bulk;
        match timeout(OFFER_TIMEOUT, client.offer_snapshot(header.clone())).await {
            Ok(Ok(response)) => Ok(Some(response.into_inner())),
            // A node that checks certificates denies all RPCs that it does not know.
            Ok(Err(status)) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => Ok(None),
            Ok(Err(status)) => Err(status),
            Err(_) => Err(Status::deadline_exceeded("no response to the offer of a snapshot")),
        }
    }

    /// Repeats the offer of an interrupted transfer until the target accepts it, which it does not while installing.
    /// Gives up at once if the target's disk is full.
    async fn wait_for_progress(
        &self,
        header: &proto::SnapshotHeader,
        may_be_installing: bool,
    ) -> Result<proto::OfferSnapshotResponse, RpcError> {
        let max_wait = if may_be_installing {
            INSTALL_TIMEOUT
        } else {
            SNAPSHOT_RESUME_TIMEOUT
        };
        let deadline = Instant::now() + max_wait;
        loop {
            tokio::time::sleep(RETRY_INTERVAL).await;
            match self.offer(header).await {
                Ok(progress) => return Ok(progress.unwrap_or_default()),
                Err(status) if status.code() == Code::ResourceExhausted || Instant::now() >= deadline => {
                    return Err(rpc_error(status));
                }
                Err(_) => {}
            }
        }
    }

    /// Sends `header` and the remaining `messages` in one RPC, and waits for the installation.
    async fn attempt(
        &self,
        header: &proto::SnapshotHeader,
        messages: &mut OutgoingMessages,
        rpc_timeout: Duration,
    ) -> Result<proto::InstallSnapshotResponse, RpcError> {
        let mut client = self.peer()?.bulk;
        let (sender, receiver) = mpsc::channel(1);
        let rpc = await_response(rpc_timeout, client.install_snapshot(ReceiverStream::new(receiver)));
        tokio::pin!(rpc);

        tokio::select! {
            biased;
            response = &mut rpc => return response,
            result = self.send_messages(header, messages, sender) => result?,
        }
        let response = timeout(INSTALL_TIMEOUT, rpc).await;
        response.map_err(|_| timeout_error(INSTALL_TIMEOUT))?
    }

    /// Passes `header` and `messages` to an RPC, as fast as the throttle and the network allow. Also succeeds if the
    /// RPC ends early, because its response then tells why.
    async fn send_messages(
        &self,
        header: &proto::SnapshotHeader,
        messages: &mut OutgoingMessages,
        rpc: mpsc::Sender<proto::InstallSnapshotRequest>,
    ) -> Result<(), RpcError> {
        let mut next = Some(Message::Header(header.clone()));
        while let Some(message) = next {
            let bytes = chunk_bytes(&message);
            self.network.snapshot_throttle.acquire(bytes).await;
            let request = proto::InstallSnapshotRequest { message: Some(message) };
            match timeout(SNAPSHOT_STALL_TIMEOUT, rpc.send(request)).await {
                Ok(Ok(())) => SNAPSHOT_SENT_BYTES.add(bytes as u64),
                Ok(Err(_)) => break,
                Err(_) => return Err(timeout_error(SNAPSHOT_STALL_TIMEOUT)),
            }
            next = messages.next().await.map_err(rpc_error)?;
        }
        Ok(())
    }
}

fn chunk_bytes(message: &Message) -> usize {
    match message {
        Message::Chunk(chunk) | Message::DerivedChunk(chunk) => chunk.len(),
        Message::Header(_) | Message::Trailer(_) => 0,
    }
}

/// The chunks and the trailer of a snapshot, as a sequence that can be rewound by [`RESEND_BUFFER_BYTES`]. Messages are
/// numbered from 0.
struct OutgoingMessages {
    unread: mpsc::Receiver<Result<Message, StateMachineError>>,
    /// The most recently read messages, oldest first.
    recent: VecDeque<Message>,
    recent_bytes: usize,
    /// The number of the first message in `recent`.
    first_recent: u64,
    /// The index in `recent` of the next message to return. At the end, the next message comes from `unread`.
    cursor: usize,
    /// Whether the state machine has returned an error.
    has_failed: bool,
}

impl OutgoingMessages {
    /// Starts to read `data` on another thread, which ends when the result is dropped.
    fn start(data: SnapshotData, checksum: SnapshotChecksum) -> Self {
        let (sender, unread) = mpsc::channel(READ_AHEAD_CHUNKS);
        tokio::task::spawn_blocking(move || read_messages(data, checksum, &sender));
        Self {
            unread,
            recent: VecDeque::new(),
            recent_bytes: 0,
            first_recent: 0,
            cursor: 0,
            has_failed: false,
        }
    }

    /// Returns the next message, or `None` after the trailer. Canceling the call loses no message.
    async fn next(&mut self) -> Result<Option<Message>, StateMachineError> {
        if self.cursor == self.recent.len() {
            let Some(message) = self.unread.recv().await else {
                return Ok(None);
            };
            self.has_failed = message.is_err();
            self.push(message?);
        }
        self.cursor += 1;
        Ok(Some(self.recent[self.cursor - 1].clone()))
    }

    /// Appends `message` to the recent ones, and makes it the next to return.
    fn push(&mut self, message: Message) {
        while self.recent_bytes > RESEND_BUFFER_BYTES
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_bytes -= chunk_bytes(&oldest);
            self.first_recent += 1;
        }
        self.cursor = self.recent.len();
        self.recent_bytes += chunk_bytes(&message);
        self.recent.push_back(message);
    }

    /// Makes the message with this number the next to return. Returns `false` if it is no longer available.
    fn rewind(&mut self, number: u64) -> bool {
        let cursor = number.checked_sub(self.first_recent);
        let Some(cursor) = cursor.filter(|cursor| *cursor <= self.recent.len() as u64) else {
            return false;
        };
        self.cursor = cursor as usize;
        true
    }

    /// Whether the trailer has been returned at any time.
    fn has_ended(&self) -> bool {
        matches!(self.recent.back(), Some(Message::Trailer(_)))
    }
}

/// Sends the chunks of `data` and then their trailer to `sender`, unless it is closed. Blocks the calling thread.
fn read_messages(
    data: SnapshotData,
    mut checksum: SnapshotChecksum,
    sender: &mpsc::Sender<Result<Message, StateMachineError>>,
) {
    // The derived data comes first, because it keeps memory in use until it has been read.
    let derived_chunks = data.derived_chunks.map(|chunk| Ok(Message::DerivedChunk(chunk)));
    let chunks = data.chunks.map(|chunk| chunk.map(Message::Chunk));

    for message in derived_chunks.chain(chunks) {
        if let Ok(Message::Chunk(chunk) | Message::DerivedChunk(chunk)) = &message {
            checksum.update(chunk);
        }
        let has_failed = message.is_err();
        if sender.blocking_send(message).is_err() || has_failed {
            return;
        }
    }
    drop(sender.blocking_send(Ok(Message::Trailer(checksum.trailer()))));
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[tokio::test]
    async fn only_recent_messages_are_kept_for_resending() {
        let chunk = |number: u8| Bytes::from(vec![number; RESEND_BUFFER_BYTES / 4]);
        let data = SnapshotData {
            derived_chunks: Box::new((0..1).map(chunk)),
            chunks: Box::new((1..10).map(chunk).map(Ok)),
        };
        let mut messages = OutgoingMessages::start(data, SnapshotChecksum::new(&proto::SnapshotHeader::default()));
        assert!(messages.next().await.unwrap() == Some(Message::DerivedChunk(chunk(0))));
        for number in 1..8 {
            assert!(messages.next().await.unwrap() == Some(Message::Chunk(chunk(number))));
        }

        assert!(!messages.rewind(2) && !messages.rewind(9));
        assert!(messages.rewind(8) && messages.rewind(3));
        for number in 3..10 {
            assert!(messages.next().await.unwrap() == Some(Message::Chunk(chunk(number))));
        }
        assert!(!messages.has_ended());
        assert!(matches!(messages.next().await, Ok(Some(Message::Trailer(_)))));
        assert!(messages.has_ended() && messages.next().await.unwrap().is_none());
    }
}
