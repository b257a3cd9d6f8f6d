//! Keeps a replica's digests at fixed log indexes. So replicas can be compared although they are rarely at the same
//! index at the same time.

use std::collections::{HashMap, VecDeque};

use omma_proto::internal::v1::DigestMark;

/// Each replica keeps its digest at log indexes that are multiples of this.
const DIGEST_INTERVAL: u64 = 64;
/// Digests that a replica keeps. A replica that is further behind is compared once it has caught up.
const HISTORY_LENGTH: usize = 64;

/// Whether replicas keep their digest at `index`.
pub(in crate::images) fn is_digest_index(index: u64) -> bool {
    index.is_multiple_of(DIGEST_INTERVAL)
}

/// The newest digests, oldest first.
#[derive(Debug, Default)]
pub(in crate::images) struct DigestHistory(pub(in crate::images) VecDeque<DigestMark>);

impl DigestHistory {
    pub(in crate::images) fn add(&mut self, digests: impl IntoIterator<Item = DigestMark>) {
        self.0.extend(digests);
        self.0.drain(..self.0.len().saturating_sub(HISTORY_LENGTH));
    }
}

/// Compares two replicas at the newest index at which both have a digest: returns the index and whether the digests are
/// equal. `None` if there is no such index.
pub fn compare(ours: &[DigestMark], theirs: &[DigestMark]) -> Option<(u64, bool)> {
    let at = |index: u64| theirs.iter().find(|their| their.applied_index == index);
    let both = ours
        .iter()
        .filter_map(|our| at(our.applied_index).map(|their| (our, their)));
    both.max_by_key(|(our, _)| our.applied_index)
        .map(|(our, their)| (our.applied_index, our.digest == their.digest))
}

/// The newest index at which this replica has diverged: a majority of the group's `members` have the same digest there,
/// and this replica has another. `None` if there is none.
pub fn diverged_at(ours: &[DigestMark], theirs: &[Vec<DigestMark>], members: usize) -> Option<u64> {
    let has_diverged = |our: &&DigestMark| {
        let mut votes: HashMap<&[u8], usize> = HashMap::new();
        let differs = |their: &&DigestMark| their.applied_index == our.applied_index && their.digest != our.digest;
        for their in theirs.iter().flatten().filter(differs) {
            *votes.entry(&their.digest).or_default() += 1;
        }
        votes.into_values().any(|agreeing| agreeing * 2 > members)
    };
    ours.iter().rfind(has_diverged).map(|our| our.applied_index)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn indexed(applied_index: u64, digest: u8) -> DigestMark {
        DigestMark {
            applied_index,
            digest: vec![digest].into(),
        }
    }

    #[test]
    fn the_newest_common_index_decides() {
        let ours = [indexed(64, 1), indexed(128, 2), indexed(150, 3)];
        assert_eq!(
            compare(&ours, &[indexed(64, 1), indexed(128, 2), indexed(149, 9)]),
            Some((128, true))
        );
        assert_eq!(compare(&ours, &[indexed(64, 1), indexed(128, 9)]), Some((128, false)));
        assert_eq!(compare(&ours, &[indexed(150, 3)]), Some((150, true)));
        assert_eq!(compare(&ours, &[indexed(149, 3)]), None);
        assert_eq!(compare(&ours, &[]), None);
    }

    #[test]
    fn a_majority_that_agrees_is_right() {
        let ours = [indexed(64, 1), indexed(128, 2)];
        let same = vec![indexed(64, 1), indexed(128, 2)];
        let other = vec![indexed(64, 1), indexed(128, 9)];
        assert_eq!(diverged_at(&ours, &[other.clone(), other.clone()], 3), Some(128));
        assert_eq!(
            diverged_at(&ours, &[other.clone(), same], 3),
            None,
            "the other one is wrong"
        );
        assert_eq!(
            diverged_at(&ours, std::slice::from_ref(&other), 3),
            None,
            "the third is not heard"
        );
        assert_eq!(
            diverged_at(&ours, &[other.clone(), vec![indexed(128, 8)]], 3),
            None,
            "no two agree"
        );
        assert_eq!(
            diverged_at(&ours, std::slice::from_ref(&other), 2),
            None,
            "one against one"
        );
        assert_eq!(
            diverged_at(&ours, &[other.clone(), vec![indexed(192, 9)]], 3),
            None,
            "not at the same index"
        );
        assert_eq!(diverged_at(&ours, &[], 1), None);
    }

    #[test]
    fn only_the_newest_are_kept() {
        let mut digests = DigestHistory::default();
        (0..200).for_each(|n| digests.add([indexed(n, 0)]));
        assert_eq!(
            (digests.0.len(), digests.0[0].applied_index),
            (HISTORY_LENGTH, 200 - HISTORY_LENGTH as u64)
        );
    }
}
