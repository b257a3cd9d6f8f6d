//! The addresses of the other nodes, and the gRPC connections to them. All Raft groups of a node share both.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use omma_cluster::generation::Generation;
use omma_common::ids::NodeId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::tls::InvalidAddress;
use omma_proto_internal::v1::raft_service_client::RaftServiceClient;
use omma_server::rpc::PeerDialer;
use parking_lot::{Mutex, RwLock};
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

/// A connection is closed if an HTTP/2 keepalive ping gets no response for this long.
const PING_TIMEOUT: Duration = Duration::from_secs(3);

type RaftClient = RaftServiceClient<InterceptedService<Channel, Generation>>;

/// The current address (`host:port`) of each node. Clones refer to the same map.
#[derive(Debug, Clone, Default)]
pub struct AddressBook(Arc<RwLock<HashMap<NodeId, String>>>);

impl AddressBook {
    /// Returns the address of `node`, if it is known.
    pub fn get(&self, node: NodeId) -> Option<String> {
        self.0.read().get(&node).cloned()
    }

    /// Sets the address of `node`.
    pub fn set(&self, node: NodeId, address: impl Into<String>) {
        self.0.write().insert(node, address.into());
    }

    /// Forgets the address of `node`. The connections to it are dropped when the next ones are opened.
    pub fn remove(&self, node: NodeId) {
        self.0.write().remove(&node);
    }
}

/// The two connections to one node.
#[derive(Clone)]
pub(super) struct Peer {
    address: String,
    /// Carries log entries and snapshots.
    pub(super) bulk: RaftClient,
    /// Carries heartbeats, votes and leadership transfers, which must not queue behind bulk data.
    pub(super) control: RaftClient,
}

/// A pool of connections to the other nodes, which are opened on first use.
#[derive(Default)]
pub(super) struct Peers {
    addresses: AddressBook,
    dialer: PeerDialer,
    connections: Mutex<HashMap<NodeId, Peer>>,
}

impl Peers {
    pub(super) fn new(addresses: AddressBook, dialer: PeerDialer) -> Self {
        Self {
            addresses,
            dialer,
            connections: Mutex::default(),
        }
    }

    /// Returns the cluster generation that this node belongs to.
    pub(super) fn generation(&self) -> u64 {
        self.dialer.generation().get()
    }

    /// Returns the address of `node` from the address book. Falls back to `membership_address`, the address that is
    /// recorded in the group's membership.
    pub(super) fn resolve_address(&self, node: NodeId, membership_address: &str) -> String {
        self.addresses
            .get(node)
            .unwrap_or_else(|| membership_address.to_owned())
    }

    /// Returns the connections to `node`, and replaces them if its address has changed.
    ///
    /// # Errors
    /// Fails if the address is malformed. Connecting happens lazily, so an unreachable node is not an error here.
    pub(super) fn get(&self, node: NodeId, membership_address: &str) -> Result<Peer, InvalidAddress> {
        let address = self.resolve_address(node, membership_address);
        let mut connections = self.connections.lock();
        if let Some(peer) = connections.get(&node)
            && peer.address == address
        {
            return Ok(peer.clone());
        }

        let peer = Peer {
            bulk: connect(&self.dialer, &address)?,
            control: connect(&self.dialer, &address)?,
            address,
        };
        connections.retain(|id, _| self.addresses.get(*id).is_some());
        connections.insert(node, peer.clone());
        Ok(peer)
    }
}

fn connect(dialer: &PeerDialer, address: &str) -> Result<RaftClient, InvalidAddress> {
    let channel = dialer.node_channel(address, PING_TIMEOUT)?;
    Ok(
        RaftServiceClient::with_interceptor(channel, dialer.generation().clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn address_change_replaces_the_connections() {
        let addresses = AddressBook::default();
        let peers = Peers::new(addresses.clone(), PeerDialer::default());
        assert_eq!(peers.get(1, "localhost:1").unwrap().address, "localhost:1");

        addresses.set(1, "localhost:2");
        assert_eq!(peers.get(1, "localhost:1").unwrap().address, "localhost:2");

        assert!(peers.get(2, "not an address").is_err());
    }
}
