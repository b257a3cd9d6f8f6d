//! Addresses of the other nodes, and the connections to them, which all groups share.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use omma_common::ids::NodeId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::tls::{Dialer, InvalidAddress};
use omma_proto::internal::v1::raft_service_client::RaftServiceClient;
use parking_lot::{Mutex, RwLock};
use tonic::transport::Channel;

/// A connection is closed if a ping is not answered for this long.
const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// Host and port of each node. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct AddressBook(Arc<RwLock<HashMap<NodeId, String>>>);

impl AddressBook {
    /// The address of `node`, if it is known.
    pub fn get(&self, node: NodeId) -> Option<String> {
        self.0.read().get(&node).cloned()
    }

    /// Sets the address of `node`.
    pub fn set(&self, node: NodeId, address: impl Into<String>) {
        self.0.write().insert(node, address.into());
    }
}

/// Connections to one node.
#[derive(Clone)]
pub(super) struct Peer {
    address: String,
    /// For log entries and snapshots.
    pub(super) bulk: RaftServiceClient<Channel>,
    /// For heartbeats, votes and leadership transfers, which must not wait behind bulk data.
    pub(super) quick: RaftServiceClient<Channel>,
}

/// Connections to all nodes, opened when first needed.
#[derive(Default)]
pub(super) struct Peers {
    addresses: AddressBook,
    dialer: Dialer,
    known: Mutex<HashMap<NodeId, Peer>>,
}

impl Peers {
    pub(super) fn new(addresses: AddressBook, dialer: Dialer) -> Self {
        Self {
            addresses,
            dialer,
            known: Mutex::default(),
        }
    }

    /// The address of `node` in the address book, or else in the membership.
    pub(super) fn address(&self, node: NodeId, in_membership: &str) -> String {
        self.addresses.get(node).unwrap_or_else(|| in_membership.to_owned())
    }

    /// Connections to `node`. They are replaced when its address changes.
    pub(super) fn get(&self, node: NodeId, in_membership: &str) -> Result<Peer, InvalidAddress> {
        let address = self.address(node, in_membership);
        let mut known = self.known.lock();
        if let Some(peer) = known.get(&node).filter(|peer| peer.address == address) {
            return Ok(peer.clone());
        }
        let connect = || connect(&self.dialer, &address);
        let peer = Peer {
            bulk: connect()?,
            quick: connect()?,
            address: address.clone(),
        };
        known.insert(node, peer.clone());
        Ok(peer)
    }
}

fn connect(dialer: &Dialer, address: &str) -> Result<RaftServiceClient<Channel>, InvalidAddress> {
    Ok(RaftServiceClient::new(dialer.node_channel(address, PING_TIMEOUT)?)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_new_address_makes_new_connections() {
        let book = AddressBook::default();
        let peers = Peers::new(book.clone(), Dialer::default());
        assert_eq!(peers.get(1, "localhost:1").unwrap().address, "localhost:1");
        book.set(1, "localhost:2");
        assert_eq!(peers.get(1, "localhost:1").unwrap().address, "localhost:2");
        assert!(peers.get(2, "not an address").is_err());
    }
}
