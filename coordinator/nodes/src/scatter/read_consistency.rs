//! The consistency requirements of reads.

use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_common::session::Session;
use omma_proto::v1::Consistency;

/// The consistency level of a read, and the session whose writes it must see.
#[derive(Debug, Clone, Default)]
pub struct ReadConsistency {
    /// The level that the client requested.
    pub consistency: Consistency,
    /// The Raft log index of the client's latest write in each group. Only used at the consistency level `SESSION`,
    /// which guarantees read-your-writes.
    pub session: Session,
}

impl ReadConsistency {
    /// Requires a read to see all acknowledged writes.
    pub fn linearizable() -> Self {
        Self {
            consistency: Consistency::Linearizable,
            session: Session::default(),
        }
    }

    /// Returns the log index that a replica of `group` must have applied, or 0 if there is no such requirement.
    pub fn min_applied_index(&self, group: GroupId) -> u64 {
        match self.consistency {
            Consistency::Session => self.session.min_applied_index(group),
            _ => 0,
        }
    }

    /// Returns the oldest epoch (version) of the cluster map with which the read may be routed. After resharding, an
    /// older map could route the read to a shard group that lacks the session's writes.
    pub fn min_epoch(&self) -> u64 {
        // A session has no separate field for the epoch. Its entry for the metadata group holds the epoch instead of a
        // log index.
        self.min_applied_index(METADATA_GROUP)
    }

    /// Whether the read must see every acknowledged write.
    pub fn is_linearizable(&self) -> bool {
        matches!(self.consistency, Consistency::Linearizable | Consistency::Unspecified)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_session_reads_wait_for_an_index() {
        let mut session = Session::default();
        session.record_write(2, 40);
        for (consistency, is_linearizable, index) in [
            (Consistency::Unspecified, true, 0),
            (Consistency::Linearizable, true, 0),
            (Consistency::Session, false, 40),
            (Consistency::Any, false, 0),
        ] {
            let read_consistency = ReadConsistency {
                consistency,
                session: session.clone(),
            };
            assert_eq!(
                (
                    read_consistency.is_linearizable(),
                    read_consistency.min_applied_index(2)
                ),
                (is_linearizable, index)
            );
        }
    }
}
