//! Keeps a replica's digests, the checksums of all of its data, at fixed log indexes.
//!
//! Replicas are rarely at the same applied index at the same time. Their histories still share some indexes, at which
//! they can be compared to detect divergence.

use std::collections::{HashMap, VecDeque};

use omma_proto_internal::v1::DigestAtIndex;
use omma_raft::LogIndex;

/// A replica records its digest at every log index that is a multiple of this interval.
const DIGEST_INTERVAL: u64 = 64;
/// Number of digests that a replica keeps. A replica that lags behind this whole history cannot be compared until it
/// has caught up.
const HISTORY_LENGTH: usize = 64;

/// Whether replicas keep their digest at `index`.
pub(in crate::images) fn is_digest_index(index: LogIndex) -> bool {
    index.0.is_multiple_of(DIGEST_INTERVAL)
}

/// The most recent digests of a replica, oldest first.
#[derive(Debug, Default)]
pub(in crate::images) struct DigestHistory(pub(in crate::images) VecDeque<DigestAtIndex>);

impl DigestHistory {
    /// Appends `digests`, and discards the oldest beyond [`HISTORY_LENGTH`].
    pub(in crate::images) fn add(&mut self, digests: impl IntoIterator<Item = DigestAtIndex>) {
        self.0.extend(digests);
        self.0.drain(..self.0.len().saturating_sub(HISTORY_LENGTH));
    }
}

/// Compares two replicas at the latest log index for which both have a digest.
///
/// Returns that index and whether the digests are equal, or `None` if the histories have no index in common.
pub fn compare(ours: &[DigestAtIndex], theirs: &[DigestAtIndex]) -> Option<(LogIndex, bool)> {
    let their_digest_at = |index: u64| theirs.iter().find(|entry| entry.applied_index == index);
    let (our_entry, their_entry) = ours
        .iter()
        .filter_map(|entry| Some((entry, their_digest_at(entry.applied_index)?)))
        .max_by_key(|(entry, _)| entry.applied_index)?;
    Some((
        LogIndex(our_entry.applied_index),
        our_entry.digest == their_entry.digest,
    ))
}

/// Returns the latest log index at which this replica has diverged, if any.
///
/// A replica has diverged if a majority of the group's members agree on a digest that differs from its own. `theirs`
/// holds the history of each other replica that responded.
pub fn diverged_at(ours: &[DigestAtIndex], theirs: &[Vec<DigestAtIndex>], member_count: usize) -> Option<LogIndex> {
    let has_diverged = |our_entry: &&DigestAtIndex| {
        let mut votes: HashMap<&[u8], usize> = HashMap::new();
        let differs = |their_entry: &&DigestAtIndex| {
            their_entry.applied_index == our_entry.applied_index && their_entry.digest != our_entry.digest
        };
        for their_entry in theirs.iter().flatten().filter(differs) {
            *votes.entry(&their_entry.digest).or_default() += 1;
        }
        votes.into_values().any(|agreeing| agreeing * 2 > member_count)
    };
    ours.iter()
        .rfind(has_diverged)
        .map(|our_entry| LogIndex(our_entry.applied_index))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest_at(applied_index: u64, digest: u8) -> DigestAtIndex {
        DigestAtIndex {
            applied_index,
            digest: vec![digest].into(),
        }
    }

    #[test]
    fn replicas_are_compared_at_the_newest_common_index() {
        let ours = [digest_at(64, 1), digest_at(128, 2), digest_at(150, 3)];
        assert_eq!(
            compare(&ours, &[digest_at(64, 1), digest_at(128, 2), digest_at(149, 9)]),
            Some((LogIndex(128), true))
        );
        assert_eq!(
            compare(&ours, &[digest_at(64, 1), digest_at(128, 9)]),
            Some((LogIndex(128), false))
        );
        assert_eq!(compare(&ours, &[digest_at(150, 3)]), Some((LogIndex(150), true)));
        assert_eq!(compare(&ours, &[digest_at(149, 3)]), None);
        assert_eq!(compare(&ours, &[]), None);
    }

    #[test]
    fn a_replica_has_diverged_only_if_a_majority_agrees_on_another_digest() {
        let ours = [digest_at(64, 1), digest_at(128, 2)];
        let same = vec![digest_at(64, 1), digest_at(128, 2)];
        let other = vec![digest_at(64, 1), digest_at(128, 9)];
        assert_eq!(
            diverged_at(&ours, &[other.clone(), other.clone()], 3),
            Some(LogIndex(128))
        );
        assert_eq!(
            diverged_at(&ours, &[other.clone(), same], 3),
            None,
            "the other replica has diverged"
        );
        assert_eq!(
            diverged_at(&ours, std::slice::from_ref(&other), 3),
            None,
            "the third replica did not respond"
        );
        assert_eq!(
            diverged_at(&ours, &[other.clone(), vec![digest_at(128, 8)]], 3),
            None,
            "no two agree"
        );
        assert_eq!(
            diverged_at(&ours, std::slice::from_ref(&other), 2),
            None,
            "one against one"
        );
        assert_eq!(
            diverged_at(&ours, &[other.clone(), vec![digest_at(192, 9)]], 3),
            None,
            "not at the same index"
        );
        assert_eq!(diverged_at(&ours, &[], 1), None);
    }

    #[test]
    fn only_the_newest_digests_are_kept() {
        let mut history = DigestHistory::default();
        for index in 0..200 {
            history.add([digest_at(index, 0)]);
        }
        assert_eq!(history.0.len(), HISTORY_LENGTH);
        assert_eq!(history.0[0].applied_index, 200 - HISTORY_LENGTH as u64);
    }
}
