//! The wire protocol between a parent process and the sandboxed child process that handles untrusted files for it.
//!
//! A message consists of the header length and the payload length (each a little-endian `u64`), a JSON header, and a
//! binary payload. In a request, the header is the pair `(request, is_same_file)` and the payload is the input file.
//! If `is_same_file` is set, the child reuses the file of the previous request instead.
//! The header of a message from the child is a [`ChildMessage`].

use std::io::{self, ErrorKind, Read, Write};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The environment variable that marks a process as a child. Its value names the kind of work to do.
pub(crate) const WORKER_ENV_VAR: &str = "OMMA_SANDBOX";
const MAX_HEADER_BYTES: u64 = 64 << 10;

/// The header of a message from the child to the parent.
#[derive(Serialize, Deserialize)]
pub(crate) enum ChildMessage<Response> {
    /// The child has created its worker, and enters the operating system's sandbox next. The system may kill it for
    /// that, and this message lets the parent name the cause.
    Isolating {
        /// The size of the idle child's virtual address space in bytes, or 0 if it is unknown.
        idle_address_space: u64,
    },
    /// The child is waiting for its first request.
    Ready {
        /// The reason why the child could not enter the operating system's sandbox, if it could not.
        isolation_error: Option<String>,
    },
    /// The child needs this many bytes of memory. The parent sends an empty message once they are available.
    Reserve(u64),
    /// The child has finished the request.
    Done(Response),
}

/// Writes one message.
pub(crate) fn send(writer: &mut impl Write, header: &impl Serialize, payload: &[u8]) -> io::Result<()> {
    let header = serde_json::to_vec(header)?;
    let lengths = [header.len(), payload.len()].map(|length| (length as u64).to_le_bytes());
    writer.write_all(&[lengths.as_flattened(), &header].concat())?;
    writer.write_all(payload)
}

/// Reads one message, and returns its header and payload. Both lengths are checked before any memory is allocated.
pub(crate) fn receive<Header: DeserializeOwned>(
    reader: &mut impl Read,
    max_payload_bytes: u64,
) -> io::Result<(Header, Vec<u8>)> {
    let mut lengths = [[0; 8]; 2];
    reader.read_exact(lengths.as_flattened_mut())?;
    let [header_length, payload_length] = lengths.map(u64::from_le_bytes);
    if header_length > MAX_HEADER_BYTES || payload_length > max_payload_bytes {
        return Err(io::Error::new(ErrorKind::InvalidData, "the message is too long"));
    }

    let header = serde_json::from_slice(&read_bytes(reader, header_length)?)?;
    let payload = read_bytes(reader, payload_length)?;
    Ok((header, payload))
}

fn read_bytes(reader: &mut impl Read, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length as usize];
    reader.read_exact(&mut bytes)?;
    Ok(bytes)
}
