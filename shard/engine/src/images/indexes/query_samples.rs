//! The query samples for which the vector indexes of a node are optimized.
//!
//! Index maintenance requests samples here, and the task in `background::query_samples` loads them.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use omma_index::QuerySample;
use parking_lot::Mutex;

/// The requested samples, by collection UID and field. A sample is `None` until it is loaded.
type SamplesByField = HashMap<(CollectionUid, FieldId), Option<Arc<QuerySample>>>;

/// The query samples of all groups on a node. Clones share the same state.
#[derive(Clone, Default)]
pub struct QuerySamples(Arc<Mutex<SamplesByField>>);

impl QuerySamples {
    /// Returns the sample of a field, or `None` if the field has none or it is not loaded yet. Asks the node to load
    /// the sample in the background, and does not wait for it.
    pub fn get(&self, uid: CollectionUid, field: FieldId) -> Option<Arc<QuerySample>> {
        self.0.lock().entry((uid, field)).or_default().clone()
    }

    /// Returns the collection UID and the ID of each field whose sample has been requested, whether loaded or not.
    pub fn requested_fields(&self) -> Vec<(CollectionUid, FieldId)> {
        self.0.lock().keys().copied().collect()
    }

    /// Replaces the sample of a field.
    pub fn set(&self, uid: CollectionUid, field: FieldId, sample: Option<Arc<QuerySample>>) {
        self.0.lock().insert((uid, field), sample);
    }

    /// Removes the sample of a field, and the request for it.
    pub fn remove(&self, uid: CollectionUid, field: FieldId) {
        self.0.lock().remove(&(uid, field));
    }
}

impl fmt::Debug for QuerySamples {
    /// Omits the embeddings, which take megabytes.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_tuple("QuerySamples")
            .field(&self.requested_fields())
            .finish()
    }
}
