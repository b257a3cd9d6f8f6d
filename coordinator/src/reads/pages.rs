//! Pages of long lists.

use omma_common::error::ApiError;
use omma_common::schema::built_in::{ATTRIBUTES, FILE};
use omma_common::schema::values::Values;
use prost::Message;

use crate::context::Context;
use crate::validate;

const DEFAULT_PAGE: usize = 100;
const MAX_PAGE: usize = 1000;
/// Prefix of every page token, to recognise other texts.
const TOKEN_PREFIX: &str = "c1.";

/// The number of entries on a page.
pub(crate) fn size(asked: i32) -> Result<usize, ApiError> {
    match asked {
        0 => Ok(DEFAULT_PAGE),
        n => usize::try_from(n)
            .map(|n| n.min(MAX_PAGE))
            .map_err(|_| ApiError::field("page_size", "must not be negative")),
    }
}

/// The bytes that an entry takes in an answer.
pub(crate) fn bytes_of(entry: &impl Message) -> usize {
    prost::encoding::message::encoded_len(1, entry)
}

/// The room that the attributes among `values` take on a page besides their bytes. A short text in a list takes twenty
/// times its bytes once it is decoded, so pages with many of them end earlier.
pub(crate) fn overhead(values: &Values) -> usize {
    /// Each name and each text begins with this byte.
    const TAG: u8 = 0x0A;
    const OF_TEXT: usize = 16;
    let encoded = [ATTRIBUTES, FILE].into_iter().filter_map(|field| values.get(&field));
    OF_TEXT * encoded.flatten().filter(|byte| **byte == TAG).count()
}

/// Reserves the memory for decoding these values, and returns their [`overhead`].
pub(crate) fn reserve_overhead(context: &Context, values: &Values) -> Result<usize, ApiError> {
    let overhead = overhead(values);
    context.memory.reserve_part(3 * overhead).map(|()| overhead)
}

/// Keeps the first entries that fit into `room` bytes, and at least one. Returns whether there were more.
#[must_use]
pub(crate) fn cut(entries: &mut Vec<impl Message>, room: usize) -> bool {
    let all = entries.len();
    let mut bytes = 0;
    let fitting = entries.iter().take_while(|entry| {
        bytes += bytes_of(*entry);
        bytes <= room
    });
    let count = fitting.count().max(1);
    entries.truncate(count);
    count < all
}

/// A page token names the last entry of the page. It is hexadecimal, so that nobody mistakes it for a name.
pub(crate) fn write_token(last: &[u8]) -> String {
    last.iter()
        .fold(TOKEN_PREFIX.to_owned(), |token, byte| format!("{token}{byte:02x}"))
}

/// The entry after which the page begins; empty for the first page.
pub(crate) fn read_token(token: &str) -> Result<Vec<u8>, ApiError> {
    validate::token("page_token", token)?;
    if token.is_empty() {
        return Ok(Vec::new());
    }
    let bytes = token
        .strip_prefix(TOKEN_PREFIX)
        .map(str::as_bytes)
        .unwrap_or_default()
        .as_chunks::<2>();
    let digit = |byte: u8| (byte as char).to_digit(16).map(|d| d as u8);
    let digits = |pair: &[u8; 2]| Some(digit(pair[0])? << 4 | digit(pair[1])?);
    let last = bytes.0.iter().map(digits).collect::<Option<Vec<u8>>>();
    last.filter(|last| !last.is_empty() && bytes.1.is_empty())
        .ok_or_else(|| ApiError::field("page_token", "is not from an earlier page of this list"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn page_tokens_round_trip(last in prop::collection::vec(any::<u8>(), 1..64)) {
            let token = write_token(&last);
            prop_assert_eq!(read_token(&token).unwrap(), last);
        }

        #[test]
        fn odd_tokens_are_refused_without_a_panic(token in "\\PC{0,20}") {
            if let Ok(name) = read_token(&token) {
                prop_assert!(token.is_empty() || write_token(&name).eq_ignore_ascii_case(&token));
            }
        }
    }

    #[test]
    fn damaged_tokens_are_refused() {
        for bad in ["x", "c1.", "c1.6", "c1.zz", "c2.61", "c1.+1"] {
            assert!(read_token(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn pages_are_bounded() {
        assert_eq!(
            (size(0).unwrap(), size(7).unwrap(), size(5000).unwrap()),
            (100, 7, 1000)
        );
        assert!(size(-1).is_err());
    }
}
