//! Pagination helpers: page sizes, response size limits and page tokens.

use omma_cluster::schema::built_in::{ATTRIBUTES, FILE_ATTRIBUTES};
use omma_cluster::schema::values::Values;
use omma_common::error::ApiError;
use omma_validate as validate;
use prost::Message;

use crate::context::Context;

const DEFAULT_PAGE_SIZE: usize = 100;
pub(crate) const MAX_PAGE_SIZE: usize = 1000;
/// The prefix that distinguishes a page token from other strings.
const TOKEN_PREFIX: &str = "c1.";
/// The maximum length of a token with a sort value, which can be as large as all attributes of an image.
const MAX_SORTED_TOKEN_BYTES: usize = 256 << 10;

/// Validates a requested page size. Zero selects the default, and values above [`MAX_PAGE_SIZE`] are capped.
pub(crate) fn validate_page_size(requested_size: i32) -> Result<usize, ApiError> {
    match requested_size {
        0 => Ok(DEFAULT_PAGE_SIZE),
        size => usize::try_from(size)
            .map(|size| size.min(MAX_PAGE_SIZE))
            .map_err(|_| ApiError::invalid_field("page_size", "must not be negative")),
    }
}

/// Returns the encoded size of `entry` as an element of a repeated field.
pub(crate) fn encoded_size(entry: &impl Message) -> usize {
    /// The exact number does not matter, because all protobuf field numbers up to 15 take one byte.
    const FIELD_NUMBER: u32 = 1;
    prost::encoding::message::encoded_len(FIELD_NUMBER, entry)
}

/// Returns how many bytes the attributes in `values` count toward the size limit of a page, in addition to their
/// encoded size. A short string takes about twenty times its encoded size in memory once it is decoded, so a page must
/// hold fewer images if they have many strings.
pub(crate) fn decoding_overhead(values: &Values) -> usize {
    /// The protobuf tag that starts each attribute name and each string. Counting the bytes with this value estimates
    /// the number of strings without decoding them.
    const STRING_TAG: u8 = 0x0A;
    /// The extra bytes that each string counts toward the page limit. This is only part of its size in memory.
    const BYTES_PER_STRING: usize = 16;
    let encoded_values = [ATTRIBUTES, FILE_ATTRIBUTES]
        .into_iter()
        .filter_map(|field| values.get(&field));
    BYTES_PER_STRING * encoded_values.flatten().filter(|byte| **byte == STRING_TAG).count()
}

/// Reserves the memory for decoding these values, and returns their [`decoding_overhead`].
pub(crate) fn reserve_decoding_overhead(context: &Context, values: &Values) -> Result<usize, ApiError> {
    /// The estimated number of bytes in memory for each byte that `decoding_overhead` returns.
    const MEMORY_FACTOR: usize = 3;

    let overhead = decoding_overhead(values);
    context.memory.reserve_cumulative(MEMORY_FACTOR * overhead)?;
    Ok(overhead)
}

/// Truncates `entries` to fit into `max_bytes`, but keeps at least one. Returns whether any were removed.
#[must_use]
pub(crate) fn truncate_to_fit(entries: &mut Vec<impl Message>, max_bytes: usize) -> bool {
    let original_len = entries.len();
    let mut bytes = 0;
    let fitting_entries = entries.iter().take_while(|entry| {
        bytes += encoded_size(*entry);
        bytes <= max_bytes
    });
    let count = fitting_entries.count().max(1);
    entries.truncate(count);
    count < original_len
}

/// Encodes the last key of a page as a page token. It is hexadecimal, so that clients treat it as opaque.
pub(crate) fn encode_token(last_key: &[u8]) -> String {
    last_key
        .iter()
        .fold(TOKEN_PREFIX.to_owned(), |token, byte| token + &format!("{byte:02x}"))
}

/// Decodes a page token into the last key of the previous page. The key is empty for the first page.
pub(crate) fn decode_token(token: &str) -> Result<Vec<u8>, ApiError> {
    validate::token_length("page_token", token)?;
    decode_hex_token(token)
}

/// Like [`decode_token`], for a list that is sorted by an attribute.
pub(super) fn decode_sorted_token(token: &str) -> Result<Vec<u8>, ApiError> {
    validate::bytes_at_most("page_token", token.len(), "token bytes", MAX_SORTED_TOKEN_BYTES)?;
    decode_hex_token(token)
}

fn decode_hex_token(token: &str) -> Result<Vec<u8>, ApiError> {
    if token.is_empty() {
        return Ok(Vec::new());
    }

    let hex = token.strip_prefix(TOKEN_PREFIX).unwrap_or_default();
    let (pairs, remainder) = hex.as_bytes().as_chunks::<2>();
    let parse_digit = |byte: u8| (byte as char).to_digit(16).map(|digit| digit as u8);
    let parse_pair = |pair: &[u8; 2]| Some(parse_digit(pair[0])? << 4 | parse_digit(pair[1])?);
    let last_key: Option<Vec<u8>> = pairs.iter().map(parse_pair).collect();
    last_key
        .filter(|key| !key.is_empty() && remainder.is_empty())
        .ok_or_else(|| ApiError::invalid_field("page_token", "is not from an earlier page of this list"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn page_tokens_round_trip(last_key in prop::collection::vec(any::<u8>(), 1..64)) {
            let token = encode_token(&last_key);
            prop_assert_eq!(decode_token(&token).unwrap(), last_key);
        }

        #[test]
        fn arbitrary_tokens_do_not_panic(token in "\\PC{0,20}") {
            if let Ok(last_key) = decode_token(&token) {
                prop_assert!(token.is_empty() || encode_token(&last_key).eq_ignore_ascii_case(&token));
            }
        }
    }

    #[test]
    fn invalid_tokens_are_rejected() {
        for token in ["x", "c1.", "c1.6", "c1.zz", "c2.61", "c1.+1"] {
            assert!(decode_token(token).is_err(), "{token}");
        }
    }

    #[test]
    fn pages_are_bounded() {
        assert_eq!(
            (
                validate_page_size(0).unwrap(),
                validate_page_size(7).unwrap(),
                validate_page_size(5000).unwrap()
            ),
            (100, 7, 1000)
        );
        assert!(validate_page_size(-1).is_err());
    }
}
