//! The errors that several handlers share.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;

/// Returns the error for a request to a group that has no replica on this node.
pub(super) fn unknown_group(group: GroupId) -> ApiError {
    ApiError::new(
        Reason::UnknownGroup,
        format!("this node has no replica of group {group}; refresh the cluster map"),
    )
    .with_metadata("group_id", group)
}

/// Returns the error for an internal request that lacks a required field.
pub(super) fn missing_field(field: &str) -> ApiError {
    ApiError::invalid_field(field, "is missing")
}

pub(super) fn cluster_forming() -> ApiError {
    ApiError::new(
        Reason::ClusterForming,
        "the cluster is not formed yet: it is waiting for all nodes in the peer list",
    )
}
