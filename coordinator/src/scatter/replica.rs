//! Calls that any replica of a group can serve. The best replica is asked first, a second one if the first is slow, and
//! the next one at once if a call fails.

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
use crate::context::Coordinator;
use crate::error::{CallError, RetryAction, group_removed};
use crate::metrics::HEDGES;
use crate::node_client::{CallKind, NodeRequest};

/// Sends `request` to a replica of `group`. If none can answer, tries all again while `budget` lasts. `request` must be a
/// read, because it may be sent more than once.
pub(crate) async fn call_replica<R: NodeRequest>(
    coordinator: &Coordinator,
    group: GroupId,
    mut budget: RetryBudget,
    request: R,
) -> Result<R::Response, ApiError> {
    let cluster = &coordinator.cluster;
    let deadline = budget.deadline;
    let hedge = if R::KIND == CallKind::Lookup {
        &coordinator.lookup_hedge
    } else {
        &coordinator.search_hedge
    };
    let mut backoff = Backoff::in_cluster();
    let last = loop {
        let map = cluster.map().await?;
        if map.replicas(group).is_empty() {
            return Err(group_removed(group));
        }
        let nodes = cluster.by_preference(&map, group);
        let map = &map;
        let request = &request;
        let calls = nodes.iter().map(|node| node.call(deadline, map.for_attempt(request)));
        let last = match race(calls, deadline, hedge).await {
            Ok(answer) => return Ok(answer),
            // Every replica reports this, so the map is outdated.
            Err(Some(CallError {
                next: RetryAction::Stop | RetryAction::Moved,
                error,
            })) => return Err(error),
            Err(error) => error,
        };
        let pause = cluster.wait_for_new_map(&mut backoff, budget.until);
        if !budget.after_failure(pause).await {
            break last;
        }
    };
    let why = last.map_or_else(|| "no replica is known".to_owned(), |e| e.error.message);
    let text = format!("no replica of shard group {group} could answer: {why}");
    Err(ApiError::new(Reason::GroupUnavailable, text).with("group_id", group))
}

/// Starts the calls in order: the second one too if the first is slow, and the next one whenever a call fails.
/// `Err(None)`: there were no calls.
async fn race<T>(
    mut calls: impl Iterator<Item = impl Future<Output = Result<T, CallError>>>,
    deadline: Deadline,
    hedge: &HedgeDelay,
) -> Result<T, Option<CallError>> {
    let mut asked: FuturesUnordered<_> = calls.next().map(timed).into_iter().collect();
    let mut delay = pin!(tokio::time::sleep_until(deadline.within(hedge.now()).instant()).fuse());
    let mut last: Option<CallError> = None;
    loop {
        tokio::select! {
            biased;
            answer = asked.next() => match answer {
                None => return Err(last),
                Some((begun, Ok(answer))) => {
                    hedge.learn(begun.elapsed());
                    return Ok(answer);
                }
                // The request is at fault, and not this replica.
                Some((_, Err(error))) if error.next == RetryAction::Stop
                    && !matches!(error.error.reason, Reason::Overloaded | Reason::DataLoss | Reason::Internal) =>
                {
                    return Err(Some(error));
                }
                Some((_, Err(error))) => {
                    // "Slots have moved" says more, because a newer map solves it, even if other nodes are unreachable.
                    last = last.filter(|error| error.next == RetryAction::Moved).or(Some(error));
                    asked.extend(calls.next().map(timed));
                }
            },
            () = &mut delay => {
                if let Some(second) = calls.next() {
                    HEDGES.inc();
                    asked.push(timed(second));
                }
            }
        }
    }
}

/// When `call` began, and its answer.
async fn timed<T>(call: impl Future<Output = T>) -> (Instant, T) {
    (Instant::now(), call.await)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const FOR_EVER: Duration = Duration::from_secs(3600);

    fn failed(next: RetryAction) -> CallError {
        let reason = if next == RetryAction::Stop {
            Reason::InvalidArgument
        } else {
            Reason::NodeUnreachable
        };
        CallError {
            next,
            error: ApiError::new(reason, "x"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_damaged_or_busy_replica_is_passed_over() {
        let call = |answer: Result<u32, Reason>| async move { answer.map_err(|r| ApiError::new(r, "x").into()) };
        let deadline = Deadline::after(Duration::from_secs(10));
        let hedge = HedgeDelay::default();
        let nodes = vec![Err(Reason::DataLoss), Err(Reason::Overloaded), Ok(3)];
        assert_eq!(race(nodes.into_iter().map(call), deadline, &hedge).await.unwrap(), 3);
        let error = race([call(Err(Reason::DataLoss))].into_iter(), deadline, &hedge)
            .await
            .unwrap_err()
            .unwrap();
        assert_eq!(error.error.reason, Reason::DataLoss);
    }

    /// Races nodes, each given by its delay and its answer.
    async fn raced(nodes: Vec<(Duration, Result<u32, RetryAction>)>) -> (Result<u32, Option<RetryAction>>, Duration) {
        let begun = Instant::now();
        let hedge = HedgeDelay::default();
        let call = |(wait, answer): (Duration, Result<u32, RetryAction>)| async move {
            tokio::time::sleep(wait).await;
            answer.map_err(failed)
        };
        let got = race(
            nodes.into_iter().map(call),
            Deadline::after(Duration::from_secs(10)),
            &hedge,
        )
        .await;
        (got.map_err(|e| e.map(|e| e.next)), begun.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_replica_is_hedged_once() {
        let (got, took) = raced(vec![
            (FOR_EVER, Ok(1)),
            (Duration::from_millis(5), Ok(2)),
            (Duration::ZERO, Ok(3)),
        ])
        .await;
        assert_eq!(got, Ok(2));
        assert_eq!(took, HedgeDelay::default().now() + Duration::from_millis(5));
    }

    #[tokio::test(start_paused = true)]
    async fn the_next_is_asked_at_once_when_one_fails() {
        let nodes = vec![
            (Duration::ZERO, Err(RetryAction::OtherReplica)),
            (Duration::ZERO, Err(RetryAction::Unknown)),
            (Duration::ZERO, Ok(3)),
        ];
        assert_eq!(raced(nodes).await, (Ok(3), Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn moved_slots_take_precedence_over_unreachable_nodes() {
        for nodes in [
            [RetryAction::Moved, RetryAction::Unknown],
            [RetryAction::OtherReplica, RetryAction::Moved],
        ] {
            let nodes = nodes.map(|next| (Duration::ZERO, Err(next))).to_vec();
            assert_eq!(raced(nodes).await.0, Err(Some(RetryAction::Moved)));
        }
        let nodes = vec![(Duration::ZERO, Err(RetryAction::Moved)), (Duration::ZERO, Ok(2))];
        assert_eq!(raced(nodes).await.0, Ok(2), "one that lags is passed over");
    }

    #[tokio::test(start_paused = true)]
    async fn a_final_error_or_a_round_without_nodes_ends_the_race() {
        let nodes = vec![(Duration::ZERO, Err(RetryAction::Stop)), (Duration::ZERO, Ok(2))];
        assert_eq!(raced(nodes).await.0, Err(Some(RetryAction::Stop)));
        assert_eq!(raced(vec![]).await.0, Err(None));
        let nodes = vec![
            (Duration::ZERO, Err(RetryAction::Unknown)),
            (Duration::ZERO, Err(RetryAction::OtherReplica)),
        ];
        assert_eq!(raced(nodes).await.0, Err(Some(RetryAction::OtherReplica)));
    }
}
