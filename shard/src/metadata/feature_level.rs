//! Feature levels: which effect metadata commands have.
//!
//! All replicas must get the same result from the same log, even while some run an older version. So the effect of a command
//! changes only from a certain level on, which is replicated with the metadata. The metadata leader raises it by a command
//! once every node reports that it knows the new level. A replica that reads an unknown level stops rather than diverge.
//! Older versions drop new fields of the metadata, so commands write such fields only at levels that these do not know.

use omma_proto::internal::v1::{Metadata, MetadataRefusal};

use crate::group::state_machine::StateError;

/// The lowest level that this version knows. Versions that know only lower ones read the log differently, and must never be
/// in one cluster with this one.
pub(crate) const OLDEST: u32 = 9;
/// The highest level that this version knows. Below it, coordinators propose nothing that older nodes would refuse.
pub(crate) const NEWEST: u32 = DESCRIPTIONS;
/// From this level on, fields other than projections may be computed from embeddings.
pub(super) const DESCRIPTIONS: u32 = 14;
/// From this level on, collections may have a target for their recall.
pub(super) const TARGET_RECALL: u32 = 13;
/// From this level on, collections may have text attributes, and fields of text.
pub(super) const TEXTS: u32 = 12;
/// From this level on, a delete may be applied in several commands.
pub(crate) const PARTIAL_DELETES: u32 = 11;
/// From this level on, updates of file attributes weigh the sources of times, and remove flags.
pub(crate) const WEIGHED_FILE_ATTRIBUTES: u32 = 11;

/// Raises the level to `to`, and returns whether anything changed. It is never lowered.
pub(super) fn raise(metadata: &mut Metadata, to: u32) -> bool {
    let raised = to > metadata.feature_level;
    metadata.feature_level = metadata.feature_level.max(to);
    raised
}

/// Refuses a command that `uses` what came with a `level`, while some node may not know that.
pub(super) fn require(metadata: &Metadata, level: u32, uses: bool) -> Result<(), MetadataRefusal> {
    let is_early = uses && (OLDEST..level).contains(&metadata.feature_level);
    if is_early {
        Err(MetadataRefusal::Invalid)
    } else {
        Ok(())
    }
}

/// Fails if this version does not know the level of `metadata`. A cluster that is not formed yet has level 0.
pub(super) fn check(metadata: &Metadata) -> Result<(), StateError> {
    let level = metadata.feature_level;
    let known = level == 0 || (OLDEST..=NEWEST).contains(&level);
    if known {
        Ok(())
    } else {
        Err(StateError::UnknownFeatureLevel(level))
    }
}
