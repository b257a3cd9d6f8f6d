//! Classifies the errors of requests to shard nodes: whether to retry, and what to report to the client.

use std::error::Error;

use omma_common::error::{ApiError, Reason, error_metadata, reason_of};
use omma_common::ids::{GroupId, NodeId};
use omma_proto::RpcStatus;
use prost::Message;
use tonic::{Code, Status};
use tonic_types::{FieldViolation, RpcStatusExt, StatusExt};

/// The leader that a follower redirected a request to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderAddress {
    /// The leader's ID.
    pub node_id: NodeId,
    /// The leader's `host:port`, if the follower knows it.
    pub address: Option<String>,
}

/// How to proceed after a request to a node has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RetryAction {
    /// Retry at the leader, whose address may be known. The request had no effect.
    Leader(Option<LeaderAddress>),
    /// Retry at another replica, or at the same one later. The request had no effect.
    OtherReplica,
    /// Retry like `OtherReplica`, but with the same request ID, because a write may have been applied.
    OutcomeUnknown,
    /// Retry with a newer cluster map, because resharding has moved, or is moving, hash slots (partitions of the image
    /// IDs) to another shard group. The request had no effect.
    RefreshMap,
    /// Return the error, because a retry would fail in the same way.
    Stop,
}

/// The error of a request to a shard node.
#[derive(Debug, Clone)]
pub struct NodeRequestError {
    /// Whether and where to retry.
    pub retry: RetryAction,
    /// The error for the client if no retry succeeds.
    pub error: ApiError,
}

impl NodeRequestError {
    /// Whether other replicas would reject the request too. Overload, data loss and internal errors may affect only one.
    pub(crate) fn is_caused_by_request(&self) -> bool {
        self.retry == RetryAction::Stop
            && !matches!(
                self.error.reason,
                Reason::Overloaded | Reason::DataLoss | Reason::Internal
            )
    }
}

impl From<ApiError> for NodeRequestError {
    fn from(error: ApiError) -> Self {
        let retry = match error.reason {
            Reason::NotLeader => RetryAction::Leader(parse_leader_hint(&error)),
            Reason::UnknownGroup
            | Reason::GroupUnavailable
            | Reason::NodeUnreachable
            | Reason::ClusterForming
            | Reason::SchemaChanged
            | Reason::ModelNotReady
            | Reason::ShuttingDown => RetryAction::OtherReplica,
            Reason::OutcomeUnknown => RetryAction::OutcomeUnknown,
            Reason::SlotsMoved => RetryAction::RefreshMap,
            _ => RetryAction::Stop,
        };
        Self { retry, error }
    }
}

/// Returns the leader that a follower names in its `NOT_LEADER` error. The node ID 0 means that it knows no leader.
fn parse_leader_hint(error: &ApiError) -> Option<LeaderAddress> {
    let metadata_value = |name: &str| {
        error
            .metadata
            .iter()
            .find(|(key, _)| *key == name)
            .map(|(_, value)| value)
    };
    let node_id = metadata_value("leader_node_id")?.parse().ok().filter(|id| *id != 0)?;
    Some(LeaderAddress {
        node_id,
        address: metadata_value("leader_address")
            .filter(|address| !address.is_empty())
            .cloned(),
    })
}

/// Classifies the status of a failed request to the node at `address`.
pub(crate) fn classify_node_error(status: &Status, address: &str) -> NodeRequestError {
    match reason_of(status) {
        Some(reason) => node_error(reason, status).into(),
        None => classify_transport_error(status, address),
    }
}

/// Keys of `ErrorInfo.metadata` that are passed on to clients.
const FORWARDED_METADATA: &[&str] = &[
    "limit_name",
    "limit",
    "actual",
    "unindexed",
    "group_id",
    "leader_node_id",
    "leader_address",
    "collection",
    "expected",
    "format",
    "pixels",
];

/// Converts a shard node's gRPC status into an [`ApiError`].
fn node_error(reason: Reason, status: &Status) -> ApiError {
    let mut error = ApiError::new(reason, status.message());
    if let Some(bad_request) = status.get_details_bad_request() {
        error.fields = bad_request
            .field_violations
            .into_iter()
            .map(|violation| (violation.field, violation.description))
            .collect();
    }
    error.metadata = FORWARDED_METADATA
        .iter()
        .filter_map(|key| Some((*key, error_metadata(status, key)?)))
        .collect();
    error
}

/// Prefixes the field paths in the error of one image with `path`, the image's location in the client's request.
pub fn with_field_path(status: RpcStatus, path: &str) -> RpcStatus {
    let mut details = status.get_error_details();
    let Some(bad_request) = details.bad_request().cloned() else {
        return status;
    };
    let add_prefix =
        |violation: FieldViolation| FieldViolation::new(format!("{path}.{}", violation.field), violation.description);
    details.set_bad_request(
        bad_request
            .field_violations
            .into_iter()
            .map(add_prefix)
            .collect::<Vec<_>>(),
    );
    let prefixed_status = Status::with_error_details(Code::from_i32(status.code), &status.message, details);
    // `Status::details` returns a complete encoded `google.rpc.Status`, so decoding it converts back to an `RpcStatus`.
    RpcStatus::decode(prefixed_status.details()).unwrap_or(status)
}

/// Classifies a status that came from the connection or from gRPC itself, rather than from a shard node.
fn classify_transport_error(status: &Status, address: &str) -> NodeRequestError {
    let message = match status.code() {
        Code::OutOfRange => {
            format!("a message to or from shard node {address} is too large: request fewer images")
        }
        _ => format!("shard node {address}: {}", status.message()),
    };
    let (retry, reason) = match status.code() {
        Code::DeadlineExceeded => (RetryAction::Stop, Reason::DeadlineExceeded),
        // tonic sends this message when a grpc-timeout expires, on the client or on the server.
        Code::Cancelled if status.message().contains("Timeout expired") => {
            (RetryAction::Stop, Reason::DeadlineExceeded)
        }
        Code::OutOfRange | Code::ResourceExhausted => (RetryAction::Stop, Reason::MessageTooLarge),
        Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled | Code::Aborted => (
            if was_never_sent(status) {
                RetryAction::OtherReplica
            } else {
                RetryAction::OutcomeUnknown
            },
            Reason::NodeUnreachable,
        ),
        // The node is too old to know the RPC, or the server is not a shard node.
        _ => (RetryAction::Stop, Reason::Internal),
    };
    NodeRequestError {
        retry,
        error: ApiError::new(reason, message).with_metadata("address", address),
    }
}

/// Whether the connection failed before the request was sent.
fn was_never_sent(status: &Status) -> bool {
    std::iter::successors(status.source(), |&error| error.source()).any(|error| error.is::<tonic::ConnectError>())
}

/// A key in the metadata of an `OUTCOME_UNKNOWN` error. It is set if the last attempt failed because hash slots have
/// moved, so that the caller knows to retry with a newer cluster map.
pub const SLOTS_MOVED_KEY: &str = "slots_moved";

/// A key in the metadata of a deletion's error. It is set if other shard groups may have applied their part.
pub const PARTIALLY_APPLIED_KEY: &str = "partially_applied";

/// Returns whether a retry of the failed request may succeed.
///
/// If a retried write fails with a transient error, an earlier attempt may still have been applied. After a permanent
/// error, no attempt can have been applied, because they all sent the same invalid request.
pub fn is_transient(error: &ApiError) -> bool {
    is_transient_code(error.reason.code())
}

/// Returns whether a request that failed with `code` may succeed if it is retried.
pub fn is_transient_code(code: Code) -> bool {
    !matches!(
        code,
        Code::Ok | Code::InvalidArgument | Code::FailedPrecondition | Code::NotFound
    )
}

/// Returns the error for a shard group that is no longer in the cluster map.
pub(crate) fn group_removed_error(group: GroupId) -> ApiError {
    ApiError::new(
        Reason::SlotsMoved,
        format!("shard group {group} no longer exists: its images are in other groups"),
    )
}

/// Returns the reason of the error of one item in a batch.
pub fn item_error_reason(error: &RpcStatus) -> Option<Reason> {
    reason_of(&Status::with_details(
        error.code.into(),
        &error.message,
        error.encode_to_vec().into(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_errors_are_preserved() {
        let original = ApiError::invalid_field("images[0].id", "must not be empty")
            .with_limit("max-id-bytes", 256)
            .to_status();
        let converted = classify_node_error(&original, "n:1");
        assert_eq!(converted.retry, RetryAction::Stop);
        assert_eq!(converted.error.reason, Reason::InvalidArgument);
        assert_eq!(
            converted.error.fields,
            [("images[0].id".to_owned(), "must not be empty".to_owned())]
        );
        assert_eq!(
            converted.error.metadata,
            [("limit_name", "max-id-bytes".to_owned()), ("limit", "256".to_owned())]
        );
    }

    #[test]
    fn the_leader_is_read_from_the_hint() {
        let hint = |error: ApiError| classify_node_error(&error.to_status(), "n:1").retry;
        let error = ApiError::new(Reason::NotLeader, "no");
        assert_eq!(hint(error.clone()), RetryAction::Leader(None));
        assert_eq!(
            hint(error.clone().with_metadata("leader_node_id", 0)),
            RetryAction::Leader(None)
        );
        assert_eq!(
            hint(error.clone().with_metadata("leader_node_id", "x")),
            RetryAction::Leader(None)
        );
        let leader = LeaderAddress {
            node_id: 7,
            address: Some("m:2".to_owned()),
        };
        assert_eq!(
            hint(
                error
                    .with_metadata("leader_node_id", 7)
                    .with_metadata("leader_address", "m:2")
            ),
            RetryAction::Leader(Some(leader))
        );
    }

    #[test]
    fn transport_errors_are_classified() {
        let cases = [
            (
                Status::unavailable("connection reset"),
                RetryAction::OutcomeUnknown,
                Reason::NodeUnreachable,
            ),
            (
                Status::unknown("transport error"),
                RetryAction::OutcomeUnknown,
                Reason::NodeUnreachable,
            ),
            (
                Status::cancelled("Timeout expired"),
                RetryAction::Stop,
                Reason::DeadlineExceeded,
            ),
            (
                Status::deadline_exceeded("late"),
                RetryAction::Stop,
                Reason::DeadlineExceeded,
            ),
            (
                Status::out_of_range("message too large"),
                RetryAction::Stop,
                Reason::MessageTooLarge,
            ),
            (Status::unimplemented("what?"), RetryAction::Stop, Reason::Internal),
        ];
        for (status, retry, reason) in cases {
            let converted = classify_node_error(&status, "n:1");
            assert_eq!((converted.retry, converted.error.reason), (retry, reason), "{status:?}");
        }
        let connect_error = Status::from_error(Box::new(tonic::ConnectError("refused".into())));
        assert_eq!(
            classify_node_error(&connect_error, "n:1").retry,
            RetryAction::OtherReplica
        );
    }

    #[test]
    fn errors_name_fields_of_the_clients_request() {
        let original = ApiError::invalid_field_with_reason(Reason::InvalidImage, "content", "is damaged")
            .with_metadata("format", "PNG");
        let converted = with_field_path(original.to_rpc_status(), "images[3]");
        assert_eq!(
            (converted.code, converted.message.as_str()),
            (Code::InvalidArgument as i32, "content is damaged")
        );
        assert_eq!(
            converted.get_details_bad_request().unwrap().field_violations[0].field,
            "images[3].content"
        );
        let info = converted.get_details_error_info().unwrap();
        assert_eq!(
            (info.reason.as_str(), info.metadata["format"].as_str()),
            ("INVALID_IMAGE", "PNG")
        );
        let without_fields = ApiError::new(Reason::Overloaded, "busy").to_rpc_status();
        assert_eq!(with_field_path(without_fields.clone(), "image"), without_fields);
    }
}
