//! Feature levels, which version the effect of metadata commands.
//!
//! All replicas must compute the same state from the same log, even during a rolling upgrade. A change to the effect of
//! a command therefore applies only from a new feature level on, and the level is replicated with the metadata. The
//! metadata leader raises it with a command once every node reports that it supports the new level. A replica that
//! encounters an unknown level stops instead of diverging.
//!
//! Older versions of Omma drop unknown protobuf fields from the metadata. Writing a new field therefore also requires a
//! new feature level.
//!
//! The level also guards the commands of shard groups. Their effect never depends on it. Instead, a leader proposes a
//! command or a field that the previous release does not know only once [`is_upgraded`] is true.

use omma_common::error::{ApiError, Reason};
use omma_proto_internal::v1::Metadata;
use omma_raft::state_machine::StateMachineError;

/// The highest level that this version supports.
pub const MAX_FEATURE_LEVEL: u32 = 16;
/// The level of the first release, whose logs and data folders every later version must be able to read.
pub const MIN_FEATURE_LEVEL: u32 = 15;
/// The level of a cluster that has not been bootstrapped yet, and whose metadata is still empty.
const LEVEL_BEFORE_BOOTSTRAP: u32 = 0;

/// The cluster has a feature level that this binary does not support.
#[derive(Debug, thiserror::Error)]
#[error(
    "the cluster has feature level {0}, which this version does not support: run the same version as the other nodes"
)]
pub(crate) struct UnknownFeatureLevel(pub(crate) u32);

/// Returns whether no node of the cluster can still run the first release.
pub fn is_upgraded(metadata: &Metadata) -> bool {
    metadata.feature_level > MIN_FEATURE_LEVEL
}

/// Checks that [`is_upgraded`] is true. The error is retryable.
///
/// # Errors
/// Fails with [`Reason::ClusterForming`] while a node may still run the first release.
pub fn require_upgraded(metadata: &Metadata) -> Result<(), ApiError> {
    if is_upgraded(metadata) {
        return Ok(());
    }
    let message = "this request needs the new version of Omma on every shard node: complete the upgrade";
    Err(ApiError::new(Reason::ClusterForming, message))
}

/// Raises the cluster's level to `level`, and returns whether it changed. The level is never lowered.
pub(crate) fn raise(metadata: &mut Metadata, level: u32) -> bool {
    let is_higher = level > metadata.feature_level;
    if is_higher {
        metadata.feature_level = level;
    }
    is_higher
}

/// Checks that this version supports the level of `metadata`.
///
/// # Errors
/// [`UnknownFeatureLevel`] if it does not.
pub(crate) fn check(metadata: &Metadata) -> Result<(), StateMachineError> {
    let level = metadata.feature_level;
    if level == LEVEL_BEFORE_BOOTSTRAP || (MIN_FEATURE_LEVEL..=MAX_FEATURE_LEVEL).contains(&level) {
        Ok(())
    } else {
        Err(StateMachineError::Other(UnknownFeatureLevel(level).into()))
    }
}
