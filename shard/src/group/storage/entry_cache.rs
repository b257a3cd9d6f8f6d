//! The newest entries of one group's log, in memory.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::group::types::Entry;

/// Most bytes of entries that all groups together keep in memory, besides those that wait for the writer.
const MAX_BYTES_OF_ALL: usize = 256 << 20;

struct CachedEntry {
    entry: Entry,
    bytes: usize,
    /// Number of the operation that writes it to the store.
    operation: u64,
}

/// Consecutive entries up to the log's last. The store has all entries before them.
#[derive(Default)]
pub(in crate::group) struct EntryCache {
    entries: VecDeque<CachedEntry>,
    pub(in crate::group) bytes: usize,
    /// Bytes of the entries of all groups.
    all_bytes: Arc<AtomicUsize>,
}

impl EntryCache {
    pub(in crate::group) fn new(all_bytes: Arc<AtomicUsize>) -> Self {
        Self {
            entries: VecDeque::new(),
            bytes: 0,
            all_bytes,
        }
    }

    /// Index of the first entry in memory.
    pub(in crate::group) fn first(&self) -> Option<u64> {
        self.entries.front().map(|k| k.entry.log_id.index)
    }

    /// Adds the entry that follows the last one.
    pub(in crate::group) fn push(&mut self, entry: Entry, bytes: usize, operation: u64) {
        assert!(
            self.entries
                .back()
                .is_none_or(|k| k.entry.log_id.index + 1 == entry.log_id.index)
        );
        self.bytes += bytes;
        self.all_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.entries.push_back(CachedEntry {
            entry,
            bytes,
            operation,
        });
    }

    /// Entries of `from..end`: about `budget` bytes, but at least one. Empty if `from` is not in memory.
    pub(in crate::group) fn read(&self, from: u64, end: u64, budget: usize) -> Vec<Entry> {
        let Some(skip) = self.first().and_then(|first| from.checked_sub(first)) else {
            return Vec::new();
        };
        let mut bytes = 0;
        let fitting = self
            .entries
            .iter()
            .skip(skip as usize)
            .take(end.saturating_sub(from) as usize);
        fitting
            .enumerate()
            .take_while(|(nth, cached)| {
                bytes += cached.bytes;
                *nth == 0 || bytes <= budget
            })
            .map(|(_, cached)| cached.entry.clone())
            .collect()
    }

    fn removed(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.all_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// While the entries take more than `most` bytes, or those of all groups too many, drops the first if operation
    /// `written` or an earlier one wrote it.
    pub(super) fn evict(&mut self, written: u64, most: usize) {
        while (self.bytes > most || self.all_bytes.load(Ordering::Relaxed) > MAX_BYTES_OF_ALL)
            && let Some(first) = self.entries.pop_front_if(|first| first.operation <= written)
        {
            self.removed(first.bytes);
        }
    }

    /// Drops entries from index `keep` on.
    pub(in crate::group) fn truncate(&mut self, keep: u64) {
        while let Some(last) = self.entries.pop_back_if(|last| last.entry.log_id.index >= keep) {
            self.removed(last.bytes);
        }
    }

    /// Drops entries up to index `upto`.
    pub(super) fn purge(&mut self, upto: u64) {
        while let Some(first) = self.entries.pop_front_if(|first| first.entry.log_id.index <= upto) {
            self.removed(first.bytes);
        }
    }
}

impl Drop for EntryCache {
    fn drop(&mut self) {
        self.removed(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::types::{Leader, LogId};
    use openraft::EntryPayload;

    fn cache(indices: std::ops::Range<u64>) -> EntryCache {
        let mut cache = EntryCache::default();
        for index in indices {
            let log_id = LogId {
                leader_id: Leader { term: 1, node_id: 1 },
                index,
            };
            cache.push(
                Entry {
                    log_id,
                    payload: EntryPayload::Blank,
                },
                10,
                index,
            );
        }
        cache
    }

    fn indices(entries: Vec<Entry>) -> Vec<u64> {
        entries.iter().map(|e| e.log_id.index).collect()
    }

    #[test]
    fn reads_within_the_budget_but_at_least_one_entry() {
        let cache = cache(5..10);
        assert_eq!(indices(cache.read(6, 9, 1000)), [6, 7, 8]);
        assert_eq!(indices(cache.read(6, 99, 20)), [6, 7]);
        assert_eq!(indices(cache.read(6, 99, 1)), [6]);
        assert!(cache.read(4, 9, 1000).is_empty() && cache.read(10, 12, 1000).is_empty());
    }

    #[test]
    fn unwritten_entries_stay_in_memory() {
        let mut cache = cache(5..10);
        cache.evict(9, 50);
        cache.evict(4, 0);
        assert_eq!((cache.first(), cache.bytes), (Some(5), 50));
        cache.evict(5, 0);
        assert_eq!((cache.first(), cache.bytes), (Some(6), 40));
    }

    #[test]
    fn truncates_and_purges() {
        let mut cache = cache(5..10);
        let all_bytes = cache.all_bytes.clone();
        cache.truncate(8);
        cache.purge(5);
        assert_eq!(
            (indices(cache.read(6, 99, 1000)), all_bytes.load(Ordering::Relaxed)),
            (vec![6, 7], 20)
        );
        drop(cache);
        assert_eq!(all_bytes.load(Ordering::Relaxed), 0);
    }
}
