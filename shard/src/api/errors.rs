//! Maps this crate's errors to API errors, in one table. Groups map their own; the encoder's are API errors already.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_common::limits::MAX_MESSAGE_BYTES;

use crate::group::state_machine::StateError;
use crate::store::StoreError;

impl From<StateError> for ApiError {
    fn from(error: StateError) -> Self {
        let reason = match &error {
            StateError::TooLarge => return answer_too_large(),
            StateError::Damaged { .. } | StateError::Store(StoreError::Damaged { .. }) => Reason::DataLoss,
            StateError::Index(_) => Reason::Internal,
            StateError::BackupExpired => Reason::BackupExpired,
            StateError::TooManyBackups(_) | StateError::TooSlow(_) => Reason::Overloaded,
            StateError::Dropped => Reason::CollectionNotFound,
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

/// This node has no replica of the group.
pub(super) fn unknown_group(group: GroupId) -> ApiError {
    ApiError::new(
        Reason::UnknownGroup,
        format!("this node has no replica of group {group}; refresh the cluster map"),
    )
    .with("group_id", group)
}

/// A required part of a request between nodes is missing.
pub(super) fn missing(field: &str) -> ApiError {
    ApiError::field(field, "is missing")
}

/// The answer does not fit into a message.
pub(super) fn answer_too_large() -> ApiError {
    let limit = MAX_MESSAGE_BYTES;
    let message = format!("the answer would have more than {limit} bytes: ask for less at a time");
    ApiError::new(Reason::MessageTooLarge, message).with_limit("message bytes", limit)
}

pub(super) fn cluster_forming() -> ApiError {
    ApiError::new(
        Reason::ClusterForming,
        "the cluster is not formed yet: it waits for all nodes of the peer list",
    )
}
