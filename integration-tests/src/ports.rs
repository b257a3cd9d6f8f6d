//! Allocates ports below the ephemeral range. A killed node's port must stay free until the node restarts, but the
//! kernel could assign an ephemeral port to an outgoing connection.

use std::collections::HashSet;
use std::net::Ipv4Addr;
use std::sync::Mutex;

use anyhow::{Context, Result};
use rand::RngExt;
use tokio::net::TcpSocket;

const FIRST_PORT: u16 = 12_000;
const LAST_PORT: u16 = 31_999;
const MAX_ATTEMPTS: usize = 1_000;

/// Ports that this process has already returned.
static ALLOCATED_PORTS: Mutex<Option<HashSet<u16>>> = Mutex::new(None);

/// Returns a free loopback port that this function has not returned before.
pub fn free_port() -> Result<u16> {
    let mut guard = ALLOCATED_PORTS
        .lock()
        .unwrap_or_else(std::sync::PoisonError::into_inner);
    let allocated = guard.get_or_insert_with(HashSet::new);
    let mut rng = rand::rng();
    let port = (0..MAX_ATTEMPTS)
        .map(|_| rng.random_range(FIRST_PORT..=LAST_PORT))
        .find(|&port| !allocated.contains(&port) && is_free(port))
        .context("found no free port on loopback")?;
    allocated.insert(port);
    Ok(port)
}

fn is_free(port: u16) -> bool {
    bind_probe(port).is_ok()
}

/// Binds `port` without listening on it. If another test spawns a process at this moment, the child holds a copy of the
/// socket until it calls `exec`. A listening socket would block the port during that time, but this one does not.
fn bind_probe(port: u16) -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, port).into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_probe_that_is_still_open_does_not_block_its_port() {
        let port = free_port().unwrap();
        let _inherited_probe = bind_probe(port).unwrap();
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
    }

    #[test]
    fn never_hands_out_a_port_twice() {
        let ports: HashSet<u16> = (0..50).map(|_| free_port().unwrap()).collect();
        assert_eq!(ports.len(), 50);
    }

    #[test]
    fn a_port_that_somebody_listens_on_is_not_free() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        assert!(!is_free(listener.local_addr().unwrap().port()));
    }
}
