//! A replica's collections in memory: their schemas, counts and digests, and their indexes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use omma_proto::internal::v1::StoredCollection;
use parking_lot::RwLock;

use crate::images::indexes::collection::Indexes;
use crate::images::schema_of;
use crate::images::store::digest::{self, Digest};
use crate::images::store::writes::dropped;

/// A collection that is not dropped.
struct Entry {
    stored: Arc<StoredCollection>,
    /// `None` before its first image.
    live: Option<Arc<Indexes>>,
}

#[derive(Default)]
struct CollectionTable {
    entries: BTreeMap<u64, Entry>,
    /// Uids of dropped collections. They are kept for ever, and nothing else of them: a write that arrives at any later time,
    /// for example from a coordinator that was paused, must not create its collection again.
    dropped: BTreeSet<u64>,
    /// Dropped collections whose records may still be stored.
    awaiting_cleanup: BTreeSet<u64>,
}

/// All collections that this group's log has ever named.
#[derive(Default)]
pub(in crate::images) struct Collections(RwLock<CollectionTable>);

impl Collections {
    pub(in crate::images) fn stored(&self, uid: u64) -> Option<Arc<StoredCollection>> {
        let known = self.0.read();
        let stored = known.entries.get(&uid).map(|e| e.stored.clone());
        stored.or_else(|| known.dropped.contains(&uid).then(|| Arc::new(dropped(uid))))
    }

    /// Returns `None` if the collection is unknown or dropped.
    pub(in crate::images) fn live(&self, uid: u64) -> Option<Arc<Indexes>> {
        self.0.read().entries.get(&uid).and_then(|e| e.live.clone())
    }

    pub(in crate::images) fn all_live(&self) -> Vec<Arc<Indexes>> {
        self.0.read().entries.values().filter_map(|e| e.live.clone()).collect()
    }

    /// Without dropped ones, in the order of their uids.
    pub(in crate::images) fn live_stored(&self) -> Vec<StoredCollection> {
        self.0
            .read()
            .entries
            .values()
            .map(|e| StoredCollection::clone(&e.stored))
            .collect()
    }

    /// Those of [`Collections::live_stored`], then the dropped ones.
    pub(in crate::images) fn all_stored(&self) -> Vec<StoredCollection> {
        let known = self.0.read();
        let live = known.entries.values().map(|e| StoredCollection::clone(&e.stored));
        live.chain(known.dropped.iter().map(|uid| dropped(*uid))).collect()
    }

    /// The digest of all records and events after the collections in `changed` replace the current ones.
    pub(in crate::images) fn digest(&self, changed: &HashMap<u64, StoredCollection>) -> Digest {
        let known = self.0.read();
        let unchanged = known
            .entries
            .values()
            .map(|e| &*e.stored)
            .filter(|stored| !changed.contains_key(&stored.uid));
        let live = unchanged.chain(changed.values().filter(|stored| !stored.dropped));
        live.map(|stored| digest::from_bytes(&stored.digest) + digest::from_bytes(&stored.events_digest))
            .sum()
    }

    /// The indexes of a collection that is not dropped, or new ones. Its counts and digest follow once its records are
    /// stored: if that fails, the replica must not seem to have diverged.
    pub(in crate::images) fn live_or_new(&self, uid: u64) -> Arc<Indexes> {
        self.live(uid).unwrap_or_else(|| {
            let (mut known, stored) = (
                self.0.write(),
                Arc::new(StoredCollection {
                    uid,
                    ..StoredCollection::default()
                }),
            );
            let entry = known.entries.entry(uid).or_insert(Entry { stored, live: None });
            entry.live.get_or_insert_with(|| Arc::new(Indexes::new(uid))).clone()
        })
    }

    /// Adds a collection that is not dropped.
    pub(in crate::images) fn insert(&self, stored: StoredCollection, live: Arc<Indexes>) {
        self.0.write().entries.insert(
            stored.uid,
            Entry {
                stored: stored.into(),
                live: Some(live),
            },
        );
    }

    /// Dropped collections whose records may still be stored.
    pub(in crate::images) fn awaiting_cleanup(&self) -> Vec<u64> {
        self.0.read().awaiting_cleanup.iter().copied().collect()
    }

    /// Notes that no record of a dropped collection is stored any more.
    pub(in crate::images) fn cleared(&self, uid: u64) {
        self.0.write().awaiting_cleanup.remove(&uid);
    }

    /// Updates schemas, counts and digests. Returns the indexes of dropped collections and fields, which take time to free.
    #[must_use]
    pub(in crate::images) fn update(&self, changed: impl IntoIterator<Item = StoredCollection>) -> impl Sized {
        let (mut known, mut collections, mut vectors) = (self.0.write(), Vec::new(), Vec::new());
        for stored in changed {
            let (uid, live) = (
                stored.uid,
                known.entries.remove(&stored.uid).and_then(|entry| entry.live),
            );
            if stored.dropped {
                known.dropped.insert(uid);
                known.awaiting_cleanup.insert(uid);
                collections.extend(live);
                continue;
            }
            if let Some(live) = &live {
                vectors.extend(
                    live.vectors
                        .write()
                        .extract_if(.., |id, _| !schema_of(&stored).fields.contains_key(id)),
                );
            }
            known.entries.insert(
                uid,
                Entry {
                    stored: stored.into(),
                    live,
                },
            );
        }
        (collections, vectors)
    }
}
