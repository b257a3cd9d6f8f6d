//! The index of one field with embeddings. Its keys are the versions of their values.
//!
//! A removed value is *retired* first: it stays in the index for the snapshots that still have it.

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

/// The versions in the index that are not the ids of their documents, in both directions.
#[derive(Default)]
struct LaterVersions {
    docs: HashMap<Version, DocId>,
    by_doc: BTreeSet<(DocId, Version)>,
}

pub(in crate::images) struct VectorIndex {
    pub(in crate::images) index: LiveIndex,
    later: RwLock<LaterVersions>,
    /// The first log index whose snapshots lack each retired version.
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

    /// Notes the document of a version.
    pub(in crate::images) fn note(&self, doc: DocId, version: Version) {
        if version != doc {
            let mut later = self.later.write();
            later.docs.insert(version, doc);
            later.by_doc.insert((doc, version));
        }
    }

    /// Inserts a value. Versions must ascend.
    pub(in crate::images) fn insert(&self, doc: DocId, version: Version, embeddings: &Embeddings) {
        self.note(doc, version);
        self.index
            .insert_all(version, embeddings.iter().map(|(_, numbers)| numbers));
    }

    /// Hides a value from the snapshots at log `index` and later.
    pub(in crate::images) fn retire(&self, version: Version, index: u64) {
        self.retired.write().insert(version, index);
    }

    /// Removes a value that no snapshot has.
    pub(in crate::images) fn remove(&self, version: Version) {
        self.index.remove(version);
        let mut later = self.later.write();
        if let Some(doc) = later.docs.remove(&version) {
            later.by_doc.remove(&(doc, version));
        }
        drop(later);
        self.retired.write().remove(&version);
    }

    /// Whether the snapshot at log index `applied` may have this version. After its removal, only the store says that it has not.
    pub(in crate::images) fn is_visible(&self, version: Version, applied: u64) -> bool {
        keys::index_of(version) <= applied && self.retired.read().get(&version).is_none_or(|since| applied < *since)
    }

    /// Whether a removed value still takes memory, also in exports.
    pub(in crate::images) fn holds_removed(&self, version: Version) -> bool {
        self.retired.read().contains_key(&version) || self.index.is_removed(version)
    }

    /// The document of a version.
    pub(in crate::images) fn doc_of(&self, version: Version) -> DocId {
        self.later.read().docs.get(&version).copied().unwrap_or(version)
    }

    /// Calls `each` with the versions that a document may have in some snapshot.
    pub(in crate::images) fn versions_of(&self, doc: DocId, mut each: impl FnMut(Version)) {
        let later = self.later.read();
        let mut own = later
            .by_doc
            .range((doc, 0)..=(doc, Version::MAX))
            .map(|(_, version)| *version)
            .peekable();
        if own.peek().is_none() || self.retired.read().contains_key(&doc) {
            each(doc);
        }
        own.for_each(each);
    }

    /// Searches the embeddings of the `selected` documents; `None`: of all. `exact`: see [`LiveIndex::search`].
    pub(in crate::images) fn search(
        &self,
        query: &[f32],
        options: SearchOptions,
        selected: Option<&Selection>,
        exact: impl FnMut(&[Version]) -> Result<Vec<Option<f32>>, StateError>,
    ) -> Result<Vec<Hit>, StateError> {
        let has_later = !self.later.read().docs.is_empty();
        let translated = selected.filter(|_| has_later).map(|docs| Allowed {
            of: self,
            docs,
            keys: OnceLock::new(),
        });
        let allowed = translated
            .as_ref()
            .map(|keys| keys as &dyn AllowList)
            .or(selected.map(|s| s as &dyn AllowList));
        self.index.search(query, &SearchOptions { allowed, ..options }, exact)
    }

    /// Changes over to codes if the index is large, or while there is still room for that in a node that is filling up. Returns
    /// whether it did.
    pub(in crate::images) fn shorten_if_due(&self, memory: &Memory) -> bool {
        self.index.shorten_if_due(memory.is_half_full())
    }

    /// Approximate memory, in bytes.
    pub(in crate::images) fn memory_bytes(&self) -> usize {
        self.index.memory_bytes() + 2 * self.later.read().docs.capacity() * size_of::<[Version; 2]>()
    }
}

/// The versions of some documents.
struct Allowed<'a> {
    of: &'a VectorIndex,
    docs: &'a Selection,
    /// Ascending.
    keys: OnceLock<Vec<Version>>,
}

impl Allowed<'_> {
    fn keys(&self, within: RangeInclusive<Version>) -> &[Version] {
        let keys = self.keys.get_or_init(|| {
            let mut keys = Vec::with_capacity(self.docs.len());
            self.docs
                .keys()
                .for_each(|doc| self.of.versions_of(doc, |version| keys.push(version)));
            keys.sort_unstable();
            keys
        });
        &keys[keys.partition_point(|key| key < within.start())..keys.partition_point(|key| key <= within.end())]
    }
}

impl AllowList for Allowed<'_> {
    fn contains(&self, key: u64) -> bool {
        self.docs.contains(self.of.doc_of(key))
    }

    fn count(&self, within: RangeInclusive<u64>, of_keys: usize) -> usize {
        /// Sorting more keys would take longer than most searches.
        const MOST_COUNTED: usize = 50_000;
        match self.docs.len() {
            ..MOST_COUNTED => self.keys(within).len(),
            _ => (of_keys as f64 * self.docs.share()).ceil() as usize,
        }
    }

    fn for_each(&self, within: RangeInclusive<u64>, each: &mut dyn FnMut(usize, u64)) {
        self.keys(within)
            .iter()
            .enumerate()
            .for_each(|(position, key)| each(position, *key));
    }
}
