//! Tracks the open connections of a port, and chooses which one to evict when the limit is exceeded.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::log_limit::{LogLimit, LogPermit};

/// Rate limit for log lines about connections that the limit has closed.
static EVICTION_LOG: LogLimit = LogLimit::new();

/// The client network and the request activity of one connection.
#[derive(Debug)]
pub(super) struct ConnectionActivity {
    /// Identifies the client: its IPv4 address, or the /64 prefix of its IPv6 address.
    network: IpAddr,
    requests: Mutex<RequestActivity>,
    /// Notified when the connection must be closed.
    pub(super) eviction_signal: Notify,
}

/// Request activity, ordered by eviction priority: the connection with the fewest running requests is evicted first,
/// and among those the least recently used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct RequestActivity {
    running_count: usize,
    /// When a request last started or finished.
    last_active: Option<Instant>,
}

/// A guard that counts a request as running until it is dropped.
#[derive(Debug)]
pub struct RunningRequest(Arc<ConnectionActivity>);

impl ConnectionActivity {
    pub(super) fn begin_request(self: &Arc<Self>) -> RunningRequest {
        let mut requests = self.requests.lock();
        *requests = RequestActivity {
            running_count: requests.running_count + 1,
            last_active: Some(Instant::now()),
        };
        RunningRequest(self.clone())
    }
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        let mut requests = self.0.requests.lock();
        *requests = RequestActivity {
            running_count: requests.running_count - 1,
            last_active: Some(Instant::now()),
        };
    }
}

/// Returns the network that identifies a client: its IPv4 address, or the /64 prefix of its IPv6 address. Providers
/// assign a whole /64 to each customer.
pub fn client_network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() & !u128::from(u64::MAX)).into(),
        v4 @ IpAddr::V4(_) => v4,
    }
}

/// All open connections of a port.
#[derive(Debug)]
pub(super) struct ConnectionTable {
    max_connections: usize,
    connections: Mutex<Vec<Weak<ConnectionActivity>>>,
}

impl ConnectionTable {
    pub(super) fn new(max_connections: usize) -> Self {
        Self {
            max_connections,
            connections: Mutex::default(),
        }
    }

    /// Adds a connection from `address`. If there are too many, another one is evicted.
    pub(super) fn add(&self, address: IpAddr) -> Arc<ConnectionActivity> {
        let activity = Arc::new(ConnectionActivity {
            network: client_network(address),
            requests: Mutex::default(),
            eviction_signal: Notify::new(),
        });

        let mut open_connections = self.connections.lock();
        open_connections.retain(|connection| connection.strong_count() > 0);
        open_connections.push(Arc::downgrade(&activity));
        let count = open_connections.len();
        drop(open_connections);

        if count > self.max_connections {
            self.evict_one();
            if let Some(LogPermit { skipped }) = EVICTION_LOG.try_acquire() {
                let limit = self.max_connections;
                tracing::warn!(
                    limit,
                    skipped,
                    "closed a connection, because a port has reached --max-connections"
                );
            }
        }
        activity
    }

    /// Closes the least used connection of the network with the most connections, but never the newest one.
    pub(super) fn evict_one(&self) {
        let mut open_connections = self.connections.lock();
        let connections: Vec<_> = open_connections.iter().filter_map(Weak::upgrade).collect();
        let mut counts_by_network = HashMap::<_, usize>::new();
        for activity in &connections {
            *counts_by_network.entry(activity.network).or_default() += 1;
        }

        // The last entry is the newest connection, which is never evicted.
        let candidates = connections.iter().take(connections.len().saturating_sub(1));
        let max_count = candidates
            .clone()
            .map(|activity| counts_by_network[&activity.network])
            .max();
        let in_largest_network = candidates.filter(|activity| Some(counts_by_network[&activity.network]) == max_count);
        if let Some(victim) = in_largest_network.min_by_key(|activity| *activity.requests.lock()) {
            victim.eviction_signal.notify_one();
            open_connections.retain(|connection| !std::ptr::eq(connection.as_ptr(), Arc::as_ptr(victim)));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn add(table: &ConnectionTable, host: u8) -> Arc<ConnectionActivity> {
        table.add([10, 0, 0, host].into())
    }

    fn is_evicted(activity: &ConnectionActivity) -> bool {
        activity.eviction_signal.notified().now_or_never().is_some()
    }

    #[test]
    fn ipv6_addresses_with_the_same_64_bit_prefix_are_one_network() {
        let network = |text: &str| client_network(text.parse().unwrap());
        assert_eq!(network("2001:db8:1:2::1"), network("2001:db8:1:2:ffff::9"));
        assert_ne!(network("2001:db8:1:2::1"), network("2001:db8:1:3::1"));
        assert_eq!(network("::ffff:10.0.0.1"), network("10.0.0.1"));
        assert_ne!(network("10.0.0.1"), network("10.0.0.2"));
    }

    #[test]
    fn too_many_connections_of_a_client_evict_each_other() {
        let table = ConnectionTable::new(4);
        let bystander = add(&table, 1);
        let flood: Vec<_> = (0..20).map(|_| add(&table, 2)).collect();
        assert!(!is_evicted(&bystander));
        assert_eq!(flood.iter().filter(|activity| is_evicted(activity)).count(), 17);
        let other = add(&table, 3);
        assert!(
            !is_evicted(&bystander) && !is_evicted(&other),
            "clients of other addresses can connect"
        );
    }

    #[test]
    fn the_least_used_connection_is_evicted() {
        let table = ConnectionTable::new(3);
        let [busy, used, unused] = [(); 3].map(|()| add(&table, 1));
        let running = busy.begin_request();
        drop(used.begin_request());
        let first = add(&table, 1);
        let second = add(&table, 1);

        assert!(
            is_evicted(&unused) && is_evicted(&first),
            "connections without a request are evicted first"
        );
        assert!(!is_evicted(&used) && !is_evicted(&second));
        drop((used, second));
        assert!(
            table.connections.lock().iter().filter_map(Weak::upgrade).count() == 1,
            "closed connections leave the table"
        );
        drop(running);
    }
}
