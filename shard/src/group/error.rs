//! Errors of a group, and how the API reports them.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use tonic::Status;

use crate::disk_space::DiskFull;
use crate::log::damage::Damage;
use crate::store::StoreError;

/// A request to a replica failed, or the log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// As the API reports it.
    #[error(transparent)]
    Request(#[from] ApiError),
    /// The log's store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A stored record of the log is damaged.
    #[error(transparent)]
    Damaged(#[from] Damage),
}

impl GroupError {
    pub(super) fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self::Request(ApiError::new(reason, message))
    }

    /// The group cannot do this at the moment. Nothing was proposed.
    pub(crate) fn unavailable(group: GroupId, why: &str) -> Self {
        Self::new(
            Reason::GroupUnavailable,
            format!("group {group} is not available: {why}"),
        )
    }

    /// The request did not finish in time. A proposal may still take effect.
    pub(super) fn late(group: GroupId) -> Self {
        Self::new(
            Reason::DeadlineExceeded,
            format!("group {group} did not finish before the deadline"),
        )
    }

    /// The replica accepted the proposal, then stopped or lost its leadership.
    pub(super) fn outcome_unknown(group: GroupId) -> Self {
        let message = format!("group {group} lost its leader while the proposal waited; it may or may not take effect");
        Self::new(Reason::OutcomeUnknown, message)
    }

    /// The replica is shut down.
    pub(super) fn stopped(group: GroupId) -> Self {
        Self::new(Reason::ShuttingDown, format!("the replica of group {group} is stopped"))
    }

    /// The replica stopped for good because of an earlier error.
    pub(crate) fn fatal(group: GroupId, reason: impl std::fmt::Display) -> Self {
        Self::new(
            Reason::Internal,
            format!("the replica of group {group} failed: {reason}"),
        )
    }

    /// The reason that the API reports.
    pub(super) fn reason(&self) -> Reason {
        match self {
            Self::Request(error) => error.reason,
            _ => Reason::Internal,
        }
    }
}

impl From<DiskFull> for GroupError {
    fn from(why: DiskFull) -> Self {
        Self::new(Reason::DiskFull, why.to_string())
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
