//! Injects network faults between the processes of a cluster.
//!
//! Every shard node advertises the address of a proxy in this process, so all its callers go through the proxy. The
//! proxy identifies each caller by the process that owns the other end of the connection. So each pair of processes has
//! its own link in either direction, and the servers under test need no changes. Linux only.

mod callers;
mod pump;
#[cfg(target_os = "linux")]
mod sockets;

use std::collections::HashMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// A process at one end of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Party {
    /// A shard node.
    Shard(usize),
    /// A coordinator.
    Coordinator(usize),
    /// An encoder node.
    Encoder(usize),
    /// The test itself.
    Test,
}

impl fmt::Display for Party {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shard(i) => write!(f, "shard-{i}"),
            Self::Coordinator(i) => write!(f, "coordinator-{i}"),
            Self::Encoder(i) => write!(f, "encoder-{i}"),
            Self::Test => f.write_str("test"),
        }
    }
}

impl Party {
    /// Parses a process name such as "shard-0".
    fn from_name(name: &str) -> Option<Self> {
        let (kind, number) = name.rsplit_once('-')?;
        let number = number.parse().ok()?;
        match kind {
            "shard" => Some(Self::Shard(number)),
            "coordinator" => Some(Self::Coordinator(number)),
            "encoder" => Some(Self::Encoder(number)),
            _ => None,
        }
    }
}

/// State of a link from one party to another. It applies to connections that either of them opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Link {
    /// Bytes pass.
    #[default]
    Open,
    /// Bytes pass after this delay.
    Slow(Duration),
    /// Bytes wait until the link is open again, like bytes that TCP retransmits. Neither end is notified.
    Cut,
}

/// Proxies and links of one cluster. Dropping it closes all connections.
#[derive(Debug)]
pub struct Network {
    shared: Arc<SharedState>,
    proxies: JoinSet<()>,
}

#[derive(Debug)]
struct SharedState {
    run_folder: PathBuf,
    links: Mutex<HashMap<(Party, Party), watch::Sender<Link>>>,
}

impl SharedState {
    fn with_link<T>(&self, from: Party, to: Party, work: impl FnOnce(&watch::Sender<Link>) -> T) -> T {
        let mut links = self.links.lock().unwrap_or_else(PoisonError::into_inner);
        work(
            links
                .entry((from, to))
                .or_insert_with(|| watch::Sender::new(Link::Open)),
        )
    }

    fn watch(&self, from: Party, to: Party) -> watch::Receiver<Link> {
        self.with_link(from, to, watch::Sender::subscribe)
    }
}

impl Network {
    /// Creates a network without proxies. `run_folder` contains the PID files of the cluster's processes.
    pub fn new(run_folder: &Path) -> Self {
        let shared = SharedState {
            run_folder: run_folder.to_owned(),
            links: Mutex::default(),
        };
        Self {
            shared: Arc::new(shared),
            proxies: JoinSet::new(),
        }
    }

    /// Opens a proxy at `address` for `callee`, which listens at `upstream`.
    pub fn proxy(&mut self, callee: Party, address: &str, upstream: &str) -> Result<()> {
        ensure!(cfg!(target_os = "linux"), "tests with network faults need Linux");
        let listener = std::net::TcpListener::bind(address).with_context(|| format!("cannot listen on {address}"))?;
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        let upstream: SocketAddr = upstream.parse()?;
        self.proxies
            .spawn(serve(self.shared.clone(), callee, listener, upstream));
        Ok(())
    }

    /// Sets the state of the link from `from` to `to`. The other direction does not change.
    pub fn set(&self, from: Party, to: Party, link: Link) {
        self.shared.with_link(from, to, |sender| sender.send_replace(link));
    }

    /// Opens all links.
    pub fn heal(&self) {
        let links = self.shared.links.lock().unwrap_or_else(PoisonError::into_inner);
        for sender in links.values() {
            sender.send_replace(Link::Open);
        }
    }
}

async fn serve(shared: Arc<SharedState>, callee: Party, listener: TcpListener, upstream: SocketAddr) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                // Fails for example for lack of file descriptors. The next connection may succeed.
                let Ok((stream, _)) = accepted else { continue };
                connections.spawn(connection(shared.clone(), callee, stream, upstream));
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

/// Serves one connection. Closes it if the caller does not belong to the cluster or has gone.
async fn connection(shared: Arc<SharedState>, callee: Party, stream: TcpStream, upstream: SocketAddr) {
    let Ok(peer) = stream.peer_addr() else { return };
    let Ok(local) = stream.local_addr() else { return };
    let folder = shared.run_folder.clone();
    let lookup = tokio::task::spawn_blocking(move || callers::caller(&folder, peer.port(), local.port())).await;
    let Ok(Some(caller)) = lookup else { return };
    let forward_link = shared.watch(caller, callee);
    let return_link = shared.watch(callee, caller);

    // A handshake needs both directions.
    for direction in [&forward_link, &return_link] {
        if direction.clone().wait_for(|link| *link != Link::Cut).await.is_err() {
            return;
        }
    }

    let Ok(upstream_stream) = TcpStream::connect(upstream).await else {
        return;
    };
    let _ = stream.set_nodelay(true);
    let _ = upstream_stream.set_nodelay(true);
    let (from_caller, to_caller) = stream.into_split();
    let (from_callee, to_callee) = upstream_stream.into_split();
    tokio::join!(
        pump::pump(from_caller, to_callee, forward_link),
        pump::pump(from_callee, to_caller, return_link)
    );
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::timeout;

    const SHORT_WAIT: Duration = Duration::from_millis(100);
    const LONG_WAIT: Duration = Duration::from_secs(10);

    #[test]
    fn parties_have_the_names_of_their_processes() {
        for party in [Party::Shard(2), Party::Coordinator(0)] {
            assert_eq!(Party::from_name(&party.to_string()), Some(party));
        }
        assert_eq!(Party::from_name("shard-x"), None);
        assert_eq!(Party::from_name("other-1"), None);
    }

    /// Starts an echo server behind a proxy, and connects to it.
    async fn echo() -> (Network, TcpStream) {
        let echo = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let upstream = echo.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = echo.accept().await {
                tokio::spawn(async move {
                    let (mut reader, mut writer) = stream.split();
                    tokio::io::copy(&mut reader, &mut writer).await
                });
            }
        });

        let folder = std::env::temp_dir();
        let mut network = Network::new(&folder);
        let address = format!("127.0.0.1:{}", crate::ports::free_port().unwrap());
        network.proxy(Party::Shard(0), &address, &upstream).unwrap();
        let stream = TcpStream::connect(&address).await.unwrap();
        (network, stream)
    }

    async fn read(stream: &mut TcpStream, limit: Duration) -> Option<u8> {
        timeout(limit, stream.read_u8()).await.ok().map(Result::unwrap)
    }

    #[tokio::test]
    async fn directions_are_cut_independently_without_data_loss() {
        let (network, mut stream) = echo().await;
        stream.write_u8(1).await.unwrap();
        assert_eq!(read(&mut stream, LONG_WAIT).await, Some(1));
        for (from, to) in [(Party::Test, Party::Shard(0)), (Party::Shard(0), Party::Test)] {
            network.set(from, to, Link::Cut);
            stream.write_u8(2).await.unwrap();
            assert_eq!(read(&mut stream, SHORT_WAIT).await, None, "from {from} to {to}");
            network.heal();
            assert_eq!(read(&mut stream, LONG_WAIT).await, Some(2));
        }
        network.set(Party::Coordinator(0), Party::Shard(0), Link::Cut);
        stream.write_u8(3).await.unwrap();
        assert_eq!(read(&mut stream, LONG_WAIT).await, Some(3), "another party's link");
    }

    #[tokio::test]
    async fn slow_link_delays_traffic() {
        let (network, mut stream) = echo().await;
        network.set(Party::Test, Party::Shard(0), Link::Slow(SHORT_WAIT));
        let started_at = tokio::time::Instant::now();
        stream.write_u8(1).await.unwrap();
        assert_eq!(read(&mut stream, LONG_WAIT).await, Some(1));
        assert!(started_at.elapsed() >= SHORT_WAIT);
    }
}
