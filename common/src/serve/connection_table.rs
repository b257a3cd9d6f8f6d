//! The open connections of a port. Decides which one to close if there are too many.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// What a connection is used for.
#[derive(Debug)]
pub(super) struct Usage {
    network: IpAddr,
    requests: Mutex<Requests>,
    /// Notified when the connection must be closed.
    pub(super) evicted: Notify,
}

/// Ordered by importance: connections with running requests are the most important.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Requests {
    running: usize,
    /// When a request began or ended last.
    last: Option<Instant>,
}

/// A running request, until this is dropped.
#[derive(Debug)]
pub struct RunningRequest(Arc<Usage>);

impl Usage {
    pub(super) fn begin_request(self: &Arc<Self>) -> RunningRequest {
        let mut requests = self.requests.lock();
        *requests = Requests {
            running: requests.running + 1,
            last: Some(Instant::now()),
        };
        RunningRequest(self.clone())
    }
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        let mut requests = self.0.requests.lock();
        *requests = Requests {
            running: requests.running - 1,
            last: Some(Instant::now()),
        };
    }
}

/// The network of a client: an IPv4 address, or the first 64 bits of an IPv6 address, because providers give each
/// customer all addresses with these bits.
pub fn client_network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() & !u128::from(u64::MAX)).into(),
        v4 @ IpAddr::V4(_) => v4,
    }
}

/// All open connections of a port.
#[derive(Debug)]
pub(super) struct ConnectionTable {
    limit: usize,
    open: Mutex<Vec<Weak<Usage>>>,
}

impl ConnectionTable {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            open: Mutex::default(),
        }
    }

    /// Adds a connection from `address`. If there are too many, another one is closed.
    pub(super) fn add(&self, address: IpAddr) -> Arc<Usage> {
        let (network, requests, evicted) = (client_network(address), Mutex::default(), Notify::new());
        let usage = Arc::new(Usage {
            network,
            requests,
            evicted,
        });
        let mut open = self.open.lock();
        open.retain(|connection| connection.strong_count() > 0);
        open.push(Arc::downgrade(&usage));
        let count = open.len();
        drop(open);
        if count > self.limit {
            self.evict_one();
        }
        usage
    }

    /// Closes the least used connection of the network with the most connections, but never the newest one.
    pub(super) fn evict_one(&self) {
        let mut open = self.open.lock();
        let all: Vec<_> = open.iter().filter_map(Weak::upgrade).collect();
        let mut counts = HashMap::<_, usize>::new();
        all.iter()
            .for_each(|usage| *counts.entry(usage.network).or_default() += 1);
        let others = all.iter().take(all.len().saturating_sub(1));
        let most = others.clone().map(|usage| counts[&usage.network]).max();
        let greedy = others.filter(|usage| Some(counts[&usage.network]) == most);
        if let Some(victim) = greedy.min_by_key(|usage| *usage.requests.lock()) {
            victim.evicted.notify_one();
            open.retain(|connection| !std::ptr::eq(connection.as_ptr(), Arc::as_ptr(victim)));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn add(table: &ConnectionTable, host: u8) -> Arc<Usage> {
        table.add([10, 0, 0, host].into())
    }

    fn is_evicted(usage: &Usage) -> bool {
        usage.evicted.notified().now_or_never().is_some()
    }

    #[test]
    fn addresses_of_one_customer_are_one_network() {
        let of = |text: &str| client_network(text.parse().unwrap());
        assert_eq!(of("2001:db8:1:2::1"), of("2001:db8:1:2:ffff::9"));
        assert_ne!(of("2001:db8:1:2::1"), of("2001:db8:1:3::1"));
        assert_eq!(of("::ffff:10.0.0.1"), of("10.0.0.1"));
        assert_ne!(of("10.0.0.1"), of("10.0.0.2"));
    }

    #[test]
    fn too_many_connections_of_a_client_evict_each_other() {
        let table = ConnectionTable::new(4);
        let polite = add(&table, 1);
        let flood: Vec<_> = (0..20).map(|_| add(&table, 2)).collect();
        assert!(!is_evicted(&polite));
        assert_eq!(flood.iter().filter(|usage| is_evicted(usage)).count(), 17);
        let other = add(&table, 3);
        assert!(
            !is_evicted(&polite) && !is_evicted(&other),
            "clients of other addresses can connect"
        );
    }

    #[test]
    fn the_least_used_connection_is_evicted() {
        let table = ConnectionTable::new(3);
        let [busy, used, unused] = [(); 3].map(|()| add(&table, 1));
        let running = busy.begin_request();
        drop(used.begin_request());
        let (first, second) = (add(&table, 1), add(&table, 1));
        assert!(
            is_evicted(&unused) && is_evicted(&first),
            "those without a request first"
        );
        assert!(!is_evicted(&used) && !is_evicted(&second));
        drop((used, second));
        assert!(
            table.open.lock().iter().filter_map(Weak::upgrade).count() == 1,
            "closed ones are forgotten"
        );
        drop(running);
    }
}
