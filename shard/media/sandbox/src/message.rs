//! What parent and child send each other: two lengths, a header in JSON, and some bytes.

use std::io::{Error, ErrorKind, Read, Result, Write};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The environment variable that makes a process a child; it has the name of the work.
pub(crate) const WORK_VARIABLE: &str = "OMMA_SANDBOX";
const MAX_HEADER_BYTES: u64 = 64 << 10;

#[derive(Serialize, Deserialize)]
pub(crate) enum FromChild<Reply> {
    Ready {
        /// Bytes of addresses that it uses while idle; 0 if unknown.
        address_space: u64,
        /// Why it is not confined.
        weakness: Option<String>,
    },
    /// The parent answers with an empty message when the memory is there.
    Reserve(u64),
    Done(Reply),
}

pub(crate) fn send(to: &mut impl Write, header: &impl Serialize, bytes: &[u8]) -> Result<()> {
    let header = serde_json::to_vec(header)?;
    let lengths = [header.len(), bytes.len()].map(|length| (length as u64).to_le_bytes());
    to.write_all(&[lengths.as_flattened(), &header].concat())?;
    to.write_all(bytes)
}

pub(crate) fn receive<Header: DeserializeOwned>(from: &mut impl Read, max_bytes: u64) -> Result<(Header, Vec<u8>)> {
    let mut lengths = [[0; 8]; 2];
    from.read_exact(lengths.as_flattened_mut())?;
    let [header, bytes] = lengths.map(u64::from_le_bytes);
    if header > MAX_HEADER_BYTES || bytes > max_bytes {
        return Err(Error::new(ErrorKind::InvalidData, "the message is too long"));
    }
    let mut read = |length| {
        let mut part = vec![0; length as usize];
        from.read_exact(&mut part).map(|()| part)
    };
    Ok((serde_json::from_slice(&read(header)?)?, read(bytes)?))
}
