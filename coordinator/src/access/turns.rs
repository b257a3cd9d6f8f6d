//! Lets only some of a client's calls run at once.
//!
//! Async workers serve their tasks in order, here and on the nodes. So each step of another client's call would wait behind all
//! that a flood has under way.

use std::time::Duration;

use omma_common::fair::ClientSemaphores;
use tokio::time::{Instant, timeout_at};

const TURNS_PER_CORE: u32 = 8;
/// A call that takes longer gives up its turn, because it waits for something else, such as the encoder or an election…
const USUAL_TURN: Duration = Duration::from_millis(50);
/// …unless it learns of that this much too late: then it does wait for the workers.
const CONGESTED: Duration = Duration::from_millis(5);

/// Reads have their own turns, so that they do not wait for writes.
#[derive(Debug)]
pub(crate) struct Turns([ClientSemaphores; 2]);

impl Default for Turns {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self([TURNS_PER_CORE * cores as u32; 2].map(ClientSemaphores::new))
    }
}

impl Turns {
    /// Starts a call once it is its turn among those of `client`. The caller bounds the time.
    pub(crate) async fn run<F: Future>(&self, client: u64, is_read: bool, call: impl FnOnce() -> F) -> F::Output {
        let turn = self.0[usize::from(is_read)].acquire(client, 1).await;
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

    #[tokio::test]
    async fn calls_wait_only_for_their_own_client_and_only_while_the_workers_are_busy() {
        let turns = Turns([2; 2].map(ClientSemaphores::new));
        let quick = |client, is_read| Box::pin(turns.run(client, is_read, || ready(())));
        let (mut stuck, mut own) = (join_all((0..2).map(|_| turns.run(1, true, pending::<()>))), quick(1, true));
        for _ in 0..3 {
            assert!(poll!(&mut stuck).is_pending() && poll!(&mut own).is_pending());
            tokio::join!(quick(2, true), quick(1, false));
            tokio::time::sleep(USUAL_TURN + 2 * CONGESTED).await;
        }
        tokio::select! {
            () = own => {}
            _ = stuck => unreachable!(),
        }
    }

    #[tokio::test]
    async fn calls_that_never_wait_take_turns_too() {
        let (turns, order) = (Turns([2; 2].map(ClientSemaphores::new)), &std::cell::RefCell::new(Vec::new()));
        let call = |client| turns.run(client, true, move || async move { order.borrow_mut().push(client) });
        join_all([1; 20].into_iter().chain([2]).map(call)).await;
        assert!(order.borrow()[..10].contains(&2), "{order:?}");
    }
}
