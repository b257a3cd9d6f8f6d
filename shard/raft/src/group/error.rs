//! The error type of Raft groups, and its conversion to API errors.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::{GroupId, METADATA_GROUP};
use tonic::Status;

use crate::disk_space::DiskFull;
use crate::log::damage::Damage;
use crate::store::StoreError;

/// A request to a replica failed, or the Raft log is unusable.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// The request failed. The API returns this error unchanged.
    #[error(transparent)]
    Request(#[from] ApiError),
    /// The write-ahead log failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A record in this group's log is damaged.
    #[error(transparent)]
    Damaged(#[from] Damage),
}

/// Returns a group's name for error messages. Users know group 0 only as the metadata group.
pub fn group_name(group: GroupId) -> String {
    if group == METADATA_GROUP {
        "the metadata group".to_owned()
    } else {
        format!("shard group {group}")
    }
}

impl GroupError {
    pub(super) fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self::Request(ApiError::new(reason, message))
    }

    /// The group is temporarily unable to serve the request. Nothing was proposed, so it is safe to retry.
    pub fn unavailable(group: GroupId, cause: &str) -> Self {
        Self::new(
            Reason::GroupUnavailable,
            format!("{} is not available: {cause}", group_name(group)),
        )
    }

    /// The deadline passed before the request completed. A proposal may still take effect.
    pub(super) fn deadline_exceeded(group: GroupId) -> Self {
        Self::new(
            Reason::DeadlineExceeded,
            format!("{} did not complete the request before the deadline", group_name(group)),
        )
    }

    /// The replica accepted a proposal, but stopped or lost its leadership before the proposal was committed.
    pub(super) fn outcome_unknown(group: GroupId) -> Self {
        let message = format!(
            "{} lost its leader during the write, which may or may not take effect",
            group_name(group)
        );
        Self::new(Reason::OutcomeUnknown, message)
    }

    /// The replica has been shut down.
    pub fn stopped(group: GroupId) -> Self {
        Self::new(
            Reason::ShuttingDown,
            format!("the replica of {} is stopped", group_name(group)),
        )
    }

    /// The replica has stopped permanently because of an error.
    pub fn fatal(group: GroupId, cause: impl std::fmt::Display) -> Self {
        Self::new(
            Reason::Internal,
            format!("the replica of {} failed: {cause}", group_name(group)),
        )
    }

    /// Returns the error reason that the API reports.
    pub fn reason(&self) -> Reason {
        match self {
            Self::Request(error) => error.reason,
            _ => Reason::Internal,
        }
    }
}

impl From<DiskFull> for GroupError {
    fn from(error: DiskFull) -> Self {
        Self::new(Reason::DiskFull, error.to_string())
    }
}

impl From<GroupError> for ApiError {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::Request(error) => error,
            other => Self::new(other.reason(), other.to_string()),
        }
    }
}

impl From<GroupError> for Status {
    fn from(error: GroupError) -> Self {
        ApiError::from(error).into()
    }
}
