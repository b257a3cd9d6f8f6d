//! Converts state machine errors into API errors, and defines the errors that several handlers share.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_common::limits::MAX_MESSAGE_BYTES;

use crate::group::state_machine::StateError;
use crate::store::StoreError;

impl From<StateError> for ApiError {
    fn from(error: StateError) -> Self {
        let reason = match &error {
            StateError::ResponseTooLarge => return response_too_large(),
            StateError::Damaged { .. } | StateError::Store(StoreError::Damaged { .. }) => Reason::DataLoss,
            StateError::Index(_) => Reason::Internal,
            StateError::BackupExpired => Reason::BackupExpired,
            StateError::TooManyBackups(_) | StateError::CollapseTimeout(_) => Reason::Overloaded,
            StateError::CollectionDropped => Reason::CollectionNotFound,
            StateError::FieldDropped => Reason::FieldNotFound,
            StateError::SlotsMoved => Reason::SlotsMoved,
            StateError::Store(_)
            | StateError::File { .. }
            | StateError::Transfer(_)
            | StateError::UnknownFeatureLevel(_) => Reason::Internal,
        };
        ApiError::new(reason, error.to_string())
    }
}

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

/// Returns the error for a response that exceeds the maximum message size.
pub(super) fn response_too_large() -> ApiError {
    let limit = MAX_MESSAGE_BYTES;
    let message = format!("the response would have more than {limit} bytes: request less data at a time");
    ApiError::new(Reason::MessageTooLarge, message).with_limit("message bytes", limit)
}

pub(super) fn cluster_forming() -> ApiError {
    ApiError::new(
        Reason::ClusterForming,
        "the cluster is not formed yet: it is waiting for all nodes in the peer list",
    )
}
