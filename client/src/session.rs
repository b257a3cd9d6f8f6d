//! Sessions, which provide read-your-writes consistency.
//!
//! A write returns a *session token*, which holds the write's log index in each Raft group that it changed. A read that
//! carries the token waits until the replicas have applied those indexes. Merging tokens keeps the highest index for
//! each group.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use omma_common::session::Session as RequiredLogIndexes;
use omma_proto::v1::SessionToken;

/// Tokens are normally merged into one. Tokens in a newer server's format cannot be merged, so up to this many are
/// kept.
const MAX_UNMERGED_TOKENS: usize = 64;

/// Collects the session tokens that writes return, so that later reads can wait for those writes. Clones share the same
/// tokens.
///
/// Pass it to [`crate::Omma::with_session`], and read with `Consistency::Session`.
#[derive(Debug, Clone, Default)]
pub struct Session(Arc<Mutex<Vec<SessionToken>>>);

impl Session {
    /// Creates an empty session.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the token that a write returned.
    pub fn record(&self, token: Option<&SessionToken>) {
        let Some(token) = token else { return };
        let mut tokens = self.lock();
        tokens.push(token.clone());
        match RequiredLogIndexes::from_tokens(&tokens) {
            Ok(merged) => *tokens = vec![merged.to_token()],
            // This client cannot merge the tokens of a newer server, so it keeps the latest ones.
            Err(_) if tokens.len() > MAX_UNMERGED_TOKENS => drop(tokens.remove(0)),
            Err(_) => {}
        }
    }

    /// Returns the tokens to send with a read.
    pub fn tokens(&self) -> Vec<SessionToken> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<SessionToken>> {
        // A panic cannot leave the list half-changed.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(group: u32, index: u64) -> SessionToken {
        let mut requirements = RequiredLogIndexes::default();
        requirements.record_write(group, index);
        requirements.to_token()
    }

    #[test]
    fn tokens_of_many_writes_are_merged_into_one() {
        let session = Session::new();
        for (group, index) in [(1, 5), (2, 7), (1, 9), (1, 3)] {
            session.record(Some(&token(group, index)));
        }
        session.record(None);
        let tokens = session.clone().tokens();
        let merged = RequiredLogIndexes::from_tokens(&tokens).unwrap();
        assert_eq!(
            (tokens.len(), merged.min_applied_index(1), merged.min_applied_index(2)),
            (1, 9, 7)
        );
    }

    #[test]
    fn tokens_of_another_format_are_kept_but_bounded() {
        let session = Session::new();
        let unknown_format_version = 200;
        for n in 0..100u8 {
            let value = vec![unknown_format_version, n];
            session.record(Some(&SessionToken { value }));
        }
        let tokens = session.tokens();
        assert_eq!(
            (tokens.len(), tokens[MAX_UNMERGED_TOKENS - 1].value[1]),
            (MAX_UNMERGED_TOKENS, 99)
        );
    }
}
