//! The vector index of one field.
//!
//! The index is keyed by the version of each value, so the old and the new embeddings of a document can coexist. The
//! version usually equals the document ID; [`LaterVersions`] maps the exceptions. A removed value is first *retired*:
//! it stays in the index, hidden from new snapshots, until no older snapshot needs it.

use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;
use std::sync::OnceLock;

use omma_common::embeddings::Embeddings;
use omma_index::attributes::Selection;
use omma_index::{AllowList, Hit, LiveIndex, SearchOptions};
use parking_lot::RwLock;

use crate::group::state_machine::StateError;
use crate::images::DocId;
use crate::images::store::keys::{self, Version};
use crate::memory::Memory;

/// A two-way map between documents and those of their versions that were written after the document was created.
#[derive(Default)]
struct LaterVersions {
    docs: HashMap<Version, DocId>,
    by_doc: BTreeSet<(DocId, Version)>,
}

/// A [`LiveIndex`] with the bookkeeping that snapshot isolation needs.
pub(in crate::images) struct VectorIndex {
    pub(in crate::images) index: LiveIndex,
    later: RwLock<LaterVersions>,
    /// For each retired version, the log index from which it is no longer visible.
    retired: RwLock<HashMap<Version, u64>>,
}

impl VectorIndex {
    pub(in crate::images) fn new(index: LiveIndex) -> Self {
        Self {
            index,
            later: RwLock::default(),
            retired: RwLock::default(),
        }
    }

    /// Records that `version` belongs to the document `doc`.
    pub(in crate::images) fn note(&self, doc: DocId, version: Version) {
        if version != doc {
            let mut later = self.later.write();
            later.docs.insert(version, doc);
            later.by_doc.insert((doc, version));
        }
    }

    /// Inserts the embeddings of one value. Values must be inserted in ascending order of version.
    pub(in crate::images) fn insert(&self, doc: DocId, version: Version, embeddings: &Embeddings) {
        self.note(doc, version);
        self.index
            .insert_all(version, embeddings.iter().map(|(_, embedding)| embedding));
    }

    /// Hides a value from the snapshots at log `index` and later.
    pub(in crate::images) fn retire(&self, version: Version, index: u64) {
        self.retired.write().insert(version, index);
    }

    /// Removes a value that no snapshot can see any more.
    pub(in crate::images) fn remove(&self, version: Version) {
        self.index.remove(version);
        let mut later = self.later.write();
        if let Some(doc) = later.docs.remove(&version) {
            later.by_doc.remove(&(doc, version));
        }
        drop(later);
        self.retired.write().remove(&version);
    }

    /// Whether `version` may be visible in the snapshot at log index `applied`.
    ///
    /// This is also true of a value that was removed completely, so the caller must confirm it with the table.
    pub(in crate::images) fn is_visible(&self, version: Version, applied: u64) -> bool {
        keys::index_of(version) <= applied && self.retired.read().get(&version).is_none_or(|since| applied < *since)
    }

    /// Whether a removed value is still in memory, and would therefore be part of an export.
    pub(in crate::images) fn holds_removed(&self, version: Version) -> bool {
        self.retired.read().contains_key(&version) || self.index.is_removed(version)
    }

    /// The document to which `version` belongs.
    pub(in crate::images) fn doc_of(&self, version: Version) -> DocId {
        self.later.read().docs.get(&version).copied().unwrap_or(version)
    }

    /// Calls `each` with every version of `doc` that some snapshot may see, in ascending order.
    pub(in crate::images) fn versions_of(&self, doc: DocId, mut each: impl FnMut(Version)) {
        let later = self.later.read();
        let mut later_versions = later
            .by_doc
            .range((doc, 0)..=(doc, Version::MAX))
            .map(|(_, version)| *version)
            .peekable();
        if later_versions.peek().is_none() || self.retired.read().contains_key(&doc) {
            each(doc);
        }
        later_versions.for_each(each);
    }

    /// Searches the embeddings of the `selected` documents, or of all documents if `selected` is `None`.
    ///
    /// `exact` rescores candidates, as described for [`LiveIndex::search`].
    pub(in crate::images) fn search(
        &self,
        query: &[f32],
        options: SearchOptions,
        selected: Option<&Selection>,
        exact: impl FnMut(&[Version]) -> Result<Vec<Option<f32>>, StateError>,
    ) -> Result<Vec<Hit>, StateError> {
        // If every version equals its document ID, the selection can be used without translation.
        let needs_translation = !self.later.read().docs.is_empty();
        let translated = selected.filter(|_| needs_translation).map(|docs| AllowedVersions {
            vector: self,
            docs,
            keys: OnceLock::new(),
        });
        let allowed = match &translated {
            Some(versions) => Some(versions as &dyn AllowList),
            None => selected.map(|docs| docs as &dyn AllowList),
        };
        self.index.search(query, &SearchOptions { allowed, ..options }, exact)
    }

    /// Quantizes the index to compact codes if it is large, or if the node's memory is filling up and there is still
    /// room for the conversion. Returns whether it did.
    pub(in crate::images) fn shorten_if_due(&self, memory: &Memory) -> bool {
        self.index.shorten_if_due(memory.is_half_full())
    }

    /// Approximate memory, in bytes.
    pub(in crate::images) fn memory_bytes(&self) -> usize {
        self.index.memory_bytes() + 2 * self.later.read().docs.capacity() * size_of::<[Version; 2]>()
    }
}

/// Translates a selection of documents into an allow list of versions.
struct AllowedVersions<'a> {
    vector: &'a VectorIndex,
    docs: &'a Selection,
    /// The versions of `docs` in ascending order, computed on first use.
    keys: OnceLock<Vec<Version>>,
}

impl AllowedVersions<'_> {
    fn keys(&self, within: RangeInclusive<Version>) -> &[Version] {
        let keys = self.keys.get_or_init(|| {
            let mut keys = Vec::with_capacity(self.docs.len());
            for doc in self.docs.keys() {
                self.vector.versions_of(doc, |version| keys.push(version));
            }
            keys.sort_unstable();
            keys
        });

        let start = keys.partition_point(|key| key < within.start());
        let end = keys.partition_point(|key| key <= within.end());
        &keys[start..end]
    }
}

impl AllowList for AllowedVersions<'_> {
    fn contains(&self, key: u64) -> bool {
        self.docs.contains(self.vector.doc_of(key))
    }

    fn count(&self, within: RangeInclusive<u64>, key_count: usize) -> usize {
        /// From this many documents on, the count is estimated: sorting their keys would take longer than most
        /// searches.
        const EXACT_COUNT_LIMIT: usize = 50_000;
        match self.docs.len() {
            ..EXACT_COUNT_LIMIT => self.keys(within).len(),
            _ => (key_count as f64 * self.docs.share()).ceil() as usize,
        }
    }

    fn for_each(&self, within: RangeInclusive<u64>, each: &mut dyn FnMut(usize, u64)) {
        for (position, key) in self.keys(within).iter().enumerate() {
            each(position, *key);
        }
    }
}
