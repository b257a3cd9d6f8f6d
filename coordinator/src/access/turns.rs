//! Lets only some of a client's calls run at once.
//!
//! Async workers serve their tasks in order, here and on the nodes. So each step of another client's call would wait behind all
//! that a flood has under way.

use std::time::Duration;

use omma_common::fair::ClientSemaphores;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

const TURNS_PER_CORE: u32 = 8;
/// A call that takes longer gives up its turn, because it waits for something else, such as the encoder or an election…
const USUAL_TURN: Duration = Duration::from_millis(25);
/// …unless it learns of that this much too late: then it does wait for the workers.
const CONGESTED: Duration = Duration::from_millis(5);

/// A client takes no turns once it has been the only one for this long.
const ALONE: Duration = Duration::from_hours(1);

/// Each kind has its own turns, so that reads do not wait for writes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Work {
    Read,
    Write,
    Parsing,
}

#[derive(Debug)]
pub(crate) struct Turns {
    of_work: [ClientSemaphores; 3],
    /// The latest client, and when a client last followed another one.
    latest: Mutex<(Option<u64>, Option<Instant>)>,
}

impl Default for Turns {
    fn default() -> Self {
        Self::new(TURNS_PER_CORE * std::thread::available_parallelism().map_or(1, usize::from) as u32)
    }
}

impl Turns {
    fn new(each: u32) -> Self {
        Self {
            of_work: [each; 3].map(ClientSemaphores::new),
            latest: Mutex::default(),
        }
    }

    /// Notes a call of `client`.
    fn is_alone(&self, client: u64) -> bool {
        let (latest, changed) = &mut *self.latest.lock();
        if latest.replace(client).is_some_and(|other| other != client) {
            *changed = Some(Instant::now());
        }
        changed.is_none_or(|time| time.elapsed() > ALONE)
    }

    /// Starts a call once it is its turn among those of `client`. The caller bounds the time.
    pub(crate) async fn run<F: Future>(&self, client: u64, work: Work, call: impl FnOnce() -> F) -> F::Output {
        if self.is_alone(client) {
            return call().await;
        }
        let turn = self.of_work[work as usize].acquire(client, 1).await;
        // Otherwise calls that never wait would never find the turns taken.
        tokio::task::yield_now().await;
        let mut call = std::pin::pin!(call());
        loop {
            let end = Instant::now() + USUAL_TURN;
            match timeout_at(end, &mut call).await {
                Ok(answer) => return answer,
                Err(_) if end.elapsed() < CONGESTED => break,
                Err(_) => {}
            }
        }
        drop(turn);
        call.await
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{join_all, pending, ready};
    use futures::poll;

    use super::*;

    fn shared() -> Turns {
        let turns = Turns::new(2);
        assert!(turns.is_alone(1) && turns.is_alone(1) && !turns.is_alone(2) && !turns.is_alone(2));
        turns
    }

    #[tokio::test]
    async fn calls_wait_only_for_their_own_client_and_only_while_the_workers_are_busy() {
        let turns = shared();
        let quick = |client, work| Box::pin(turns.run(client, work, || ready(())));
        let mut stuck = join_all((0..2).map(|_| turns.run(1, Work::Read, pending::<()>)));
        let mut own = quick(1, Work::Read);
        for _ in 0..3 {
            assert!(poll!(&mut stuck).is_pending() && poll!(&mut own).is_pending());
            tokio::join!(quick(2, Work::Read), quick(1, Work::Write));
            tokio::time::sleep(USUAL_TURN + 2 * CONGESTED).await;
        }
        tokio::select! {
            () = own => {}
            _ = stuck => unreachable!(),
        }
    }

    #[tokio::test]
    async fn calls_that_never_wait_take_turns_too() {
        let turns = shared();
        let order = &std::cell::RefCell::new(Vec::new());
        let call = |client| {
            turns.run(
                client,
                Work::Read,
                move || async move { order.borrow_mut().push(client) },
            )
        };
        join_all([1; 20].into_iter().chain([2]).map(call)).await;
        assert!(order.borrow()[..10].contains(&2), "{order:?}");
    }
}
