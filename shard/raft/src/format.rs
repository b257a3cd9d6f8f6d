//! Format of stored values: a version byte, the payload, and a CRC-32 of both.

use prost::Message;

const FORMAT_VERSION: u8 = 1;
const CRC_BYTES: usize = 4;

/// Stored or transferred data is corrupt.
#[derive(Debug, thiserror::Error)]
#[error("damaged {what}: {reason}")]
pub struct DamagedData {
    /// The damaged object, such as a record, a checkpoint or a snapshot.
    what: String,
    reason: String,
}

/// Returns the error for corrupt stored data. `what` describes the data.
pub fn damaged(what: &str, reason: impl Into<String>) -> DamagedData {
    DamagedData {
        what: what.to_owned(),
        reason: reason.into(),
    }
}

/// Encodes `payload` as a stored value.
pub fn with_checksum(payload: &[u8]) -> Vec<u8> {
    let mut encoded_value = Vec::with_capacity(1 + payload.len() + CRC_BYTES);
    encoded_value.push(FORMAT_VERSION);
    encoded_value.extend_from_slice(payload);
    encoded_value.extend(crc32fast::hash(&encoded_value).to_le_bytes());
    encoded_value
}

/// Encodes `message` as a stored value.
pub fn message_with_checksum(message: &impl Message) -> Vec<u8> {
    let mut encoded_value = Vec::with_capacity(1 + message.encoded_len() + CRC_BYTES);
    encoded_value.push(FORMAT_VERSION);
    message.encode_raw(&mut encoded_value);
    encoded_value.extend(crc32fast::hash(&encoded_value).to_le_bytes());
    encoded_value
}

/// Verifies a stored value, and returns its payload. `what` describes the value in error messages.
///
/// # Errors
/// Fails if the value is truncated, or has a wrong checksum or an unknown version.
pub fn read_payload<'a>(what: &str, value: &'a [u8]) -> Result<&'a [u8], DamagedData> {
    let (body, crc) = value
        .split_last_chunk::<CRC_BYTES>()
        .ok_or_else(|| damaged(what, "too short"))?;
    if crc32fast::hash(body) != u32::from_le_bytes(*crc) {
        return Err(damaged(what, "its checksum is wrong"));
    }

    match body.split_first().ok_or_else(|| damaged(what, "too short"))? {
        (&FORMAT_VERSION, payload) => Ok(payload),
        (version, _) => Err(damaged(
            what,
            format!("it has format {version}; this version reads format {FORMAT_VERSION}"),
        )),
    }
}

/// Verifies a stored value, and decodes its payload as a protobuf message.
///
/// # Errors
/// Fails like [`read_payload`], or if the payload is not an `M`.
pub fn read_message<M: Message + Default>(what: &str, value: &[u8]) -> Result<M, DamagedData> {
    M::decode(read_payload(what, value)?).map_err(|error| damaged(what, error.to_string()))
}

/// Verifies a stored value, and decodes its payload as a big-endian integer.
///
/// # Errors
/// Fails like [`read_payload`], or if the payload does not have 8 bytes.
pub fn read_u64(what: &str, value: &[u8]) -> Result<u64, DamagedData> {
    let payload = read_payload(what, value)?;
    payload
        .try_into()
        .map(u64::from_be_bytes)
        .map_err(|_| damaged(what, "it is not a 64-bit number"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_flipped_bit_is_noticed(
            payload in prop::collection::vec(any::<u8>(), 0..64),
            position: prop::sample::Index,
            bit in 0u8..8,
        ) {
            let mut value = with_checksum(&payload);
            prop_assert_eq!(read_payload("x", &value).unwrap(), &payload[..]);
            let position = position.index(value.len());
            value[position] ^= 1 << bit;
            prop_assert!(read_payload("x", &value).is_err());
        }

        #[test]
        fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = read_message::<omma_proto_internal::v1::StoredRecord>("x", &bytes);
            let _ = read_u64("x", &bytes);
        }
    }
}
