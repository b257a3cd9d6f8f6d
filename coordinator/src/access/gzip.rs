//! Inflates compressed requests (RFC 1952). Their size is known first, so that the limits apply before the work.

use std::io::Read;

use omma_common::error::{ApiError, Reason};

/// Deflate takes at least two bits for 258 bytes (RFC 1951).
const MAX_RATIO: usize = 1032;

/// The number of bytes that `compressed` claims to hold; 0 if it cannot hold so many, so that it is refused as damaged, not as too large.
pub(crate) fn declared_size(compressed: &[u8]) -> usize {
    let size = compressed
        .last_chunk()
        .map_or(0, |size| u32::from_le_bytes(*size) as usize);
    if size / MAX_RATIO <= compressed.len() { size } else { 0 }
}

/// Appends the content to `into`, and never more than its [`declared_size`]. Fails unless it is one whole member of that size.
pub(crate) fn inflate(compressed: &[u8], mut into: Vec<u8>) -> Result<Vec<u8>, ApiError> {
    let start = into.len();
    let mut decoder = flate2::bufread::GzDecoder::new(compressed);
    into.resize(start + declared_size(compressed), 0);
    // The last read compares the checksum.
    match decoder
        .read_exact(&mut into[start..])
        .and_then(|()| decoder.read(&mut [0]))
    {
        Ok(0) if decoder.get_ref().is_empty() => Ok(into),
        _ => Err(ApiError::new(
            Reason::InvalidArgument,
            "the request is not valid gzip: compress it as one piece",
        )),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut compressed = Vec::new();
        flate2::read::GzEncoder::new(bytes, flate2::Compression::fast())
            .read_to_end(&mut compressed)
            .unwrap();
        compressed
    }

    #[test]
    fn only_one_whole_member_of_the_declared_size_is_inflated() {
        let sound = gzip(b"content");
        assert_eq!(inflate(&sound, b"its ".into()).unwrap(), b"its content");
        assert_eq!(inflate(&gzip(b""), Vec::new()).unwrap(), b"");
        let with = |from_end: usize, byte| {
            let mut changed = sound.clone();
            changed[sound.len() - from_end] = byte;
            changed
        };
        for damaged in [with(4, 6), with(4, 8), with(5, 0), sound.repeat(2), Vec::new()] {
            assert!(inflate(&damaged, Vec::new()).is_err(), "{damaged:?}");
        }
    }
}
