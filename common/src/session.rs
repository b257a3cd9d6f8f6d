//! Session tokens for read-your-writes consistency.
//!
//! A write returns a token with the Raft log index that it reached in each shard's Raft group. A read that presents the
//! token is served only by replicas that have applied those indexes. Tokens are opaque to clients: a format byte,
//! followed by one entry per group.

use std::collections::BTreeMap;

use bytes::Buf;
use omma_proto::v1::SessionToken;

use crate::ids::{GroupId, METADATA_GROUP};

/// The format version, in the first byte of a token. Tokens are short-lived, but clients may hold one during an upgrade.
const FORMAT: u8 = 1;
/// Size of an entry: a `u32` group ID and a `u64` log index, both little-endian.
const ENTRY_BYTES: usize = 12;
/// Maximum number of entries in all tokens of one read, which is enough for thousands of writes.
const MAX_ENTRIES: usize = 1 << 16;

/// Why the session tokens of a read are invalid. Each message is meant to follow the name of the request field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidToken {
    /// The token has an unknown format version or an invalid length.
    #[error("is not a session token that a write returned")]
    Malformed,
    /// The tokens together have too many entries.
    #[error("have more than {MAX_ENTRIES} entries in total: omit the tokens of the oldest writes")]
    TooMany,
}

/// The applied index that each group must reach.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Session(BTreeMap<GroupId, u64>);

impl Session {
    /// Records a write at log index `index` of `group`. Only replicas that have applied it may serve later reads.
    pub fn record_write(&mut self, group: GroupId, index: u64) {
        let required = self.0.entry(group).or_default();
        *required = index.max(*required);
    }

    /// Records the epoch (version) of the cluster map that routed a write. Later reads must use a map that is at least
    /// as new. The token stores the epoch as the entry of the metadata group.
    pub fn record_cluster_map_epoch(&mut self, epoch: u64) {
        self.record_write(METADATA_GROUP, epoch);
    }

    /// Returns the index that a replica of `group` must have applied, or 0 if there is no requirement.
    pub fn min_applied_index(&self, group: GroupId) -> u64 {
        self.0.get(&group).copied().unwrap_or(0)
    }

    /// Merges the tokens of several writes, keeping the highest index of each group.
    ///
    /// # Errors
    /// Fails if a token is malformed, or if the tokens have too many entries in total.
    pub fn from_tokens(tokens: &[SessionToken]) -> Result<Self, InvalidToken> {
        let mut session = Self::default();
        let mut remaining_entries = MAX_ENTRIES;
        for token in tokens {
            let (&format, entries) = token.value.split_first().ok_or(InvalidToken::Malformed)?;
            if format != FORMAT || entries.len() % ENTRY_BYTES != 0 {
                return Err(InvalidToken::Malformed);
            }
            remaining_entries = remaining_entries
                .checked_sub(entries.len() / ENTRY_BYTES)
                .ok_or(InvalidToken::TooMany)?;
            for mut entry in entries.chunks(ENTRY_BYTES) {
                let group = entry.get_u32_le();
                let index = entry.get_u64_le();
                session.record_write(group, index);
            }
        }
        Ok(session)
    }

    /// Encodes the token that a write returns.
    pub fn to_token(&self) -> SessionToken {
        let mut value = vec![FORMAT];
        for (group, index) in &self.0 {
            value.extend(group.to_le_bytes());
            value.extend(index.to_le_bytes());
        }
        SessionToken { value }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_tokens_of_a_read_are_limited() {
        let mut session = Session::default();
        for group in 0..1 << 10 {
            session.record_write(group, 7);
        }
        let mut tokens = vec![session.to_token(); 1 << 6];
        assert_eq!(Session::from_tokens(&tokens).as_ref(), Ok(&session));
        session = Session::default();
        session.record_write(1, 1);
        tokens.push(session.to_token());
        assert_eq!(Session::from_tokens(&tokens), Err(InvalidToken::TooMany));
    }

    proptest! {
        #[test]
        fn merged_tokens_require_the_largest_indexes(entries in prop::collection::vec((0u32..5, any::<u64>()), 0..20)) {
            let mut tokens = Vec::new();
            for &(group, index) in &entries {
                let mut session = Session::default();
                session.record_write(group, index);
                tokens.push(session.to_token());
            }

            let merged = Session::from_tokens(&tokens).unwrap();
            for group in 0..5 {
                let max = entries.iter().filter(|entry| entry.0 == group).map(|entry| entry.1).max().unwrap_or(0);
                prop_assert_eq!(merged.min_applied_index(group), max);
            }
        }

        #[test]
        fn random_bytes_never_panic(value in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = Session::from_tokens(&[SessionToken { value }]);
        }
    }
}
