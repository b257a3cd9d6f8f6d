//! The error type of Raft groups, and its conversion to API errors.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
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

impl GroupError {
    pub(super) fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self::Request(ApiError::new(reason, message))
    }

    /// The group is temporarily unable to serve the request. Nothing was proposed, so it is safe to retry.
    pub(crate) fn unavailable(group: GroupId, cause: &str) -> Self {
        Self::new(
            Reason::GroupUnavailable,
            format!("group {group} is not available: {cause}"),
        )
    }

    /// The deadline passed before the request completed. A proposal may still take effect.
    pub(super) fn deadline_exceeded(group: GroupId) -> Self {
        Self::new(
            Reason::DeadlineExceeded,
            format!("group {group} did not complete the request before the deadline"),
        )
    }

    /// The replica accepted a proposal, but stopped or lost its leadership before the proposal was committed.
    pub(super) fn outcome_unknown(group: GroupId) -> Self {
        let message = format!("group {group} lost its leader during the write, which may or may not take effect");
        Self::new(Reason::OutcomeUnknown, message)
    }

    /// The replica has been shut down.
    pub(super) fn stopped(group: GroupId) -> Self {
        Self::new(Reason::ShuttingDown, format!("the replica of group {group} is stopped"))
    }

    /// The replica has stopped permanently because of an error.
    pub(crate) fn fatal(group: GroupId, cause: impl std::fmt::Display) -> Self {
        Self::new(
            Reason::Internal,
            format!("the replica of group {group} failed: {cause}"),
        )
    }

    /// Returns the error reason that the API reports.
    pub(super) fn reason(&self) -> Reason {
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
