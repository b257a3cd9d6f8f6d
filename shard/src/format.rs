//! Format of stored values: a version byte, the payload, and a CRC-32 of both.

use prost::Message;

use crate::group::state_machine::StateError;
use crate::images::sixteen_bits;

const FORMAT: u8 = 1;
/// The format of embeddings that are packed: see [`sixteen_bits`].
const PACKED: u8 = 2;
const CRC_BYTES: usize = 4;

pub(crate) fn damaged(what: &str, reason: impl Into<String>) -> StateError {
    StateError::Damaged { what: what.to_owned(), reason: reason.into() }
}

/// Encodes `payload` as a stored value.
pub(crate) fn with_checksum(payload: &[u8]) -> Vec<u8> {
    of_format(FORMAT, payload)
}

/// Encodes little-endian `floats` as a stored value.
pub(crate) fn embedding_with_checksum(floats: &[u8]) -> Vec<u8> {
    sixteen_bits::pack(floats).map_or_else(|| with_checksum(floats), |packed| of_format(PACKED, &packed))
}

fn of_format(format: u8, payload: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(1 + payload.len() + CRC_BYTES);
    out.push(format);
    out.extend_from_slice(payload);
    out.extend(crc32fast::hash(&out).to_le_bytes());
    out
}

/// Encodes `message` as a stored value.
pub(crate) fn message_with_checksum(message: &impl Message) -> Vec<u8> {
    let mut out = Vec::with_capacity(1 + message.encoded_len() + CRC_BYTES);
    out.push(FORMAT);
    message.encode_raw(&mut out);
    out.extend(crc32fast::hash(&out).to_le_bytes());
    out
}

/// The payload of a stored value. Errors name the value as `what`.
pub(crate) fn open<'a>(what: &str, value: &'a [u8]) -> Result<&'a [u8], StateError> {
    match open_any(what, value)? {
        (FORMAT, payload) => Ok(payload),
        (other, _) => Err(damaged(what, format!("it has format {other}; this version reads format {FORMAT}"))),
    }
}

/// The format and the payload of a stored value.
fn open_any<'a>(what: &str, value: &'a [u8]) -> Result<(u8, &'a [u8]), StateError> {
    let (body, crc) = value.split_last_chunk::<CRC_BYTES>().ok_or_else(|| damaged(what, "too short"))?;
    if crc32fast::hash(body) != u32::from_le_bytes(*crc) {
        return Err(damaged(what, "its checksum is wrong"));
    }
    body.split_first().map(|(format, payload)| (*format, payload)).ok_or_else(|| damaged(what, "too short"))
}

/// The message in a stored value.
pub(crate) fn open_message<M: Message + Default>(what: &str, value: &[u8]) -> Result<M, StateError> {
    M::decode(open(what, value)?).map_err(|e| damaged(what, e.to_string()))
}

/// The embedding in a stored value.
pub(crate) fn open_embedding(value: &[u8]) -> Result<Vec<f32>, StateError> {
    let numbers = match open_any("embedding", value)? {
        (FORMAT, floats) => omma_common::vector::from_bytes(floats).ok(),
        (PACKED, packed) => sixteen_bits::unpack(packed),
        (other, _) => return Err(damaged("embedding", format!("it has the unknown format {other}"))),
    };
    numbers.ok_or_else(|| damaged("embedding", "it ends within a number"))
}

/// The number in a stored value.
pub(crate) fn open_u64(what: &str, value: &[u8]) -> Result<u64, StateError> {
    let payload = open(what, value)?;
    payload.try_into().map(u64::from_be_bytes).map_err(|_| damaged(what, "it is not a 64-bit number"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_flipped_bit_is_noticed(payload in prop::collection::vec(any::<u8>(), 0..64), at: prop::sample::Index, bit in 0u8..8) {
            let mut sealed = with_checksum(&payload);
            prop_assert_eq!(open("x", &sealed).unwrap(), &payload[..]);
            let at = at.index(sealed.len());
            sealed[at] ^= 1 << bit;
            prop_assert!(open("x", &sealed).is_err());
        }

        #[test]
        fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = open_embedding(&bytes);
            let _ = open_u64("x", &bytes);
        }
    }
}
