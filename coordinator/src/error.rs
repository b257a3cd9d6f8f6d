//! Maps the errors of calls to shard nodes: what to do next, and what to tell the client.

use std::error::Error;

use omma_common::error::{ApiError, Reason, metadata_of, reason_of};
use omma_common::ids::{GroupId, NodeId};
use omma_proto::RpcStatus;
use prost::Message;
use tonic::{Code, Status};
use tonic_types::{FieldViolation, RpcStatusExt, StatusExt};

/// The leader that a node named.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeaderAddress {
    pub(crate) node_id: NodeId,
    /// `host:port`, if the node gave it.
    pub(crate) address: Option<String>,
}

/// What to do after a failed call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RetryAction {
    /// Call the leader, if the node named it. Nothing took effect.
    Leader(Option<LeaderAddress>),
    /// Call another replica, or the same one later. Nothing took effect.
    OtherReplica,
    /// As `OtherReplica`, but a write may have taken effect: repeat it only with the same request id.
    Unknown,
    /// Slots have moved to another group or are moving now: retry with a newer map. Nothing took effect.
    Moved,
    /// Return the error: another try would fail the same way.
    Stop,
}

/// A failed call to a shard node.
#[derive(Debug, Clone)]
pub(crate) struct CallError {
    /// What to do next.
    pub(crate) next: RetryAction,
    /// The error for the client if no retry succeeds.
    pub(crate) error: ApiError,
}

impl From<ApiError> for CallError {
    fn from(error: ApiError) -> Self {
        let next = match error.reason {
            Reason::NotLeader => RetryAction::Leader(leader_in(&error)),
            Reason::UnknownGroup
            | Reason::GroupUnavailable
            | Reason::NodeUnreachable
            | Reason::ClusterForming
            | Reason::SchemaChanged
            | Reason::ModelNotReady
            | Reason::ShuttingDown => RetryAction::OtherReplica,
            Reason::OutcomeUnknown => RetryAction::Unknown,
            Reason::SlotsMoved => RetryAction::Moved,
            _ => RetryAction::Stop,
        };
        Self { next, error }
    }
}

fn leader_in(error: &ApiError) -> Option<LeaderAddress> {
    let told = |fact: &str| {
        error
            .metadata
            .iter()
            .find(|(key, _)| *key == fact)
            .map(|(_, value)| value)
    };
    let node_id = told("leader_node_id")?.parse().ok().filter(|id| *id != 0)?;
    Some(LeaderAddress {
        node_id,
        address: told("leader_address").filter(|address| !address.is_empty()).cloned(),
    })
}

/// Classifies the status with which a call to `address` failed.
pub(crate) fn classify(status: &Status, address: &str) -> CallError {
    match reason_of(status) {
        Some(reason) => node_error(reason, status).into(),
        None => transport(status, address),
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

/// A node's error, unchanged.
fn node_error(reason: Reason, status: &Status) -> ApiError {
    let mut error = ApiError::new(reason, status.message());
    if let Some(bad) = status.get_details_bad_request() {
        error.fields = bad
            .field_violations
            .into_iter()
            .map(|v| (v.field, v.description))
            .collect();
    }
    error.metadata = FORWARDED_METADATA
        .iter()
        .filter_map(|key| Some((*key, metadata_of(status, key)?)))
        .collect();
    error
}

/// A node's error for one image, with its field moved under `path`, as the client knows it.
pub(crate) fn with_field_path(status: RpcStatus, path: &str) -> RpcStatus {
    let mut details = status.get_error_details();
    let Some(bad) = details.bad_request().cloned() else {
        return status;
    };
    let under = |v: FieldViolation| FieldViolation::new(format!("{path}.{}", v.field), v.description);
    details.set_bad_request(bad.field_violations.into_iter().map(under).collect::<Vec<_>>());
    let with_path = Status::with_error_details(Code::from_i32(status.code), &status.message, details);
    // tonic's details are the encoded google.rpc.Status.
    RpcStatus::decode(with_path.details()).unwrap_or(status)
}

/// A status that does not come from an Omma process: the connection failed, or gRPC refused the call.
fn transport(status: &Status, address: &str) -> CallError {
    let message = match status.code() {
        Code::OutOfRange => {
            format!("the data for or from shard node {address} do not fit into a message: ask for fewer images")
        }
        _ => format!("shard node {address}: {}", status.message()),
    };
    let (next, reason) = match status.code() {
        Code::DeadlineExceeded => (RetryAction::Stop, Reason::DeadlineExceeded),
        // tonic's message when a grpc-timeout has passed, on either side.
        Code::Cancelled if status.message().contains("Timeout expired") => {
            (RetryAction::Stop, Reason::DeadlineExceeded)
        }
        Code::OutOfRange | Code::ResourceExhausted => (RetryAction::Stop, Reason::MessageTooLarge),
        Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled | Code::Aborted => (
            if never_sent(status) {
                RetryAction::OtherReplica
            } else {
                RetryAction::Unknown
            },
            Reason::NodeUnreachable,
        ),
        // An older node that does not know the call, or a server that is not a shard node.
        _ => (RetryAction::Stop, Reason::Internal),
    };
    CallError {
        next,
        error: ApiError::new(reason, message).with("address", address),
    }
}

/// Whether the connection failed before the request was sent.
fn never_sent(status: &Status) -> bool {
    std::iter::successors(status.source(), |&error| error.source()).any(|error| error.is::<tonic::ConnectError>())
}

/// The group no longer exists in the map.
pub(crate) fn group_removed(group: GroupId) -> ApiError {
    ApiError::new(
        Reason::SlotsMoved,
        format!("shard group {group} no longer exists: its images are in other groups"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ommas_errors_are_kept() {
        let sent = ApiError::field("images[0].id", "must not be empty")
            .with_limit("max-id-bytes", 256)
            .to_status();
        let got = classify(&sent, "n:1");
        assert_eq!(got.next, RetryAction::Stop);
        assert_eq!(got.error.reason, Reason::InvalidArgument);
        assert_eq!(
            got.error.fields,
            [("images[0].id".to_owned(), "must not be empty".to_owned())]
        );
        assert_eq!(
            got.error.metadata,
            [("limit_name", "max-id-bytes".to_owned()), ("limit", "256".to_owned())]
        );
    }

    #[test]
    fn the_leader_is_read_from_the_hint() {
        let hint = |e: ApiError| classify(&e.to_status(), "n:1").next;
        let error = ApiError::new(Reason::NotLeader, "no");
        assert_eq!(hint(error.clone()), RetryAction::Leader(None));
        assert_eq!(hint(error.clone().with("leader_node_id", 0)), RetryAction::Leader(None));
        assert_eq!(
            hint(error.clone().with("leader_node_id", "x")),
            RetryAction::Leader(None)
        );
        let leader = LeaderAddress {
            node_id: 7,
            address: Some("m:2".to_owned()),
        };
        assert_eq!(
            hint(error.with("leader_node_id", 7).with("leader_address", "m:2")),
            RetryAction::Leader(Some(leader))
        );
    }

    #[test]
    fn transport_errors_may_have_written() {
        let cases = [
            (
                Status::unavailable("connection reset"),
                RetryAction::Unknown,
                Reason::NodeUnreachable,
            ),
            (
                Status::unknown("transport error"),
                RetryAction::Unknown,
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
        for (status, next, reason) in cases {
            let got = classify(&status, "n:1");
            assert_eq!((got.next, got.error.reason), (next, reason), "{status:?}");
        }
        let refused = Status::from_error(Box::new(tonic::ConnectError("refused".into())));
        assert_eq!(classify(&refused, "n:1").next, RetryAction::OtherReplica);
    }

    #[test]
    fn errors_name_fields_of_the_clients_request() {
        let sent = ApiError::bad_field(Reason::InvalidImage, "picture", "is damaged").with("format", "PNG");
        let got = with_field_path(sent.to_rpc_status(), "images[3]");
        assert_eq!(
            (got.code, got.message.as_str()),
            (Code::InvalidArgument as i32, "picture is damaged")
        );
        assert_eq!(
            got.get_details_bad_request().unwrap().field_violations[0].field,
            "images[3].picture"
        );
        let info = got.get_details_error_info().unwrap();
        assert_eq!(
            (info.reason.as_str(), info.metadata["format"].as_str()),
            ("INVALID_IMAGE", "PNG")
        );
        let plain = ApiError::new(Reason::Overloaded, "busy").to_rpc_status();
        assert_eq!(with_field_path(plain.clone(), "image"), plain);
    }
}
