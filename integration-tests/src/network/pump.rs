//! Copies the bytes of one direction of a connection.

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use super::Link;

const CHUNK_BYTES: usize = 64 << 10;
/// The maximum number of buffered chunks. Beyond it, the sender sees backpressure, as in a real network.
const MAX_BUFFERED_CHUNKS: usize = 64;

/// Copies bytes until one end closes. Bytes that were already read are still delivered.
pub(super) async fn pump(from: OwnedReadHalf, mut to: OwnedWriteHalf, mut link: watch::Receiver<Link>) {
    let (sender, mut queue) = mpsc::channel(MAX_BUFFERED_CHUNKS);
    let writing = async {
        while let Some((received_at, chunk)) = queue.recv().await {
            wait_for_delivery(&mut link, received_at).await;
            let chunk: Bytes = chunk;
            if to.write_all(&chunk).await.is_err() {
                return;
            }
        }
        // The end of the stream is delayed, too.
        wait_for_delivery(&mut link, Instant::now()).await;
        let _ = to.shutdown().await;
    };

    tokio::pin!(writing);
    tokio::select! {
        () = &mut writing => return,
        () = read(from, sender) => {}
    }
    writing.await;
}

async fn read(mut from: OwnedReadHalf, sender: mpsc::Sender<(Instant, Bytes)>) {
    loop {
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        match from.read_buf(&mut chunk).await {
            Ok(0) | Err(_) => return,
            Ok(_) => {}
        }
        if sender.send((Instant::now(), chunk.freeze())).await.is_err() {
            return;
        }
    }
}

/// Waits until the link may deliver bytes that were received at `received_at`.
async fn wait_for_delivery(link: &mut watch::Receiver<Link>, received_at: Instant) {
    loop {
        let state = *link.borrow_and_update();
        tokio::select! {
            () = sleep_until(received_at + delay(state)), if state != Link::Cut => return,
            changed = link.changed() => if changed.is_err() {
                return;
            }
        }
    }
}

fn delay(link: Link) -> std::time::Duration {
    match link {
        Link::Slow(delay) => delay,
        Link::Open | Link::Cut => std::time::Duration::ZERO,
    }
}
