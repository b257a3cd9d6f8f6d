//! Which subscriptions have got events lately, so that only their readers need to look. In memory only. Pure.

use std::collections::HashMap;

use omma_proto::internal::v1::{PollEventsResponse, SubscriptionKey};

/// With more, all are forgotten: most of them will be deleted by then.
const MAX_SUBSCRIPTIONS: usize = 16_384;

pub(in crate::images) struct RecentEvents {
    /// Nothing is known up to this log index.
    since: u64,
    /// A log index at or after the last event of each.
    last: HashMap<SubscriptionKey, u64>,
}

impl RecentEvents {
    pub(super) fn new(applied: u64) -> Self {
        Self {
            since: applied,
            last: HashMap::new(),
        }
    }

    /// Notes the events of the entries up to log `index`, before reads see them.
    pub(in crate::images) fn note(&mut self, index: u64, subscriptions: impl IntoIterator<Item = SubscriptionKey>) {
        self.last.extend(subscriptions.into_iter().map(|key| (key, index)));
        if self.last.len() > MAX_SUBSCRIPTIONS {
            *self = Self::new(index);
        }
    }

    /// What has happened after log `index`. Reads must have seen `applied_index` before this is called.
    pub(in crate::images) fn after(&self, index: u64, applied_index: u64) -> PollEventsResponse {
        let subscriptions = self
            .last
            .iter()
            .filter(|(_, last)| **last > index)
            .map(|(key, _)| *key)
            .collect();
        PollEventsResponse {
            applied_index,
            subscriptions,
            is_incomplete: !(self.since..=applied_index).contains(&index),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_poll_names_the_subscriptions_with_news_or_says_that_it_cannot() {
        let key = |subscription_id| SubscriptionKey {
            collection_uid: 1,
            subscription_id,
        };
        let mut recent = RecentEvents::new(10);
        recent.note(11, [key(1), key(2)]);
        recent.note(12, [key(2)]);
        assert_eq!(recent.after(11, 12).subscriptions, [key(2)]);
        assert!(recent.after(9, 12).is_incomplete && !recent.after(10, 12).is_incomplete);
        recent.note(13, (0..=MAX_SUBSCRIPTIONS as u64).map(key));
        assert!(recent.last.is_empty() && recent.after(12, 13).is_incomplete && !recent.after(13, 13).is_incomplete);
    }
}
