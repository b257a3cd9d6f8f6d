use std::sync::Arc;

use super::*;

const ANY: usize = usize::MAX;

fn flow(client: u64) -> Flow {
    Flow { client, urgent: true }
}

fn one<T>(queue: &FairQueue<T>) -> (Flow, T) {
    queue.pop(1, Duration::ZERO).unwrap().pop().unwrap()
}

/// Takes an entry and marks it as done.
fn next<T>(queue: &FairQueue<T>) -> T {
    let (flow, entry) = one(queue);
    queue.done(flow);
    entry
}

fn ahead<T>(queue: &FairQueue<T>, client: u64) -> usize {
    queue.forecast(flow(client), |_| true).0
}

#[test]
fn flows_are_served_in_turn() {
    let queue = FairQueue::new(ANY);
    (0..4).for_each(|n| queue.push(flow(1), (1, n)));
    assert_eq!((ahead(&queue, 1), ahead(&queue, 2)), (4, 1));
    assert_eq!(queue.sum(|_, length| length), 4);
    queue.push(flow(2), (2, 0));
    queue.push(flow(3), (3, 0));
    assert_eq!((ahead(&queue, 1), ahead(&queue, 2), ahead(&queue, 4)), (6, 4, 3));
    let order: Vec<_> = (0..6).map(|_| next(&queue)).collect();
    assert_eq!(order, [(1, 0), (2, 0), (3, 0), (1, 1), (1, 2), (1, 3)]);
}

#[test]
fn the_client_with_the_least_in_progress_is_next() {
    let queue = FairQueue::new(ANY);
    (0..4).for_each(|n| queue.push(flow(1), (1, n)));
    let first = one(&queue);
    assert_eq!((ahead(&queue, 1), ahead(&queue, 2)), (3, 0));
    queue.push(flow(2), (2, 0));
    queue.push(flow(2), (2, 1));
    // Client 2 has nothing in progress at first; then both have one, and client 1 was first in line.
    let order: Vec<_> = (0..3).map(|_| one(&queue).1).collect();
    assert_eq!((first.1, &order[..]), ((1, 0), &[(2, 0), (1, 1), (2, 1)][..]));
}

#[test]
fn one_client_never_occupies_all_threads() {
    let queue = Arc::new(FairQueue::new(2));
    (0..4).for_each(|n| queue.push(flow(1), n));
    queue.push(Flow { client: 1, urgent: false }, 4);
    let taken = queue.pop(9, Duration::ZERO).unwrap();
    assert_eq!(taken.len(), 2, "its writes and its queries together");
    let other = queue.clone();
    let waiting = std::thread::spawn(move || one(&other).1);
    std::thread::sleep(Duration::from_millis(20));
    assert!(!waiting.is_finished());
    queue.push(flow(2), 9);
    assert_eq!(waiting.join().unwrap(), 9);
    let other = queue.clone();
    let waiting = std::thread::spawn(move || one(&other).1);
    std::thread::sleep(Duration::from_millis(20));
    assert!(!waiting.is_finished());
    queue.done(flow(1));
    assert!(waiting.join().unwrap() < 5);
}

/// Takes all entries that may be taken at `now`, and returns their clients.
fn clients(state: &mut State<u32>, max_per_client: usize, now: Instant) -> Vec<u64> {
    std::iter::from_fn(|| state.take(max_per_client, now, &|_| true)).map(|(flow, _)| flow.client).collect()
}

fn waiting(clients: &[(u64, u32)]) -> State<u32> {
    let mut state = FairQueue::new(ANY).state.into_inner();
    for &(client, entries) in clients {
        let entries = (0..entries).collect();
        state.flows.push_back(FlowEntries { flow: flow(client), entries, since: Instant::now() });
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
    let (mut served, start) = (LastServed::default(), Instant::now());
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
    let queue = FairQueue::new(2);
    queue.push(flow(2), 9);
    assert_eq!(next(&queue), 9);
    (0..2).for_each(|n| queue.push(flow(1), n));
    let start = Instant::now();
    assert_eq!((one(&queue).1, one(&queue).1), (0, 1), "nothing is done meanwhile");
    assert!(start.elapsed() > ACTIVE_TIME / 2, "{:?}", start.elapsed());
}

#[test]
fn a_clients_queries_do_not_wait_for_its_writes() {
    let queue = FairQueue::new(ANY);
    let writes = Flow { client: 1, urgent: false };
    (0..3).for_each(|n| queue.push(writes, n));
    queue.push(flow(1), 9);
    let order: Vec<_> = (0..4).map(|_| next(&queue)).collect();
    assert_eq!(order, [0, 9, 1, 2]);
}

#[test]
fn the_longest_flow_loses_its_newest_entry() {
    let queue = FairQueue::new(ANY);
    (0..3).for_each(|n| queue.push(flow(1), n));
    assert_eq!(queue.evict_from_longest(flow(1)), None, "not for itself");
    assert_eq!(queue.evict_from_longest(flow(2)), Some(2));
    queue.push(flow(2), 9);
    assert_eq!(queue.evict_from_longest(flow(2)), None, "both would have one more than the other");
    assert_eq!(queue.evict_from_longest(flow(3)), Some(1));
    assert_eq!(queue.evict_from_longest(flow(3)), None);
    assert_eq!([next(&queue), next(&queue)], [0, 9]);
}

#[test]
fn a_backlog_lasts_from_the_first_entry_until_the_flow_is_empty() {
    let queue = FairQueue::new(ANY);
    let age = |client| queue.forecast(flow(client), |_| true).1;
    assert_eq!(age(1), Duration::ZERO);
    (0..2).for_each(|n| queue.push(flow(1), n));
    std::thread::sleep(Duration::from_millis(5));
    next(&queue);
    assert!(age(1) >= Duration::from_millis(5) && age(2) == Duration::ZERO);
    next(&queue);
    assert_eq!(age(1), Duration::ZERO);
}

#[test]
fn takes_up_to_the_requested_number() {
    let queue = FairQueue::new(ANY);
    (0..5).for_each(|n| queue.push(flow(1), n));
    let some = |most| queue.pop(most, Duration::ZERO).map(|all| all.into_iter().map(|(_, n)| n).collect::<Vec<_>>());
    assert_eq!(some(3), Some(vec![0, 1, 2]));
    assert_eq!(some(3), Some(vec![3, 4]));
    queue.push(flow(1), 5);
    queue.close();
    queue.push(flow(1), 6);
    assert_eq!(some(1), None);
}

#[test]
fn a_full_queue_only_has_room_for_empty_flows() {
    let queue = FairQueue::new(ANY);
    queue.push(flow(1), 1);
    assert_eq!(
        [queue.has_room(flow(1), 1), queue.has_room(flow(1), 2), queue.has_room(flow(2), 1)],
        [false, true, true]
    );
}

#[test]
fn flows_that_are_not_ready_or_do_not_compete_are_passed_over() {
    let queue = FairQueue::new(ANY);
    queue.push(flow(1), "slow");
    queue.push(flow(2), "quick");
    assert_eq!((ahead(&queue, 3), queue.forecast(flow(3), |entry| *entry == "quick").0), (2, 1));
    assert_eq!(queue.pop_ready(2, Duration::ZERO, |entry| *entry == "quick").unwrap(), [(flow(2), "quick")]);
    let within = || queue.pop_within(Duration::from_millis(1), 1, Duration::ZERO).map(|taken| taken.len());
    assert_eq!([within(), within()], [Some(1), Some(0)]);
    queue.close();
    assert_eq!(within(), None);
}

#[test]
fn waits_for_a_full_batch() {
    let queue = Arc::new(FairQueue::new(ANY));
    let other = Arc::clone(&queue);
    let thread = std::thread::spawn(move || other.pop(2, Duration::from_secs(20)).unwrap().len());
    queue.push(flow(1), 1);
    queue.push(flow(2), 2);
    let start = Instant::now();
    assert_eq!(thread.join().unwrap(), 2);
    assert!(start.elapsed() < Duration::from_secs(10));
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
                        queue.done(flow);
                    }
                }
                taken
            })
        })
        .collect();
    (0..1000).for_each(|n| queue.push(flow(n as u64 % 7), n));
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
    queue.push(flow(1), 1);
    assert_eq!((queue.pop(1, Duration::ZERO).is_none(), ahead(&queue, 1)), (true, 0));
}
