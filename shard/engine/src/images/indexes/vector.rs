//! The vector index of one field.
//!
//! The index is keyed by the *version* of each value, which is the position in the Raft log of the write that stored
//! it. The old and the new embeddings of a document can therefore coexist. A document's ID is the version of the write
//! that created it, so the two are usually equal. [`LaterVersions`] maps the exceptions.
//!
//! A removed value is first *retired*: it stays in the index, hidden from new snapshots, until no older snapshot needs
//! it. A *snapshot* is a read's view of the replica at one log index, and a *document* is a stored image.
//!
//! The *table* is the keyspace of the node's key-value store in which a replica keeps its image records.

use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;
use std::sync::OnceLock;

use omma_cluster::embeddings::Embeddings;
use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use omma_index::attributes::Selection;
use omma_index::{AllowList, LiveIndex, OutgoingSegments};
use omma_raft::LogIndex;
use omma_raft::store::TableView;
use parking_lot::RwLock;

use crate::error::StateError;
use crate::images::DocId;
use crate::images::store::documents::{decode_embeddings, read_field_value};
use crate::images::store::keys::{self, Version};

/// A two-way map between documents and versions. It covers only values that were written after their document was
/// created, for example by a backfill.
#[derive(Default)]
struct LaterVersions {
    docs: HashMap<Version, DocId>,
    by_doc: BTreeSet<(DocId, Version)>,
}

/// A [`LiveIndex`] with the bookkeeping that snapshot isolation needs.
pub(in crate::images) struct VectorIndex {
    pub(in crate::images) index: LiveIndex,
    later_versions: RwLock<LaterVersions>,
    /// For each retired version, the log index from which it is no longer visible.
    retired: RwLock<HashMap<Version, LogIndex>>,
}

impl VectorIndex {
    pub(in crate::images) fn new(index: LiveIndex) -> Self {
        Self {
            index,
            later_versions: RwLock::default(),
            retired: RwLock::default(),
        }
    }

    /// Records that `version` belongs to the document `doc`.
    pub(in crate::images) fn register_version(&self, doc: DocId, version: Version) {
        if version != doc {
            let mut later_versions = self.later_versions.write();
            later_versions.docs.insert(version, doc);
            later_versions.by_doc.insert((doc, version));
        }
    }

    /// Inserts the embeddings of one value. Values must be inserted in ascending order of version.
    pub(in crate::images) fn insert(&self, doc: DocId, version: Version, embeddings: &Embeddings) {
        self.register_version(doc, version);
        self.index
            .insert_all(version, embeddings.iter().map(|(_, embedding)| embedding));
    }

    /// Hides a value from the snapshots at log `index` and later.
    pub(in crate::images) fn retire(&self, version: Version, index: LogIndex) {
        self.retired.write().insert(version, index);
    }

    /// Removes a value that no snapshot can see any more.
    pub(in crate::images) fn remove(&self, version: Version) {
        self.index.remove(version);
        let mut later_versions = self.later_versions.write();
        if let Some(doc) = later_versions.docs.remove(&version) {
            later_versions.by_doc.remove(&(doc, version));
        }
        drop(later_versions);
        self.retired.write().remove(&version);
    }

    /// Whether `version` may be visible in the snapshot at log index `applied_index`.
    ///
    /// The index forgets values that it has removed, so this also returns `true` for them. The caller must therefore
    /// check that the table still has the value.
    pub(in crate::images) fn is_visible(&self, version: Version, applied_index: LogIndex) -> bool {
        keys::log_index_of(version) <= applied_index
            && self
                .retired
                .read()
                .get(&version)
                .is_none_or(|retired_at| applied_index < *retired_at)
    }

    /// Whether a removed value is still in memory, and would therefore be included if the index were saved to disk.
    pub(in crate::images) fn contains_removed_value(&self, version: Version) -> bool {
        self.retired.read().contains_key(&version) || self.index.is_removed(version)
    }

    /// The document to which `version` belongs.
    pub(in crate::images) fn doc_for_version(&self, version: Version) -> DocId {
        self.later_versions
            .read()
            .docs
            .get(&version)
            .copied()
            .unwrap_or(version)
    }

    /// Calls `visit` with every version of `doc` that some snapshot may see, in ascending order.
    pub(in crate::images) fn for_each_version(&self, doc: DocId, mut visit: impl FnMut(Version)) {
        let later_versions = self.later_versions.read();
        let mut versions = later_versions
            .by_doc
            .range((doc, 0)..=(doc, Version::MAX))
            .map(|(_, version)| *version)
            .peekable();
        // The value that was written when the document was created has the document's ID as its version. Visit that
        // version if no later version replaced it, or if it was replaced but older snapshots can still see it.
        if versions.peek().is_none() || self.retired.read().contains_key(&doc) {
            visit(doc);
        }
        versions.for_each(visit);
    }

    /// Calls `search` with the versions of the `selection` documents, or with `None` if `selection` is `None`.
    pub(in crate::images) fn with_allow_list<T>(
        &self,
        selection: Option<&Selection>,
        search: impl FnOnce(Option<&dyn AllowList>) -> T,
    ) -> T {
        // If every version equals its document ID, the selection can be used without translation.
        let needs_translation = !self.later_versions.read().docs.is_empty();
        let translated = selection.filter(|_| needs_translation).map(|docs| AllowedVersions {
            vector_index: self,
            docs,
            keys: OnceLock::new(),
        });
        let allowed = match &translated {
            Some(versions) => Some(versions as &dyn AllowList),
            None => selection.map(|docs| docs as &dyn AllowList),
        };
        search(allowed)
    }

    /// Reads the exact vectors of `version` from `table`. Returns none if that version has been replaced or removed.
    pub(in crate::images) fn read_vectors(
        &self,
        table: &TableView,
        uid: CollectionUid,
        field: FieldId,
        version: Version,
    ) -> Result<Vec<Vec<f32>>, StateError> {
        read_vectors(table, uid, field, self.doc_for_version(version), version)
    }

    /// Takes a snapshot of the sealed segments, in which the retired values are removed.
    pub(in crate::images) fn outgoing_segments(&self) -> Option<OutgoingSegments> {
        // A value that stops being retired before this line is already removed from the index.
        let retired_versions = self.retired.read().keys().copied().collect();
        self.index.outgoing_segments(retired_versions)
    }

    /// Approximate memory, in bytes.
    pub(in crate::images) fn memory_bytes(&self) -> usize {
        // `LaterVersions` stores each pair of a document and a version twice, once for each direction.
        self.index.memory_bytes() + 2 * self.later_versions.read().docs.capacity() * size_of::<[Version; 2]>()
    }
}

/// Reads the exact vectors of a document's value. Returns none unless the value exists and has this `version`.
pub(in crate::images) fn read_vectors(
    table: &TableView,
    uid: CollectionUid,
    field: FieldId,
    doc: DocId,
    version: Version,
) -> Result<Vec<Vec<f32>>, StateError> {
    let value = read_field_value(table, uid, field, doc)?;
    let Some(value) = value.filter(|value| value.version == version) else {
        return Ok(Vec::new());
    };

    let Embeddings { whole_image, parts } = decode_embeddings(&value.bytes)?;
    let mut vectors = Vec::with_capacity(1 + parts.len());
    if !whole_image.is_empty() {
        vectors.push(whole_image);
    }
    vectors.extend(parts.into_iter().map(|(_, vector)| vector));
    Ok(vectors)
}

/// Translates a selection of documents into an allow list of versions.
struct AllowedVersions<'a> {
    vector_index: &'a VectorIndex,
    docs: &'a Selection,
    /// The versions of `docs` in ascending order, computed on first use.
    keys: OnceLock<Vec<Version>>,
}

impl AllowedVersions<'_> {
    fn keys(&self, range: RangeInclusive<Version>) -> &[Version] {
        let keys = self.keys.get_or_init(|| {
            let mut keys = Vec::with_capacity(self.docs.len());
            for doc in self.docs.keys() {
                self.vector_index.for_each_version(doc, |version| keys.push(version));
            }
            keys.sort_unstable();
            keys
        });

        let start = keys.partition_point(|key| key < range.start());
        let end = keys.partition_point(|key| key <= range.end());
        &keys[start..end]
    }
}

impl AllowList for AllowedVersions<'_> {
    fn contains(&self, key: u64) -> bool {
        self.docs.contains(self.vector_index.doc_for_version(key))
    }

    fn count(&self, range: RangeInclusive<u64>, key_count: usize) -> usize {
        /// From this many documents on, the count is estimated: sorting their keys would take longer than most
        /// searches.
        const EXACT_COUNT_LIMIT: usize = 50_000;
        match self.docs.len() {
            ..EXACT_COUNT_LIMIT => self.keys(range).len(),
            _ => (key_count as f64 * self.docs.selectivity()).ceil() as usize,
        }
    }

    fn for_each(&self, range: RangeInclusive<u64>, visit: &mut dyn FnMut(usize, u64)) {
        for (position, key) in self.keys(range).iter().enumerate() {
            visit(position, *key);
        }
    }
}
