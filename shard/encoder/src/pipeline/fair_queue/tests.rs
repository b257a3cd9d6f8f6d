use std::sync::Arc;

use super::state::LastServed;
use super::*;

const ANY: usize = usize::MAX;

fn flow(client: u64) -> Lane {
    Flow { client, urgent: true }.into()
}

fn in_seconds(seconds: u64) -> Deadline {
    Deadline::after(Duration::from_secs(seconds))
}

fn one<T>(queue: &FairQueue<T>) -> (Lane, T) {
    queue.pop(1, Duration::ZERO).unwrap().pop().unwrap()
}

/// Takes an entry and marks it as done.
fn next<T>(queue: &FairQueue<T>) -> T {
    let (flow, entry) = one(queue);
    queue.done(flow, Duration::ZERO);
    entry
}

fn ahead<T>(queue: &FairQueue<T>, client: u64) -> usize {
    queue.ahead(flow(client), in_seconds(60))
}

#[test]
fn flows_are_served_in_turn() {
    let queue = FairQueue::new(ANY);
    (0..4).for_each(|n| queue.push(flow(1), in_seconds(60), (1, n)));
    assert_eq!((ahead(&queue, 1), ahead(&queue, 2)), (4, 0));
    assert_eq!(queue.sum(|_, length| length), 4);
    queue.push(flow(2), in_seconds(60), (2, 0));
    queue.push(flow(3), in_seconds(60), (3, 0));
    assert_eq!((ahead(&queue, 1), ahead(&queue, 2), ahead(&queue, 4)), (4, 1, 0));
    let order: Vec<_> = (0..6).map(|_| next(&queue)).collect();
    assert_eq!(order, [(1, 0), (2, 0), (3, 0), (1, 1), (1, 2), (1, 3)]);
}

#[test]
fn the_client_with_the_least_in_progress_is_next() {
    let queue = FairQueue::new(ANY);
    (0..4).for_each(|n| queue.push(flow(1), in_seconds(60), (1, n)));
    let first = one(&queue);
    assert_eq!((ahead(&queue, 1), ahead(&queue, 2)), (3, 0));
    queue.push(flow(2), in_seconds(60), (2, 0));
    queue.push(flow(2), in_seconds(60), (2, 1));
    // Client 2 has nothing in progress at first; then both have one, and client 1 was first in line.
    let order: Vec<_> = (0..3).map(|_| one(&queue).1).collect();
    assert_eq!((first.1, &order[..]), ((1, 0), &[(2, 0), (1, 1), (2, 1)][..]));
}

#[test]
fn one_client_never_occupies_all_threads() {
    let queue = Arc::new(FairQueue::new(2));
    (0..4).for_each(|n| queue.push(flow(1), in_seconds(60), n));
    queue.push(
        Flow {
            client: 1,
            urgent: false,
        }
        .into(),
        in_seconds(60),
        4,
    );
    let taken = queue.pop(9, Duration::ZERO).unwrap();
    assert_eq!(taken.len(), 2, "its writes and its queries together");
    let other = queue.clone();
    let waiting = std::thread::spawn(move || one(&other).1);
    std::thread::sleep(Duration::from_millis(20));
    assert!(!waiting.is_finished());
    queue.push(flow(2), in_seconds(60), 9);
    assert_eq!(waiting.join().unwrap(), 9);
    let other = queue.clone();
    let waiting = std::thread::spawn(move || one(&other).1);
    std::thread::sleep(Duration::from_millis(20));
    assert!(!waiting.is_finished());
    queue.done(flow(1), Duration::ZERO);
    assert!(waiting.join().unwrap() < 5);
}

/// Takes all entries that may be taken at `now`, and returns their clients.
fn clients(state: &mut State<u32>, max_per_client: usize, now: Instant) -> Vec<u64> {
    std::iter::from_fn(|| state.take(max_per_client, now, &|_| true))
        .map(|(lane, _)| lane.flow.client)
        .collect()
}

fn waiting(clients: &[(u64, u32)]) -> State<u32> {
    let mut state = FairQueue::new(ANY).state.into_inner();
    for &(client, entries) in clients {
        (0..entries).for_each(|n| state.push(flow(client), in_seconds(60), n));
    }
    state
}

#[test]
fn a_flood_leaves_a_thread_free_while_others_are_active() {
    let start = Instant::now();
    let after = |millis| start + Duration::from_millis(millis);
    // A client alone gets the full limit.
    assert_eq!(clients(&mut waiting(&[(1, 9)]), 4, start), [1; 4]);
    // Beside a client that was served within the last second it gets one fewer; a second later, the full limit again.
    let mut state = waiting(&[(2, 1), (1, 9)]);
    assert_eq!(clients(&mut state, 4, start), [2, 1, 1, 1]);
    assert_eq!(clients(&mut state, 4, after(999)), [0; 0]);
    assert_eq!(clients(&mut state, 4, after(1000)), [1]);
    // The limit is never below one.
    let mut state = waiting(&[(2, 1), (1, 9)]);
    assert_eq!(clients(&mut state, 1, start), [2, 1]);
    let mut state = waiting(&[(1, 9), (2, 9)]);
    assert_eq!(clients(&mut state, 2, start), [1, 2]);
}

#[test]
fn serving_one_client_does_not_hide_the_others() {
    let mut served = LastServed::default();
    let start = Instant::now();
    let after = |millis| start + Duration::from_millis(millis);
    assert!(!served.others_active(1, start));
    served.mark(1, start);
    assert!(!served.others_active(1, start) && served.others_active(2, start));
    served.mark(2, after(100));
    (200..900).step_by(100).for_each(|at| served.mark(1, after(at)));
    assert!(served.others_active(1, after(1099)) && !served.others_active(1, after(1100)));
    assert!(served.others_active(2, after(1799)) && !served.others_active(2, after(1800)));
}

#[test]
fn the_free_thread_is_used_once_the_others_are_inactive() {
    // The queue blocks threads, so it cannot use a paused clock. Starting before client 2 is served makes the bound exact.
    let start = Instant::now();
    let queue = FairQueue::new(2);
    queue.push(flow(2), in_seconds(60), 9);
    assert_eq!(next(&queue), 9);

    (0..2).for_each(|n| queue.push(flow(1), in_seconds(60), n));
    assert_eq!((one(&queue).1, one(&queue).1), (0, 1), "nothing is done meanwhile");
    assert!(start.elapsed() >= ACTIVE_TIME, "{:?}", start.elapsed());
}

#[test]
fn a_clients_queries_do_not_wait_for_its_writes() {
    let queue = FairQueue::new(ANY);
    let writes = Flow {
        client: 1,
        urgent: false,
    }
    .into();
    (0..3).for_each(|n| queue.push(writes, in_seconds(60), n));
    queue.push(flow(1), in_seconds(60), 9);
    let order: Vec<_> = (0..4).map(|_| next(&queue)).collect();
    assert_eq!(order, [0, 9, 1, 2]);
}

#[test]
fn tenants_get_equal_time_whatever_their_entries_cost_and_save_none_up() {
    let queue = FairQueue::new(ANY);
    let costs = [100, 10];
    let fill = |tenant: usize, lanes: u64| {
        for n in 0..200 {
            queue.push(
                Lane {
                    models: n % lanes,
                    ..flow(tenant as u64)
                },
                in_seconds(60),
                tenant,
            );
        }
    };
    let serve = |entries| {
        let mut millis = [0; 2];
        for (lane, tenant) in (0..entries).map(|_| one(&queue)) {
            queue.done(lane, Duration::from_millis(costs[tenant]));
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
            client: 1,
            urgent: false,
        },
        models,
    };
    (0..9).for_each(|models| state.push(lane(models), in_seconds(60), 0));
    assert_eq!(clients(&mut state, 3, now), [1; 3]);
    for models in 0..3 {
        state.held.push(lane(models));
        state.done(lane(models), Duration::ZERO, now);
    }
    state.push(flow(2), in_seconds(60), 0);
    assert_eq!(clients(&mut state, 3, now), [2]);
    (0..2).for_each(|models| state.release(lane(models), now));
    assert_eq!(clients(&mut state, 3, now), [1]);
}

#[test]
fn queries_go_by_their_deadlines_but_pass_no_other_tenant_and_writes_keep_their_order() {
    for (urgent, order) in [(true, [10, 99, 20, 30]), (false, [30, 99, 10, 20])] {
        let queue = FairQueue::new(ANY);
        for (client, seconds) in [(1, 30), (1, 10), (1, 15), (1, 20), (2, 99), (3, 15)] {
            queue.push(Flow { client, urgent }.into(), in_seconds(seconds), seconds);
        }
        queue.forget(|seconds| *seconds == 15);
        assert_eq!(order.map(|_| next(&queue)), order);
    }
}

#[test]
fn takes_up_to_the_requested_number() {
    let queue = FairQueue::new(ANY);
    (0..5).for_each(|n| queue.push(flow(1), in_seconds(60), n));
    let some = |most| {
        queue
            .pop(most, Duration::ZERO)
            .map(|all| all.into_iter().map(|(_, n)| n).collect::<Vec<_>>())
    };
    assert_eq!(some(3), Some(vec![0, 1, 2]));
    assert_eq!(some(3), Some(vec![3, 4]));
    queue.push(flow(1), in_seconds(60), 5);
    queue.close();
    queue.push(flow(1), in_seconds(60), 6);
    assert_eq!(some(1), None);
}

#[test]
fn a_full_queue_only_has_room_for_empty_flows() {
    let queue = FairQueue::new(ANY);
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
fn lanes_that_are_not_ready_are_passed_over() {
    let queue = FairQueue::new(ANY);
    queue.push(flow(1), in_seconds(60), "slow");
    queue.push(flow(2), in_seconds(60), "quick");
    assert_eq!(
        queue.pop_ready(2, Duration::ZERO, |entry| *entry == "quick").unwrap(),
        [(flow(2), "quick")]
    );
    let within = || {
        queue
            .pop_within(Duration::from_millis(1), 1, Duration::ZERO)
            .map(|taken| taken.len())
    };
    assert_eq!([within(), within()], [Some(1), Some(0)]);
    queue.close();
    assert_eq!(within(), None);
}

#[test]
fn waits_for_a_full_batch() {
    let queue = Arc::new(FairQueue::new(ANY));
    let consumer = Arc::clone(&queue);
    let (sender, batch_sizes) = std::sync::mpsc::channel();
    // The batch window outlasts the test, so only a full batch can end the wait.
    std::thread::spawn(move || sender.send(consumer.pop(2, Duration::from_secs(3600)).unwrap().len()));

    queue.push(flow(1), in_seconds(60), 1);
    queue.push(flow(2), in_seconds(60), 2);

    assert_eq!(batch_sizes.recv_timeout(Duration::from_secs(60)), Ok(2));
}

#[test]
fn nothing_is_lost_or_doubled_between_threads() {
    let queue = Arc::new(FairQueue::new(3));
    let takers: Vec<_> = (0..4)
        .map(|n| {
            let queue = Arc::clone(&queue);
            std::thread::spawn(move || {
                let mut taken = Vec::new();
                while taken.len() < 250 {
                    let most = (n % 3 + 1).min(250 - taken.len());
                    for (flow, n) in queue.pop(most, Duration::from_micros(50)).unwrap() {
                        taken.push(n);
                        queue.done(flow, Duration::ZERO);
                    }
                }
                taken
            })
        })
        .collect();
    (0..1000).for_each(|n| queue.push(flow(n as u64 % 7), in_seconds(60), n));
    let mut all: Vec<i32> = takers.into_iter().flat_map(|t| t.join().unwrap()).collect();
    all.sort_unstable();
    assert_eq!(all, (0..1000).collect::<Vec<_>>());
}

#[test]
fn a_closed_queue_releases_its_waiters() {
    let queue = Arc::new(FairQueue::<u32>::new(ANY));
    let other = queue.clone();
    let waiting = std::thread::spawn(move || other.pop(1, Duration::ZERO).is_none());
    queue.close();
    assert!(waiting.join().unwrap());
    queue.push(flow(1), in_seconds(60), 1);
    assert_eq!((queue.pop(1, Duration::ZERO).is_none(), ahead(&queue, 1)), (true, 0));
}
