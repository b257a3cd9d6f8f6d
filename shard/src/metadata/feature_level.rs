//! Feature levels: which effect metadata commands have.
//!
//! All replicas must get the same result from the same log, even while some run an older version. So the effect of a command
//! changes only from a certain level on, which is replicated with the metadata. The metadata leader raises it by a command
//! once every node reports that it knows the new level. A replica that reads an unknown level stops rather than diverge.
//! Older versions drop new fields of the metadata, so commands write such fields only at levels that these do not know.

use omma_proto::internal::v1::Metadata;

use crate::group::state_machine::StateError;

/// A collection is removed only if no group was added after the existing groups dropped it.
pub(super) const REMOVAL_CHECKS_GROUPS: u32 = 1;

/// Collections have aliases and changeable settings, images have creation times, and a picture that is encoded again replaces
/// the stored record.
pub(crate) const ALIASES_AND_TIMES: u32 = 2;

/// A picture that is encoded again also replaces a record that only differs in its thumbnail.
pub(crate) const NEW_THUMBNAILS: u32 = 3;

/// Every write takes effect once: the metadata remember requests, and shard groups recognise a retry whose alias was switched.
pub(crate) const REMEMBERED_REQUESTS: u32 = 3;

/// A put or a delete may have a condition on the stored image.
pub(crate) const CONDITIONAL_WRITES: u32 = 4;

/// The highest level that this version knows.
pub(crate) const NEWEST: u32 = CONDITIONAL_WRITES;

/// Raises the level to `to`, and returns whether anything changed. It is never lowered.
pub(super) fn raise(metadata: &mut Metadata, to: u32) -> bool {
    let raised = to > metadata.feature_level;
    metadata.feature_level = metadata.feature_level.max(to);
    raised
}

/// Fails if this version does not know the level of `metadata`.
pub(super) fn check(metadata: &Metadata) -> Result<(), StateError> {
    match metadata.feature_level {
        0..=NEWEST => Ok(()),
        level => Err(StateError::UnknownFeatureLevel(level)),
    }
}
