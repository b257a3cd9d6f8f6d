//! Finds the process that owns the other end of a connection, with Linux's `sock_diag` and `/proc`.

use std::path::Path;

use super::Party;
#[cfg(target_os = "linux")]
use super::sockets::inode;

/// Finds nothing, because other systems have no `sock_diag`. [`Network::proxy`](super::Network::proxy) fails there.
#[cfg(not(target_os = "linux"))]
fn inode(_local: u16, _remote: u16) -> Option<u64> {
    None
}

/// Returns the process that connected from `port` to `our_port` on 127.0.0.1. `run_folder` contains the PID files.
pub(super) fn caller(run_folder: &Path, port: u16, our_port: u16) -> Option<Party> {
    let inode = inode(port, our_port)?;
    let files = std::fs::read_dir(run_folder).ok()?.flatten().filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let party = Party::from_name(name.strip_suffix(".pid")?)?;
        let pid = std::fs::read_to_string(entry.path()).ok()?.trim().parse().ok()?;
        Some((party, pid))
    });
    let mut parties = std::iter::once((Party::Test, std::process::id())).chain(files);
    parties
        .find(|(_, pid)| owns_socket(*pid, inode))
        .map(|(party, _)| party)
}

fn owns_socket(pid: u32, inode: u64) -> bool {
    let socket_link = format!("socket:[{inode}]");
    let Ok(files) = std::fs::read_dir(format!("/proc/{pid}/fd")) else {
        return false;
    };
    files
        .flatten()
        .any(|file| std::fs::read_link(file.path()).is_ok_and(|to| to.as_os_str() == socket_link.as_str()))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn identifies_the_test_process() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let client = std::net::TcpStream::connect(("127.0.0.1", port)).unwrap();
        let from = client.local_addr().unwrap().port();
        let folder = std::env::temp_dir();
        assert_eq!(caller(&folder, from, port), Some(Party::Test));
        drop(client);
        assert_eq!(caller(&folder, 1, port), None);
    }
}
