//! Lets concurrent callers share the work of fetching a fresh value.

use std::time::Instant;

/// Coalesces concurrent fetches. All callers that arrive while a fetch is running share the next one, so each gets a
/// value that was fetched after its call began.
#[derive(Debug)]
pub struct SingleFlight<T = ()> {
    /// The start time and the value of the latest successful fetch.
    latest: tokio::sync::Mutex<Option<(Instant, T)>>,
}

impl<T> Default for SingleFlight<T> {
    fn default() -> Self {
        Self {
            latest: tokio::sync::Mutex::new(None),
        }
    }
}

impl<T: Clone> SingleFlight<T> {
    /// Runs `fetch`, unless another caller's fetch started after this call and succeeded.
    ///
    /// # Errors
    /// Returns the error of `fetch`. Errors are not shared.
    pub async fn run<E>(&self, fetch: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let called_at = Instant::now();
        let mut latest = self.latest.lock().await;
        if let Some((started_at, value)) = &*latest
            && *started_at > called_at
        {
            return Ok(value.clone());
        }

        let started_at = Instant::now();
        let value = fetch.await?;
        *latest = Some((started_at, value.clone()));
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Duration;

    use futures::future::join_all;

    use super::*;

    #[tokio::test]
    async fn callers_share_a_fetch_that_began_after_their_calls() {
        let flight = SingleFlight::default();
        let runs = AtomicU64::new(0);
        let fetch = || async {
            let run = runs.fetch_add(1, Ordering::SeqCst) + 1;
            tokio::time::sleep(Duration::from_millis(20)).await;
            Ok::<_, ()>(run)
        };
        let values = join_all((0..5).map(|_| flight.run(fetch()))).await;
        assert_eq!(values, [Ok(1), Ok(2), Ok(2), Ok(2), Ok(2)]);
        assert_eq!(flight.run(fetch()).await, Ok(3));
    }

    #[tokio::test]
    async fn a_failed_fetch_is_not_reused() {
        let flight = SingleFlight::default();
        assert_eq!(flight.run(async { Err(1) }).await, Err(1));
        assert_eq!(flight.run(async { Ok::<_, i32>(()) }).await, Ok(()));
    }
}
