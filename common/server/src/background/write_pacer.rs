//! Slows down bulk loads, with a leaky bucket for each collection.
//!
//! Indexing is throttled while a node serves searches. An unpaced load would then fill all cores, and outrun indexing
//! until every search has to scan a large backlog. Like RocksDB's delayed writes, pacing slows the load evenly instead.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use omma_cluster::uid::CollectionUid;
use parking_lot::Mutex;

/// A collection may get this far ahead of the rate limit before its upserts are delayed.
const MAX_BURST: Duration = Duration::from_millis(50);
/// An upsert waits no longer than it would behind this many upserts of its own size. A small interactive write is
/// therefore barely delayed by the large batches of a bulk load.
const MAX_QUEUE_LENGTH: u32 = 16;

/// Decides how long each upsert waits. It never rejects one.
pub(super) struct WritePacer {
    /// The inverse of the rate limit. Zero if there is no limit.
    time_per_image: Duration,
    /// When each bucket will be empty, by collection UID. Empty buckets are removed.
    drain_times: Mutex<HashMap<CollectionUid, Instant>>,
}

impl WritePacer {
    /// Creates a pacer that admits `images_per_second` to each collection. A rate of 0 means no limit.
    pub(super) fn new(images_per_second: u32) -> Self {
        Self {
            time_per_image: Duration::from_secs(1)
                .checked_div(images_per_second)
                .unwrap_or_default(),
            drain_times: Mutex::default(),
        }
    }

    /// Schedules an upsert of `image_count` images to the collection `uid`, and returns how long it must wait.
    ///
    /// The result is at most `max_delay`, so a client with very many concurrent upserts can exceed the rate.
    pub(super) fn reserve(
        &self,
        uid: CollectionUid,
        image_count: usize,
        now: Instant,
        max_delay: Duration,
    ) -> Duration {
        let cost = self.time_per_image * image_count as u32;
        let max_delay = max_delay.min(cost * MAX_QUEUE_LENGTH);

        let mut drain_times = self.drain_times.lock();
        drain_times.retain(|_, drain_time| *drain_time > now);
        let drain_time = drain_times.entry(uid).or_insert(now);
        let delay = (*drain_time - now).saturating_sub(MAX_BURST);
        if delay > max_delay {
            // The bucket is full. Adding this upsert to it would make later ones wait long after the load has ended.
            return max_delay;
        }
        *drain_time += cost;
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_DELAY: Duration = Duration::from_millis(200);

    /// Returns the delays in milliseconds of five concurrent upserts of 100 images to collection 1.
    fn delays_of_batches(pacer: &WritePacer, now: Instant) -> [u128; 5] {
        std::array::from_fn(|_| pacer.reserve(CollectionUid(1), 100, now, MAX_DELAY).as_millis())
    }

    #[test]
    fn batches_are_spaced_out() {
        let pacer = WritePacer::new(1_000);
        let start = Instant::now();
        for now in [start, start + Duration::from_millis(300)] {
            assert_eq!(delays_of_batches(&pacer, now), [0, 50, 150, 200, 200]);
        }
    }

    #[test]
    fn small_upserts_and_other_collections_do_not_queue_behind_a_bulk_load() {
        let pacer = WritePacer::new(1_000);
        let now = Instant::now();
        delays_of_batches(&pacer, now);
        assert_eq!(
            pacer.reserve(CollectionUid(1), 1, now, MAX_DELAY),
            Duration::from_millis(16)
        );
        assert_eq!(pacer.reserve(CollectionUid(2), 100, now, MAX_DELAY), Duration::ZERO);
    }

    #[test]
    fn a_rate_of_zero_disables_pacing() {
        let pacer = WritePacer::new(0);
        let now = Instant::now();
        assert_eq!(delays_of_batches(&pacer, now), [0; 5]);
    }
}
