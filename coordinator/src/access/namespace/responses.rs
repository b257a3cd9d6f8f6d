//! Removes the parts of responses that describe the whole collection.

use std::any::Any;

use omma_cluster::schema::Schema;
use omma_proto::v1 as pb;

use super::Namespace;

impl Namespace {
    /// Prepares the response of any RPC for a caller with a namespace.
    pub(crate) fn redact_response(response: &mut dyn Any) {
        if let Some(response) = response.downcast_mut::<pb::SearchResponse>() {
            redact_search(response);
        } else if let Some(batch) = response.downcast_mut::<pb::BatchSearchResponse>() {
            for response in batch.results.iter_mut().flat_map(|result| &mut result.response) {
                redact_search(response);
            }
        } else if let Some(response) = response.downcast_mut::<pb::GetCollectionResponse>() {
            response.collection.iter_mut().for_each(redact_collection);
        } else if let Some(response) = response.downcast_mut::<pb::ListCollectionsResponse>() {
            response.collections.iter_mut().for_each(redact_collection);
        }
    }
}

/// Removes the counters of `Query.explain`. They measure work in shared indexes, which depends on the other images.
fn redact_search(response: &mut pb::SearchResponse) {
    for step in &mut response.steps {
        step.counters.clear();
    }
}

/// Removes the fields that the caller cannot read. The settings of an embedding map hold labels of other images.
fn redact_collection(collection: &mut pb::Collection) {
    collection.fields = Schema::from(&*collection)
        .user_fields()
        .filter(|field| !field.depends_on_other_images())
        .map(|field| field.definition().clone())
        .collect();
}
