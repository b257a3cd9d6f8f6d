//! Finds the socket of a connection with a single query to the kernel (`sock_diag(7)`). Reading `/proc/net/tcp` would
//! take milliseconds, even with few connections.

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, netlink, recv, send, socket};

const HEADER_BYTES: usize = 16;
/// Bytes of `inet_diag_req_v2`.
const REQUEST_BYTES: usize = 56;
/// Position of the inode in a response: at the end of `inet_diag_msg`, which follows the header.
const INODE_RANGE: std::ops::Range<usize> = HEADER_BYTES + 68..HEADER_BYTES + 72;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const AF_INET: u8 = 2;
const IPPROTO_TCP: u8 = 6;

/// Returns the inode of the TCP socket from port `local` to port `remote` on 127.0.0.1, if it exists.
pub(super) fn inode(local: u16, remote: u16) -> Option<u64> {
    let netlink = socket(AddressFamily::NETLINK, SocketType::DGRAM, Some(netlink::SOCK_DIAG)).ok()?;
    send(&netlink, &encode_request(local, remote), SendFlags::empty()).ok()?;
    let mut response = [0; 1 << 12];
    // The kernel responds synchronously, so there is no need to block.
    let (_, length) = recv(&netlink, &mut response, RecvFlags::DONTWAIT).ok()?;
    let response = response.get(..length)?;
    let kind = u16::from_ne_bytes(response.get(4..6)?.try_into().ok()?);
    let inode = u32::from_ne_bytes(response.get(INODE_RANGE)?.try_into().ok()?);
    (kind == SOCK_DIAG_BY_FAMILY && inode != 0).then_some(inode.into())
}

/// Encodes `nlmsghdr` and `inet_diag_req_v2`. Ports and addresses use network byte order, and all else native byte
/// order.
fn encode_request(local: u16, remote: u16) -> Vec<u8> {
    let loopback = [127, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let mut bytes = Vec::with_capacity(HEADER_BYTES + REQUEST_BYTES);
    bytes.extend(((HEADER_BYTES + REQUEST_BYTES) as u32).to_ne_bytes());
    bytes.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    bytes.extend(NLM_F_REQUEST.to_ne_bytes());

    // Sequence number and sender: not needed for a single query.
    bytes.extend([0; 8]);
    bytes.extend([AF_INET, IPPROTO_TCP, 0, 0]);
    // Sockets in any state.
    bytes.extend(u32::MAX.to_ne_bytes());
    bytes.extend(local.to_be_bytes());
    bytes.extend(remote.to_be_bytes());
    bytes.extend(loopback);
    bytes.extend(loopback);

    // Any interface, no cookie.
    bytes.extend(0u32.to_ne_bytes());
    bytes.extend([u8::MAX; 8]);
    bytes
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsRawFd;

    use super::*;

    #[test]
    fn both_ends_of_a_connection_are_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (server, _) = listener.accept().unwrap();
        let client_port = client.local_addr().unwrap().port();
        let server_port = client.peer_addr().unwrap().port();
        for (socket, from, to) in [(&client, client_port, server_port), (&server, server_port, client_port)] {
            let link = std::fs::read_link(format!("/proc/self/fd/{}", socket.as_raw_fd())).unwrap();
            assert_eq!(link.to_str().unwrap(), format!("socket:[{}]", inode(from, to).unwrap()));
        }
        drop((client, server));
        assert_eq!(inode(1, server_port), None);
    }
}
