//! Removes the parts of responses that describe the whole collection.

use omma_cluster::schema::Schema;
use omma_proto::v1 as pb;

/// Removes the counters of `Query.explain`. They measure work in shared indexes, which depends on the other images.
pub(crate) fn redact_search(response: &mut pb::SearchResponse) {
    for step in &mut response.steps {
        step.counters.clear();
    }
}

/// Removes the fields that the caller cannot read. The settings of an embedding map hold labels of other images.
pub(crate) fn redact_collection(collection: &mut pb::Collection) {
    collection.fields = Schema::from(&*collection)
        .user_fields()
        .filter(|field| !field.depends_on_other_images())
        .map(|field| field.definition().clone())
        .collect();
}
