//! The indexes of the cluster map over collections and aliases. They are updated with each change instead of rebuilt.

use std::collections::BTreeMap;
use std::sync::Arc;

use omma_cluster::metadata_records::{ALIASES, COLLECTIONS};
use omma_proto::v1::DeletedCollection;
use omma_proto_internal::v1::{DeletedCollectionEntry, Metadata};

use super::Collection;

/// One version of the metadata with its indexes. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct Catalog {
    pub(super) metadata: Metadata,
    pub(super) collections: Arc<BTreeMap<String, Arc<Collection>>>,
    pub(super) collections_by_uid: Arc<BTreeMap<u64, Arc<Collection>>>,
    pub(super) deleted_collections: Arc<[RetainedCollection]>,
    pub(super) aliases: Arc<BTreeMap<String, String>>,
}

/// A deleted collection that can be undeleted.
#[derive(Debug, Clone)]
pub struct RetainedCollection {
    /// The entry that the API lists.
    pub description: DeletedCollection,
    /// The identity of the credentials that deleted it, or an empty string if that is unknown.
    pub deleted_by: String,
}

impl Catalog {
    /// Returns the catalog of `metadata`, which must belong to the same cluster unless this catalog is empty.
    pub(super) fn updated(&self, metadata: &Metadata) -> Self {
        let mut catalog = Self {
            metadata: metadata.clone(),
            ..self.clone()
        };

        // Remove before inserting, because a collection that is undeleted under another name keeps its UID.
        let changes = COLLECTIONS.changes(&self.metadata, metadata);
        for old in changes.iter().filter_map(|change| change.old?.collection.as_ref()) {
            Arc::make_mut(&mut catalog.collections).remove(&old.name);
            Arc::make_mut(&mut catalog.collections_by_uid).remove(&old.uid);
        }
        for record in changes.iter().filter_map(|change| change.new) {
            let Some(entry) = &record.collection else { continue };
            let collection = Arc::new(Collection {
                entry: entry.clone(),
                last_field_id: record.last_field_id,
                cluster_id: metadata.cluster_id.clone(),
            });
            Arc::make_mut(&mut catalog.collections).insert(entry.name.clone(), Arc::clone(&collection));
            Arc::make_mut(&mut catalog.collections_by_uid).insert(entry.uid, collection);
        }

        for change in ALIASES.changes(&self.metadata, metadata) {
            let aliases = Arc::make_mut(&mut catalog.aliases);
            if let Some(old) = change.old {
                aliases.remove(&old.name);
            }
            if let Some(new) = change.new {
                aliases.insert(new.name.clone(), new.collection.clone());
            }
        }

        if metadata.deleted_collections != self.metadata.deleted_collections {
            let deleted = metadata.deleted_collections.iter();
            catalog.deleted_collections = deleted.filter_map(to_retained_collection).collect();
        }
        catalog
    }
}

/// Converts the entry of a deleted collection. Returns `None` if it is being purged.
fn to_retained_collection(deleted: &DeletedCollectionEntry) -> Option<RetainedCollection> {
    if deleted.purging {
        return None;
    }
    let collection = deleted.entry.as_ref()?.collection.as_ref()?;
    let deletion = deleted.deletion.as_ref()?;
    let description = DeletedCollection {
        name: collection.name.clone(),
        uid: collection.uid,
        tenant: collection.tenant.clone(),
        delete_time: deletion.time,
        purge_time: deletion.purge_time,
        image_count: deletion.image_count,
        memory_bytes: deletion.memory_bytes,
    };
    Some(RetainedCollection {
        description,
        deleted_by: deletion.deleted_by.clone(),
    })
}

#[cfg(test)]
mod tests;
