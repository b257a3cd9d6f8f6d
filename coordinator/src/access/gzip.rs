//! Decompresses gzip requests (RFC 1952). The uncompressed size is read from the trailer first, so that size limits can
//! be checked before anything is decompressed.

use std::io::Read;

use omma_common::error::{ApiError, Reason};

/// The maximum compression ratio of Deflate, which needs at least two bits for 258 bytes (RFC 1951).
const MAX_RATIO: usize = 1032;

/// Returns the uncompressed size from the gzip trailer. Returns 0 if Deflate cannot expand this input to that size.
/// The request then passes the size limit and fails in [`inflate`], so it is reported as corrupt, not as too large.
pub fn declared_size(compressed: &[u8]) -> usize {
    let size = compressed
        .last_chunk()
        .map_or(0, |size| u32::from_le_bytes(*size) as usize);
    if size / MAX_RATIO <= compressed.len() { size } else { 0 }
}

/// Decompresses at most [`declared_size`] bytes, and appends them to `output`.
///
/// # Errors
/// Fails unless the input is exactly one gzip member of that size.
pub fn inflate(compressed: &[u8], mut output: Vec<u8>) -> Result<Vec<u8>, ApiError> {
    let start = output.len();
    let mut decoder = flate2::bufread::GzDecoder::new(compressed);
    output.resize(start + declared_size(compressed), 0);

    // After the declared size, try to read one more byte. The decoder then verifies the checksum, and must report the
    // end of the data, with no input left over.
    match decoder
        .read_exact(&mut output[start..])
        .and_then(|()| decoder.read(&mut [0]))
    {
        Ok(0) if decoder.get_ref().is_empty() => Ok(output),
        _ => Err(ApiError::new(
            Reason::InvalidArgument,
            "the request is not valid gzip: it must consist of exactly one complete gzip member",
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
        let valid_gzip = gzip(b"content");
        assert_eq!(inflate(&valid_gzip, b"its ".into()).unwrap(), b"its content");
        assert_eq!(inflate(&gzip(b""), Vec::new()).unwrap(), b"");
        let with_byte = |from_end: usize, byte| {
            let mut bytes = valid_gzip.clone();
            bytes[valid_gzip.len() - from_end] = byte;
            bytes
        };
        // The trailer has a 4-byte checksum and then the 4-byte size, which is 7. The cases are: size too small, size
        // too large, wrong checksum, two members, and no member.
        for damaged in [
            with_byte(4, 6),
            with_byte(4, 8),
            with_byte(5, 0),
            valid_gzip.repeat(2),
            Vec::new(),
        ] {
            assert!(inflate(&damaged, Vec::new()).is_err(), "{damaged:?}");
        }
    }
}
