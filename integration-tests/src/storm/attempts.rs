//! Retries a request until it is answered, and tracks whether it may have had an effect.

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

/// Time limit of one attempt, also its gRPC deadline.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Time limit of all attempts.
const PATIENCE: Duration = Duration::from_secs(4);

/// Outcome of a request.
#[derive(Debug)]
pub(super) enum RequestOutcome<T> {
    Answered(T),
    /// Every attempt was refused with the promise that it had no effect.
    Refused,
    /// An attempt may have had an effect, or may still have one.
    Unknown,
    /// An attempt was refused for a reason that faults do not explain.
    Unexplained(Status),
}

/// Whether `reason` promises that a write had no effect.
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

/// Repeats `call`, each time with a random coordinator, until it is answered or the time is over.
pub(super) async fn retry<T, F, W>(clients: &[Client], rng: &mut StdRng, call: F) -> RequestOutcome<T>
where
    F: Fn(Client) -> W,
    W: Future<Output = Result<T, Status>>,
{
    let begin = Instant::now();
    let mut unknown = false;
    loop {
        let client = clients[rng.random_range(0..clients.len())].clone();
        // The gRPC deadline is shorter. This one is for a coordinator that does not keep it.
        let answer = timeout(2 * ATTEMPT_TIMEOUT, call(client)).await;
        let status = match answer {
            Ok(Ok(answer)) => return RequestOutcome::Answered(answer),
            Ok(Err(status)) => status,
            Err(_) => Status::deadline_exceeded("the test's own patience is over"),
        };
        unknown |= !reason_of(&status).is_some_and(had_no_effect);
        if !is_retryable(status.code()) && status.code() != tonic::Code::Unknown {
            return RequestOutcome::Unexplained(status);
        }
        if begin.elapsed() > PATIENCE {
            return if unknown {
                RequestOutcome::Unknown
            } else {
                RequestOutcome::Refused
            };
        }
        sleep(Duration::from_millis(rng.random_range(10..80))).await;
    }
}

/// A message with the deadline of an attempt.
pub(super) fn request<M>(message: M) -> Request<M> {
    let mut request = Request::new(message);
    request.set_timeout(ATTEMPT_TIMEOUT);
    request
}

/// The answer to a request with one image. The error of the image becomes that of the call.
pub(super) fn of_one(answer: Response<UpsertImagesResponse>) -> Result<UpsertImagesResponse, Status> {
    let answer = answer.into_inner();
    match answer
        .results
        .first()
        .and_then(|r| r.error.as_ref())
        .filter(|e| e.code != 0)
    {
        None => Ok(answer),
        Some(error) => Err(status_of(error)),
    }
}

/// Sends one update. An absent image and an unmet condition are answers, and its other errors become those of the call.
pub(super) async fn update_one(
    client: Client,
    update: UpdateAttributesRequest,
) -> Result<UpdateAttributesResponse, Status> {
    let answer = client.images().update_attributes(request(update)).await?.into_inner();
    let error = answer
        .results
        .first()
        .and_then(|result| result.error.as_ref())
        .map(status_of);
    let is_answer = |error: &Status| matches!(reason_of(error), Some(Reason::ImageNotFound | Reason::ConditionNotMet));
    error.filter(|error| !is_answer(error)).map_or(Ok(answer), Err)
}

fn status_of(error: &RpcStatus) -> Status {
    use tonic_types::StatusExt;
    Status::with_error_details(tonic::Code::from(error.code), &error.message, error.get_error_details())
}
