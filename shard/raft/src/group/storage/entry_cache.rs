//! An in-memory cache of the most recent entries of one group's log.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::group::types::Entry;

/// Size limit for the caches of all groups together. Entries that are not durable yet can exceed it.
const MAX_TOTAL_BYTES: usize = 256 << 20;

struct CachedEntry {
    entry: Entry,
    bytes: usize,
    /// Sequence number of the write operation that makes the entry durable.
    sequence: u64,
}

impl CachedEntry {
    fn index(&self) -> u64 {
        self.entry.log_id.index
    }
}

/// A suffix of a group's log. All entries before it are on disk.
#[derive(Default)]
pub(in crate::group) struct EntryCache {
    entries: VecDeque<CachedEntry>,
    /// Size of the entries in this cache.
    pub(in crate::group) bytes: usize,
    /// Size of the entries in the caches of all groups.
    total_bytes: Arc<AtomicUsize>,
}

impl EntryCache {
    /// Creates an empty cache that adds its size to the node-wide counter `total_bytes`.
    pub(in crate::group) fn new(total_bytes: Arc<AtomicUsize>) -> Self {
        Self {
            entries: VecDeque::new(),
            bytes: 0,
            total_bytes,
        }
    }

    /// Returns the index of the oldest cached entry.
    pub(in crate::group) fn first_index(&self) -> Option<u64> {
        self.entries.front().map(CachedEntry::index)
    }

    /// Appends an entry of the size `bytes`, which the write operation `sequence` will make durable.
    ///
    /// # Panics
    /// Panics if the entry does not directly follow the last cached one.
    pub(in crate::group) fn push(&mut self, entry: Entry, bytes: usize, sequence: u64) {
        if let Some(last) = self.entries.back() {
            assert_eq!(last.index() + 1, entry.log_id.index, "log entries must be consecutive");
        }

        self.bytes += bytes;
        self.total_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.entries.push_back(CachedEntry { entry, bytes, sequence });
    }

    /// Returns the entries `start..end`, and stops before their size exceeds `max_bytes`. The first entry is returned
    /// regardless of its size. The result is empty if `start` is not cached.
    pub(in crate::group) fn read(&self, start: u64, end: u64, max_bytes: usize) -> Vec<Entry> {
        let Some(position) = self.first_index().and_then(|first| start.checked_sub(first)) else {
            return Vec::new();
        };
        let max_count = end.saturating_sub(start) as usize;

        let mut entries = Vec::new();
        let mut bytes = 0;
        for cached in self.entries.iter().skip(position as usize).take(max_count) {
            bytes += cached.bytes;
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(cached.entry.clone());
        }
        entries
    }

    /// Evicts the oldest entries while this cache exceeds `max_bytes`, or all caches together exceed their limit.
    ///
    /// An entry is evicted only once it is on disk, that is, if its write operation is not later than
    /// `durable_sequence`.
    pub(super) fn evict(&mut self, durable_sequence: u64, max_bytes: usize) {
        while (self.bytes > max_bytes || self.total_bytes.load(Ordering::Relaxed) > MAX_TOTAL_BYTES)
            && let Some(evicted) = self.entries.pop_front_if(|first| first.sequence <= durable_sequence)
        {
            self.subtract_bytes(evicted.bytes);
        }
    }

    /// Removes the entries with `index >= first_removed_index`.
    pub(in crate::group) fn truncate(&mut self, first_removed_index: u64) {
        while let Some(removed) = self.entries.pop_back_if(|last| last.index() >= first_removed_index) {
            self.subtract_bytes(removed.bytes);
        }
    }

    /// Removes the entries with `index <= last_removed_index`.
    pub(super) fn purge(&mut self, last_removed_index: u64) {
        while let Some(removed) = self.entries.pop_front_if(|first| first.index() <= last_removed_index) {
            self.subtract_bytes(removed.bytes);
        }
    }

    fn subtract_bytes(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.total_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Drop for EntryCache {
    fn drop(&mut self) {
        self.subtract_bytes(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::types::{LeaderId, LogId};
    use openraft::EntryPayload;

    /// Returns a cache with entries of 10 bytes each. The sequence number of each entry is its index.
    fn cache_with(indexes: std::ops::Range<u64>) -> EntryCache {
        let mut cache = EntryCache::default();
        for index in indexes {
            let entry = Entry {
                log_id: LogId {
                    leader_id: LeaderId { term: 1, node_id: 1 },
                    index,
                },
                payload: EntryPayload::Blank,
            };
            cache.push(entry, 10, index);
        }
        cache
    }

    fn indexes(entries: Vec<Entry>) -> Vec<u64> {
        entries.iter().map(|entry| entry.log_id.index).collect()
    }

    #[test]
    fn read_respects_the_size_limit_but_returns_at_least_one_entry() {
        let cache = cache_with(5..10);
        assert_eq!(indexes(cache.read(6, 9, 1000)), [6, 7, 8]);
        assert_eq!(indexes(cache.read(6, 99, 20)), [6, 7]);
        assert_eq!(indexes(cache.read(6, 99, 1)), [6]);

        assert!(cache.read(4, 9, 1000).is_empty());
        assert!(cache.read(10, 12, 1000).is_empty());
    }

    #[test]
    fn entries_are_evicted_only_when_durable_and_over_the_limit() {
        let mut cache = cache_with(5..10);

        // First everything is durable but within the limit, then over the limit but not durable.
        cache.evict(9, 50);
        cache.evict(4, 0);
        assert_eq!(cache.first_index(), Some(5));
        assert_eq!(cache.bytes, 50);

        cache.evict(5, 0);
        assert_eq!(cache.first_index(), Some(6));
        assert_eq!(cache.bytes, 40);
    }

    #[test]
    fn truncate_purge_and_drop_update_the_total_size() {
        let mut cache = cache_with(5..10);
        let total_bytes = cache.total_bytes.clone();

        cache.truncate(8);
        cache.purge(5);
        assert_eq!(indexes(cache.read(6, 99, 1000)), [6, 7]);
        assert_eq!(total_bytes.load(Ordering::Relaxed), 20);

        drop(cache);
        assert_eq!(total_bytes.load(Ordering::Relaxed), 0);
    }
}
