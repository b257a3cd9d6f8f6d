//! The consistency requirements of reads.

use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_common::session::Session;
use omma_proto::v1::Consistency;

/// The consistency level of a read, and the session whose writes it must see.
#[derive(Debug, Clone, Default)]
pub(crate) struct Freshness {
    pub(crate) consistency: Consistency,
    /// Used at the consistency level `SESSION`.
    pub(crate) session: Session,
}

impl Freshness {
    /// Requires a read to see all acknowledged writes.
    pub(crate) fn linearizable() -> Self {
        Self {
            consistency: Consistency::Linearizable,
            session: Session::default(),
        }
    }

    /// Returns the log index that a replica of `group` must have applied.
    pub(crate) fn min_applied_index(&self, group: GroupId) -> u64 {
        match self.consistency {
            Consistency::Session => self.session.min_applied_index(group),
            _ => 0,
        }
    }

    /// Returns the minimum epoch of the cluster map, which a session stores under the ID of the metadata group. After
    /// resharding, an older map could route the read to a shard group that lacks the session's writes.
    pub(crate) fn min_epoch(&self) -> u64 {
        self.min_applied_index(METADATA_GROUP)
    }

    /// Whether only the leader can serve the read.
    pub(crate) fn needs_leader(&self) -> bool {
        matches!(self.consistency, Consistency::Linearizable | Consistency::Unspecified)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_session_reads_wait_for_an_index() {
        let mut session = Session::default();
        session.require(2, 40);
        for (consistency, needs_leader, index) in [
            (Consistency::Unspecified, true, 0),
            (Consistency::Linearizable, true, 0),
            (Consistency::Session, false, 40),
            (Consistency::Any, false, 0),
        ] {
            let freshness = Freshness {
                consistency,
                session: session.clone(),
            };
            assert_eq!(
                (freshness.needs_leader(), freshness.min_applied_index(2)),
                (needs_leader, index)
            );
        }
    }
}
