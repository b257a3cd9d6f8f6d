//! Maps this crate's errors to API errors, in one table. Groups map their own; the encoder's are API errors already.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_proto::internal::v1::ImageRefusal;

use crate::group::state_machine::StateError;
use crate::store::StoreError;

impl From<StateError> for ApiError {
    fn from(error: StateError) -> Self {
        let reason = match &error {
            StateError::TooLarge => return answer_too_large(),
            StateError::Damaged { .. } | StateError::Store(StoreError::Damaged { .. }) => Reason::DataLoss,
            StateError::Index(_) => Reason::Internal,
            StateError::BackupExpired => Reason::BackupExpired,
            StateError::TooManyBackups(_) => Reason::Overloaded,
            StateError::Dropped => Reason::CollectionNotFound,
            StateError::VectorDropped => Reason::VectorNotFound,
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
    ApiError::new(Reason::UnknownGroup, format!("this node has no replica of group {group}; refresh the cluster map"))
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

/// A command was refused and had no effect.
pub(super) fn refusal(why: ImageRefusal, uid: u64) -> ApiError {
    match why {
        ImageRefusal::CollectionDropped => {
            ApiError::new(Reason::CollectionNotFound, format!("collection {uid} was deleted")).with("uid", uid)
        }
        ImageRefusal::Dimension => ApiError::new(
            Reason::InvalidEmbedding,
            format!("collection {uid} has embeddings of another dimension; refresh the collection"),
        ),
        ImageRefusal::RequestIdReused => {
            ApiError::field("request_id", "was used before, for another write: use a new one for each write")
        }
        ImageRefusal::StaleVectors => ApiError::new(
            Reason::VectorsChanged,
            format!("collection {uid} has got another vector just now: try again"),
        ),
        ImageRefusal::SlotsMoved => StateError::SlotsMoved.into(),
        ImageRefusal::OutOfStep => {
            ApiError::new(Reason::MembersChanged, "the move of slots is at another step than the request expects")
        }
        ImageRefusal::Invalid | ImageRefusal::Unspecified => {
            ApiError::new(Reason::Internal, "a replicated command was not understood")
        }
    }
}
