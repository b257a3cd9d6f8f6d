// A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use std::sync::Arc;

use super::state::LastServed;
use super::*;

const UNLIMITED: usize = usize::MAX;

fn flow(client: u64) -> Lane {
    Flow {
        tenant: client,
        is_urgent: true,
    }
    .into()
}

fn in_seconds(seconds: u64) -> Deadline {
    Deadline::after(Duration::from_secs(seconds))
}

fn pop_one<T>(queue: &FairQueue<T>) -> (Lane, T) {
    queue.pop(1, Duration::ZERO).unwrap().pop().unwrap()
}

/// Takes an entry and marks it as done.
fn serve_next<T>(queue: &FairQueue<T>) -> T {
    let (flow, entry) = pop_one(queue);
    queue.finish(flow, Duration::ZERO);
    entry
}

fn ahead<T>(queue: &FairQueue<T>, client: u64) -> usize {
    queue.entries_ahead(flow(client), in_seconds(60))
}

#[test]
fn flows_are_served_in_turn() {
    let queue = FairQueue::new(UNLIMITED);
    for n in 0..4 {
        queue.push(flow(1), in_seconds(60), (1, n));
    }
    assert_eq!((ahead(&queue, 1), ahead(&queue, 2)), (4, 0));
    assert_eq!(queue.sum_over_lanes(|_, length| length), 4);
    queue.push(flow(2), in_seconds(60), (2, 0));
    queue.push(flow(3), in_seconds(60), (3, 0));
    assert_eq!((ahead(&queue, 1), ahead(&queue, 2), ahead(&queue, 4)), (4, 1, 0));
    let order: Vec<_> = (0..6).map(|_| serve_next(&queue)).collect();
    assert_eq!(order, [(1, 0), (2, 0), (3, 0), (1, 1), (1, 2), (1, 3)]);
}

#[test]
fn the_client_with_the_least_in_progress_is_next() {
    let queue = FairQueue::new(UNLIMITED);
    for n in 0..4 {
        queue.push(flow(1), in_seconds(60), (1, n));
    }
    let first = pop_one(&queue);
    assert_eq!((ahead(&queue, 1), ahead(&queue, 2)), (3, 0));
    queue.push(flow(2), in_seconds(60), (2, 0));
    queue.push(flow(2), in_seconds(60), (2, 1));
    // Client 2 has nothing in progress at first; then both have one, and client 1 was first in line.
    let order: Vec<_> = (0..3).map(|_| pop_one(&queue).1).collect();
    assert_eq!((first.1, &order[..]), ((1, 0), &[(2, 0), (1, 1), (2, 1)][..]));
}

#[test]
fn one_client_never_occupies_all_threads() {
    let queue = Arc::new(FairQueue::new(2));
    for n in 0..4 {
        queue.push(flow(1), in_seconds(60), n);
    }
    queue.push(
        Flow {
            tenant: 1,
            is_urgent: false,
        }
        .into(),
        in_seconds(60),
        4,
    );
    let taken = queue.pop(9, Duration::ZERO).unwrap();
    assert_eq!(taken.len(), 2, "writes and queries share one limit");
    let other = queue.clone();
    let waiting = std::thread::spawn(move || pop_one(&other).1);
    std::thread::sleep(Duration::from_millis(20));
    assert!(!waiting.is_finished());
    queue.push(flow(2), in_seconds(60), 9);
    assert_eq!(waiting.join().unwrap(), 9);
    let other = queue.clone();
    let waiting = std::thread::spawn(move || pop_one(&other).1);
    std::thread::sleep(Duration::from_millis(20));
    assert!(!waiting.is_finished());
    queue.finish(flow(1), Duration::ZERO);
    assert!(waiting.join().unwrap() < 5);
}

/// Takes all entries that may be taken at `now`, and returns their clients.
fn take_all(state: &mut State<u32>, max_per_client: usize, now: Instant) -> Vec<u64> {
    std::iter::from_fn(|| state.take(max_per_client, now, &|_| true))
        .map(|(lane, _)| lane.flow.tenant)
        .collect()
}

fn state_with(clients: &[(u64, u32)]) -> State<u32> {
    let mut state = FairQueue::new(UNLIMITED).state.into_inner();
    for &(client, entries) in clients {
        for n in 0..entries {
            state.push(flow(client), in_seconds(60), n);
        }
    }
    state
}

#[test]
fn a_flood_leaves_a_thread_free_while_others_are_active() {
    let start = Instant::now();
    let after = |millis| start + Duration::from_millis(millis);
    // The only active client gets the full limit.
    assert_eq!(take_all(&mut state_with(&[(1, 9)]), 4, start), [1; 4]);
    // The limit is one lower for a second after another client was served.
    let mut state = state_with(&[(2, 1), (1, 9)]);
    assert_eq!(take_all(&mut state, 4, start), [2, 1, 1, 1]);
    assert_eq!(take_all(&mut state, 4, after(999)), [0; 0]);
    assert_eq!(take_all(&mut state, 4, after(1000)), [1]);
    // The limit is never below one.
    let mut state = state_with(&[(2, 1), (1, 9)]);
    assert_eq!(take_all(&mut state, 1, start), [2, 1]);
    let mut state = state_with(&[(1, 9), (2, 9)]);
    assert_eq!(take_all(&mut state, 2, start), [1, 2]);
}

#[test]
fn serving_one_client_does_not_hide_the_others() {
    let mut served = LastServed::default();
    let start = Instant::now();
    let after = |millis| start + Duration::from_millis(millis);
    assert!(!served.is_other_tenant_active(1, start));
    served.record(1, start);
    assert!(!served.is_other_tenant_active(1, start) && served.is_other_tenant_active(2, start));
    served.record(2, after(100));
    for millis in (200..900).step_by(100) {
        served.record(1, after(millis));
    }
    assert!(served.is_other_tenant_active(1, after(1099)) && !served.is_other_tenant_active(1, after(1100)));
    assert!(served.is_other_tenant_active(2, after(1799)) && !served.is_other_tenant_active(2, after(1800)));
}

#[test]
fn the_free_thread_is_used_once_the_others_are_inactive() {
    // The queue blocks threads, so it cannot use a paused clock. Starting before client 2 is served makes the bound
    // exact.
    let start = Instant::now();
    let queue = FairQueue::new(2);
    queue.push(flow(2), in_seconds(60), 9);
    assert_eq!(serve_next(&queue), 9);

    for n in 0..2 {
        queue.push(flow(1), in_seconds(60), n);
    }
    assert_eq!(
        (pop_one(&queue).1, pop_one(&queue).1),
        (0, 1),
        "nothing is done meanwhile"
    );
    assert!(start.elapsed() >= ACTIVITY_WINDOW, "{:?}", start.elapsed());
}

#[test]
fn a_clients_queries_do_not_wait_for_its_writes() {
    let queue = FairQueue::new(UNLIMITED);
    let writes = Flow {
        tenant: 1,
        is_urgent: false,
    }
    .into();
    for n in 0..3 {
        queue.push(writes, in_seconds(60), n);
    }
    queue.push(flow(1), in_seconds(60), 9);
    let order: Vec<_> = (0..4).map(|_| serve_next(&queue)).collect();
    assert_eq!(order, [0, 9, 1, 2]);
}

#[test]
fn tenants_get_equal_time_and_no_credit_for_idle_periods() {
    let queue = FairQueue::new(UNLIMITED);
    let costs = [100, 10];
    let fill = |tenant: usize, lanes: u64| {
        for n in 0..200 {
            queue.push(
                Lane {
                    model_set_id: n % lanes,
                    ..flow(tenant as u64)
                },
                in_seconds(60),
                tenant,
            );
        }
    };
    let serve = |entries| {
        let mut millis = [0; 2];
        for (lane, tenant) in (0..entries).map(|_| pop_one(&queue)) {
            queue.finish(lane, Duration::from_millis(costs[tenant]));
            millis[tenant] += costs[tenant];
        }
        millis
    };
    fill(0, 5);
    assert_eq!(serve(50), [5000, 0]);
    fill(1, 1);
    assert_eq!(serve(110), [1000, 1000]);
}

#[test]
fn many_models_give_a_tenant_no_more_threads_or_cores() {
    let mut state = State::new();
    let now = Instant::now();
    let lane = |models| Lane {
        flow: Flow {
            tenant: 1,
            is_urgent: false,
        },
        model_set_id: models,
    };
    for models in 0..9 {
        state.push(lane(models), in_seconds(60), 0);
    }
    assert_eq!(take_all(&mut state, 3, now), [1; 3]);
    for models in 0..3 {
        state.running_elsewhere.push(lane(models));
        state.finish(lane(models), Duration::ZERO, now);
    }
    state.push(flow(2), in_seconds(60), 0);
    assert_eq!(take_all(&mut state, 3, now), [2]);
    for models in 0..2 {
        state.release(lane(models), now);
    }
    assert_eq!(take_all(&mut state, 3, now), [1]);
}

#[test]
fn within_a_tenant_queries_are_ordered_by_deadline_and_writes_by_arrival() {
    for (urgent, order) in [(true, [10, 99, 20, 30]), (false, [30, 99, 10, 20])] {
        let queue = FairQueue::new(UNLIMITED);
        for (client, seconds) in [(1, 30), (1, 10), (1, 15), (1, 20), (2, 99), (3, 15)] {
            queue.push(
                Flow {
                    tenant: client,
                    is_urgent: urgent,
                }
                .into(),
                in_seconds(seconds),
                seconds,
            );
        }
        queue.remove_cancelled(|seconds| *seconds == 15);
        assert_eq!(order.map(|_| serve_next(&queue)), order);
    }
}

#[test]
fn takes_up_to_the_requested_number() {
    let queue = FairQueue::new(UNLIMITED);
    for n in 0..5 {
        queue.push(flow(1), in_seconds(60), n);
    }
    let pop_batch = |max_entries| {
        queue
            .pop(max_entries, Duration::ZERO)
            .map(|entries| entries.into_iter().map(|(_, n)| n).collect::<Vec<_>>())
    };
    assert_eq!(pop_batch(3), Some(vec![0, 1, 2]));
    assert_eq!(pop_batch(3), Some(vec![3, 4]));
    queue.push(flow(1), in_seconds(60), 5);
    queue.close();
    queue.push(flow(1), in_seconds(60), 6);
    assert_eq!(pop_batch(1), None);
}

#[test]
fn a_full_queue_only_has_room_for_empty_flows() {
    let queue = FairQueue::new(UNLIMITED);
    queue.push(flow(1), in_seconds(60), 1);
    assert_eq!(
        [
            queue.has_room(flow(1), 1),
            queue.has_room(flow(1), 2),
            queue.has_room(flow(2), 1)
        ],
        [false, true, true]
    );
}

#[test]
fn lanes_that_are_not_ready_are_skipped() {
    let queue = FairQueue::new(UNLIMITED);
    queue.push(flow(1), in_seconds(60), "slow");
    queue.push(flow(2), in_seconds(60), "quick");
    assert_eq!(
        queue.pop_ready(2, Duration::ZERO, |entry| *entry == "quick").unwrap(),
        [(flow(2), "quick")]
    );
    assert_eq!(queue.pop(1, Duration::ZERO).unwrap(), [(flow(1), "slow")]);
}

#[test]
fn writes_leave_threads_for_queries_and_queries_for_writes() {
    let queue = FairQueue::new(UNLIMITED).with_limit_per_urgency(2);
    let lane = |tenant, is_urgent| Lane::from(Flow { tenant, is_urgent });
    let take_all = || queue.pop(99, Duration::ZERO).unwrap();
    for (first, is_urgent) in [(0, false), (5, true)] {
        for tenant in first..first + 5 {
            queue.push(lane(tenant, is_urgent), in_seconds(60), is_urgent);
        }
        assert_eq!(
            take_all(),
            [first, first + 1].map(|tenant| (lane(tenant, is_urgent), is_urgent))
        );
    }

    queue.finish(lane(0, false), Duration::ZERO);
    assert_eq!(take_all(), [(lane(2, false), false)]);
}

#[test]
fn waits_for_a_full_batch() {
    let queue = Arc::new(FairQueue::new(UNLIMITED));
    let consumer = Arc::clone(&queue);
    let (sender, batch_sizes) = std::sync::mpsc::channel();
    // The batch window outlasts the test, so only a full batch can end the wait.
    std::thread::spawn(move || sender.send(consumer.pop(2, Duration::from_secs(3600)).unwrap().len()));

    queue.push(flow(1), in_seconds(60), 1);
    queue.push(flow(2), in_seconds(60), 2);

    assert_eq!(batch_sizes.recv_timeout(Duration::from_secs(60)), Ok(2));
}

#[test]
fn concurrent_consumers_neither_lose_nor_duplicate_entries() {
    let queue = Arc::new(FairQueue::new(3));
    let consumers: Vec<_> = (0..4)
        .map(|n| {
            let queue = Arc::clone(&queue);
            std::thread::spawn(move || {
                let mut taken = Vec::new();
                while taken.len() < 250 {
                    let max_entries = (n % 3 + 1).min(250 - taken.len());
                    for (flow, n) in queue.pop(max_entries, Duration::from_micros(50)).unwrap() {
                        taken.push(n);
                        queue.finish(flow, Duration::ZERO);
                    }
                }
                taken
            })
        })
        .collect();
    for n in 0..1000 {
        queue.push(flow(n as u64 % 7), in_seconds(60), n);
    }
    let mut entries: Vec<i32> = consumers
        .into_iter()
        .flat_map(|consumer| consumer.join().unwrap())
        .collect();
    entries.sort_unstable();
    assert_eq!(entries, (0..1000).collect::<Vec<_>>());
}

#[test]
fn a_closed_queue_releases_its_waiters() {
    let queue = Arc::new(FairQueue::<u32>::new(UNLIMITED));
    let other = queue.clone();
    let waiting = std::thread::spawn(move || other.pop(1, Duration::ZERO).is_none());
    queue.close();
    assert!(waiting.join().unwrap());
    queue.push(flow(1), in_seconds(60), 1);
    assert_eq!((queue.pop(1, Duration::ZERO).is_none(), ahead(&queue, 1)), (true, 0));
}
