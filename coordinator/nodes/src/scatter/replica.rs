//! Sends reads that any replica can serve. A read goes to the preferred replica first. If that replica is slow, a
//! hedged request goes to a second replica. After a failure, the next replica is tried.

use std::pin::pin;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::GroupId;
use omma_common::retry::Backoff;
use tokio::time::Instant;

use super::hedge::HedgeDelay;
use super::retry_budget::RetryBudget;
use crate::cluster_map::ClusterCache;
use crate::error::{NodeRequestError, RetryAction, group_removed_error};
use crate::metrics::HEDGED_REQUESTS;
use crate::node_client::NodeRequest;

/// Sends `request` to a replica of `group`. If all replicas fail, retries them while `budget` lasts. `request` must be
/// a read, because it may be sent more than once.
///
/// # Errors
/// Fails if no replica responds in time, or if one rejects the request.
pub async fn send_to_replica<R: NodeRequest>(
    cluster: &ClusterCache,
    hedge: &HedgeDelay,
    group: GroupId,
    mut budget: RetryBudget,
    request: R,
) -> Result<R::Response, ApiError> {
    let deadline = budget.deadline;
    let mut backoff = Backoff::for_internal_rpcs();
    let last_error = loop {
        let map = cluster.map().await?;
        if map.replicas(group).is_empty() {
            return Err(group_removed_error(group));
        }

        let nodes = cluster.preferred_replicas(&map, group);
        let map = &map;
        let request = &request;
        let attempts = nodes
            .iter()
            .map(|node| node.send(deadline, map.prepare_request(request)));
        let last_error = match race(attempts, deadline, hedge).await {
            Ok(response) => return Ok(response),
            // A retry in this group cannot help: the error is permanent, or the images have moved to another group.
            Err(Some(NodeRequestError {
                retry: RetryAction::Stop | RetryAction::RefreshMap,
                error,
            })) => return Err(error),
            Err(error) => error,
        };

        let pause = cluster.wait_for_new_map(&mut backoff, budget.retry_deadline);
        if !budget.wait_for_retry(pause).await {
            break last_error;
        }
    };

    let cause = last_error.map_or_else(|| "no replica is known".to_owned(), |failure| failure.error.message);
    let message = format!("no replica of shard group {group} is available: {cause}");
    Err(ApiError::new(Reason::GroupUnavailable, message).with_metadata("group_id", group))
}

/// Returns the first successful response. Starts the first attempt immediately, one more after the hedge delay, and
/// another after each failure. Returns `Err(None)` if `attempts` is empty.
async fn race<T>(
    mut attempts: impl Iterator<Item = impl Future<Output = Result<T, NodeRequestError>>>,
    deadline: Deadline,
    hedge: &HedgeDelay,
) -> Result<T, Option<NodeRequestError>> {
    let mut in_flight: FuturesUnordered<_> = attempts.next().map(timed).into_iter().collect();
    let mut delay = pin!(tokio::time::sleep_until(deadline.capped_at(hedge.delay()).instant()).fuse());
    let mut last_error: Option<NodeRequestError> = None;
    loop {
        tokio::select! {
            biased;
            outcome = in_flight.next() => match outcome {
                None => return Err(last_error),
                Some((started, Ok(response))) => {
                    hedge.record_latency(started.elapsed());
                    return Ok(response);
                }
                Some((_, Err(error))) if error.is_caused_by_request() => return Err(Some(error)),
                Some((_, Err(error))) => {
                    // `RefreshMap` means that resharding has moved the images to another group. Do not overwrite that
                    // error: the caller can succeed with a newer cluster map, even if the other replicas are down.
                    let needs_new_map =
                        last_error.as_ref().is_some_and(|error| error.retry == RetryAction::RefreshMap);
                    if !needs_new_map {
                        last_error = Some(error);
                    }
                    if let Some(next_attempt) = attempts.next() {
                        in_flight.push(timed(next_attempt));
                    }
                }
            },
            () = &mut delay => {
                if let Some(hedged_attempt) = attempts.next() {
                    HEDGED_REQUESTS.inc();
                    in_flight.push(timed(hedged_attempt));
                }
            }
        }
    }
}

/// Awaits `future`, and returns its start time and output.
async fn timed<T>(future: impl Future<Output = T>) -> (Instant, T) {
    (Instant::now(), future.await)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const FOREVER: Duration = Duration::from_secs(3600);

    fn node_error(retry: RetryAction) -> NodeRequestError {
        let reason = if retry == RetryAction::Stop {
            Reason::InvalidArgument
        } else {
            Reason::NodeUnreachable
        };
        NodeRequestError {
            retry,
            error: ApiError::new(reason, "x"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_damaged_or_overloaded_replica_is_skipped() {
        let attempt =
            |response: Result<u32, Reason>| async move { response.map_err(|reason| ApiError::new(reason, "x").into()) };
        let deadline = Deadline::after(Duration::from_secs(10));
        let hedge = HedgeDelay::default();
        let nodes = vec![Err(Reason::DataLoss), Err(Reason::Overloaded), Ok(3)];
        assert_eq!(race(nodes.into_iter().map(attempt), deadline, &hedge).await.unwrap(), 3);
        let error = race([attempt(Err(Reason::DataLoss))].into_iter(), deadline, &hedge)
            .await
            .unwrap_err()
            .unwrap();
        assert_eq!(error.error.reason, Reason::DataLoss);
    }

    /// Races fake replicas, each with a latency and a result. Returns the outcome and the elapsed time.
    async fn run_race(
        nodes: Vec<(Duration, Result<u32, RetryAction>)>,
    ) -> (Result<u32, Option<RetryAction>>, Duration) {
        let started = Instant::now();
        let hedge = HedgeDelay::default();
        let attempt = |(wait, response): (Duration, Result<u32, RetryAction>)| async move {
            tokio::time::sleep(wait).await;
            response.map_err(node_error)
        };
        let result = race(
            nodes.into_iter().map(attempt),
            Deadline::after(Duration::from_secs(10)),
            &hedge,
        )
        .await;
        (
            result.map_err(|failure| failure.map(|failure| failure.retry)),
            started.elapsed(),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_replica_is_hedged_once() {
        let (result, elapsed) = run_race(vec![
            (FOREVER, Ok(1)),
            (Duration::from_millis(5), Ok(2)),
            (Duration::ZERO, Ok(3)),
        ])
        .await;
        assert_eq!(result, Ok(2));
        assert_eq!(elapsed, HedgeDelay::default().delay() + Duration::from_millis(5));
    }

    #[tokio::test(start_paused = true)]
    async fn the_next_replica_is_tried_immediately_after_a_failure() {
        let nodes = vec![
            (Duration::ZERO, Err(RetryAction::OtherReplica)),
            (Duration::ZERO, Err(RetryAction::OutcomeUnknown)),
            (Duration::ZERO, Ok(3)),
        ];
        assert_eq!(run_race(nodes).await, (Ok(3), Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stale_map_error_takes_precedence_over_unreachable_nodes() {
        for nodes in [
            [RetryAction::RefreshMap, RetryAction::OutcomeUnknown],
            [RetryAction::OtherReplica, RetryAction::RefreshMap],
        ] {
            let nodes = nodes.map(|action| (Duration::ZERO, Err(action))).to_vec();
            assert_eq!(run_race(nodes).await.0, Err(Some(RetryAction::RefreshMap)));
        }
        let nodes = vec![(Duration::ZERO, Err(RetryAction::RefreshMap)), (Duration::ZERO, Ok(2))];
        assert_eq!(run_race(nodes).await.0, Ok(2), "a lagging replica is skipped");
    }

    #[tokio::test(start_paused = true)]
    async fn the_race_fails_on_a_permanent_error_or_when_no_replica_remains() {
        let nodes = vec![(Duration::ZERO, Err(RetryAction::Stop)), (Duration::ZERO, Ok(2))];
        assert_eq!(run_race(nodes).await.0, Err(Some(RetryAction::Stop)));
        assert_eq!(run_race(vec![]).await.0, Err(None));
        let nodes = vec![
            (Duration::ZERO, Err(RetryAction::OutcomeUnknown)),
            (Duration::ZERO, Err(RetryAction::OtherReplica)),
        ];
        assert_eq!(run_race(nodes).await.0, Err(Some(RetryAction::OtherReplica)));
    }
}
