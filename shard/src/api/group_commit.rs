//! Group commit for bulk uploads. The encoder finishes images one at a time, and proposing each one immediately would
//! cost one fsync per image. Proposals therefore wait for the next tick of a shared clock, and share one fsync.

use std::sync::LazyLock;
use std::time::Duration;

use omma_common::deadline::Deadline;
use tokio::time::{Instant, sleep_until};

/// The time between two ticks, which results in ten fsyncs per second instead of one per image.
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
/// The origin of the ticks. All groups use the same ticks, because they share one write-ahead log.
static CLOCK_START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Waits for the next tick, unless that would slow the client down. `backlog` is the time that the encoder needs for
/// the client's other images. It is zero for a client that sends one image at a time.
pub(super) async fn wait_for_tick(backlog: Duration, deadline: Deadline) {
    let wait = commit_delay(CLOCK_START.elapsed(), backlog.min(deadline.remaining()));
    if !wait.is_zero() {
        sleep_until(Instant::now() + wait).await;
    }
}

/// Returns the time until the next tick, but at most half of `available_time`, which is the time until the encoder runs
/// out of work or the deadline passes. The other half lets the client receive the response, and send more images before
/// the encoder goes idle.
fn commit_delay(since_clock_start: Duration, available_time: Duration) -> Duration {
    let since_last_tick = Duration::from_nanos((since_clock_start.as_nanos() % COMMIT_INTERVAL.as_nanos()) as u64);
    (COMMIT_INTERVAL - since_last_tick).min(available_time / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn all_groups_commit_at_the_same_times() {
        assert_eq!(commit_delay(230 * MS, 1000 * MS), 70 * MS);
        assert_eq!(commit_delay(299 * MS, 1000 * MS), MS);
        assert_eq!(commit_delay(300 * MS, 1000 * MS), COMMIT_INTERVAL);
    }

    #[test]
    fn the_delay_is_limited_by_the_backlog() {
        assert_eq!(commit_delay(230 * MS, 50 * MS), 25 * MS);
        assert_eq!(commit_delay(230 * MS, Duration::ZERO), Duration::ZERO);
    }
}
