//! Retries a request until it succeeds, and tracks whether a failed request may have taken effect.

use std::time::Duration;

use omma_common::error::{Reason, reason_of};
use omma_proto::RpcStatus;
use omma_proto::v1::{UpdateAttributesRequest, UpdateAttributesResponse, UpsertImagesResponse};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Request, Response, Status};
use tonic_types::RpcStatusExt;

use crate::client::{Client, is_retryable};

/// The gRPC deadline of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// The time after which no further attempt is started.
const RETRY_TIMEOUT: Duration = Duration::from_secs(4);

/// Outcome of a request.
#[derive(Debug)]
pub(super) enum RequestOutcome<T> {
    Success(T),
    /// Every attempt failed with an error that guarantees that it had no effect.
    Rejected,
    /// An attempt may have had an effect, or may still have one.
    Unknown,
    /// An attempt failed with an error that the injected faults cannot explain.
    UnexpectedError(Status),
}

/// Returns whether `reason` guarantees that a write had no effect.
fn had_no_effect(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::NotLeader
            | Reason::UnknownGroup
            | Reason::SlotsMoved
            | Reason::GroupUnavailable
            | Reason::PartialResult
            | Reason::ClusterForming
            | Reason::ShuttingDown
            | Reason::Overloaded
            | Reason::IndexBehind
            | Reason::DiskFull
            | Reason::MemoryFull
    )
}

/// Calls `send` with random coordinators, until it succeeds or [`RETRY_TIMEOUT`] expires.
pub(super) async fn retry<T, F, W>(clients: &[Client], rng: &mut StdRng, send: F) -> RequestOutcome<T>
where
    F: Fn(Client) -> W,
    W: Future<Output = Result<T, Status>>,
{
    let started_at = Instant::now();
    let mut may_have_applied = false;
    loop {
        let client = clients[rng.random_range(0..clients.len())].clone();
        // This longer timeout only fires if the coordinator ignores the gRPC deadline.
        let response = timeout(2 * ATTEMPT_TIMEOUT, send(client)).await;
        let status = match response {
            Ok(Ok(response)) => return RequestOutcome::Success(response),
            Ok(Err(status)) => status,
            Err(_) => Status::deadline_exceeded("client-side timeout"),
        };
        may_have_applied |= !reason_of(&status).is_some_and(had_no_effect);
        if !is_retryable(status.code()) && status.code() != tonic::Code::Unknown {
            return RequestOutcome::UnexpectedError(status);
        }
        if started_at.elapsed() > RETRY_TIMEOUT {
            return if may_have_applied {
                RequestOutcome::Unknown
            } else {
                RequestOutcome::Rejected
            };
        }
        sleep(Duration::from_millis(rng.random_range(10..80))).await;
    }
}

/// Wraps `message` in a request with the deadline of one attempt.
pub(super) fn request<M>(message: M) -> Request<M> {
    let mut request = Request::new(message);
    request.set_timeout(ATTEMPT_TIMEOUT);
    request
}

/// Unwraps the response to a single-image upsert, and turns a per-image error into an `Err`.
pub(super) fn check_single_upsert(response: Response<UpsertImagesResponse>) -> Result<UpsertImagesResponse, Status> {
    let response = response.into_inner();
    match response
        .results
        .first()
        .and_then(|result| result.error.as_ref())
        .filter(|error| error.code != 0)
    {
        None => Ok(response),
        Some(error) => Err(to_status(error)),
    }
}

/// Sends a single update. Per-image errors become an `Err`, except for a missing image and an unmet condition, which
/// are valid results.
pub(super) async fn update_one(
    client: Client,
    update: UpdateAttributesRequest,
) -> Result<UpdateAttributesResponse, Status> {
    let response = client.images().update_attributes(request(update)).await?.into_inner();
    let error = response
        .results
        .first()
        .and_then(|result| result.error.as_ref())
        .map(to_status);
    match error {
        Some(error) if !matches!(reason_of(&error), Some(Reason::ImageNotFound | Reason::ConditionNotMet)) => {
            Err(error)
        }
        _ => Ok(response),
    }
}

fn to_status(error: &RpcStatus) -> Status {
    use tonic_types::StatusExt;
    Status::with_error_details(tonic::Code::from(error.code), &error.message, error.get_error_details())
}
