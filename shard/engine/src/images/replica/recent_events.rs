//! Tracks which subscriptions have recently received events, so that only their subscribers need to read from storage.
//!
//! A *subscription* is a saved query, and an *event* records that a written image matched it. The tracking is in memory
//! only. If a poll asks about a log index outside the tracked range, as after a restart, `is_incomplete` is set.

use std::collections::HashMap;

use omma_proto_internal::v1::{PollEventsResponse, SubscriptionKey};
use omma_raft::LogIndex;

/// Maximum number of tracked subscriptions. When it is exceeded, all entries are discarded. Deleted subscriptions are
/// never removed individually, so they make up most of the entries by then.
const MAX_SUBSCRIPTIONS: usize = 16_384;

/// The subscriptions that have received events since some Raft log index.
pub(in crate::images) struct RecentEvents {
    /// Only events after this log index are tracked.
    tracked_since: LogIndex,
    /// For each subscription, a log index at or after its last event.
    last_event_index: HashMap<SubscriptionKey, LogIndex>,
}

impl RecentEvents {
    pub(super) fn new(applied_index: LogIndex) -> Self {
        Self {
            tracked_since: applied_index,
            last_event_index: HashMap::new(),
        }
    }

    /// Records that `subscriptions` received events in the batch that ends at log `index`. Call this before the batch
    /// becomes visible to reads.
    pub(in crate::images) fn record(
        &mut self,
        index: LogIndex,
        subscriptions: impl IntoIterator<Item = SubscriptionKey>,
    ) {
        self.last_event_index
            .extend(subscriptions.into_iter().map(|key| (key, index)));
        if self.last_event_index.len() > MAX_SUBSCRIPTIONS {
            *self = Self::new(index);
        }
    }

    /// Lists the subscriptions with events after log `index`. `applied_index` must already be visible to reads.
    pub(in crate::images) fn poll_after(&self, index: LogIndex, applied_index: LogIndex) -> PollEventsResponse {
        let subscriptions = self
            .last_event_index
            .iter()
            .filter(|(_, last_event_index)| **last_event_index > index)
            .map(|(key, _)| *key)
            .collect();
        PollEventsResponse {
            applied_index: applied_index.0,
            subscriptions,
            is_incomplete: !(self.tracked_since..=applied_index).contains(&index),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_poll_lists_subscriptions_with_new_events_or_reports_that_it_is_incomplete() {
        let key = |subscription_id| SubscriptionKey {
            collection_uid: 1,
            subscription_id,
        };
        let mut recent = RecentEvents::new(LogIndex(10));
        recent.record(LogIndex(11), [key(1), key(2)]);
        recent.record(LogIndex(12), [key(2)]);
        assert_eq!(recent.poll_after(LogIndex(11), LogIndex(12)).subscriptions, [key(2)]);
        assert!(
            recent.poll_after(LogIndex(9), LogIndex(12)).is_incomplete
                && !recent.poll_after(LogIndex(10), LogIndex(12)).is_incomplete
        );

        recent.record(LogIndex(13), (0..=MAX_SUBSCRIPTIONS as u64).map(key));
        assert!(
            recent.last_event_index.is_empty()
                && recent.poll_after(LogIndex(12), LogIndex(13)).is_incomplete
                && !recent.poll_after(LogIndex(13), LogIndex(13)).is_incomplete
        );
    }
}
