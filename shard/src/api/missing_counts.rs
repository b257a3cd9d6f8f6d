//! Counts the images that lack a value for a field, so that a response can say that it may be incomplete.

use std::collections::BTreeMap;

use omma_cluster::schema::{FieldView, Schema};
use omma_cluster::uid::HasUid;
use omma_common::filter::{any_of, exists};
use omma_common::ids::FieldId;
use omma_engine::images::{Expiry, count_images_with_field};
use omma_proto::v1::Filter;

use super::read::GroupRead;
use super::shard_api::ApiResult;

impl GroupRead {
    /// Counts the images that lack a value for each user-defined field, omitting zeros. A field with embeddings is only
    /// counted if `is_searched` accepts it, because that can take one lookup for each image of a namespace.
    ///
    /// Call this before the read itself. Otherwise a backfill could finish between the read and the count, and an
    /// incomplete result would look complete.
    pub(super) fn missing_counts(&self, is_searched: &dyn Fn(FieldId) -> bool) -> ApiResult<BTreeMap<FieldId, u64>> {
        let collection = self.state.collection(self.header.uid()).unwrap_or_default();
        let namespace = self.statistics_filter();

        let mut counts = BTreeMap::new();
        for field in Schema::from(&self.header).user_fields() {
            if field.has_embeddings() && !is_searched(field.id) {
                continue;
            }
            let present_count = count_images_with_field(&collection, field.id);
            let mut count = collection.image_count.saturating_sub(present_count);
            if let Some(namespace) = &namespace
                && (count > 0 || field.depends_on_other_images())
            {
                count = self.count_missing_in_namespace(field, namespace)?;
            }
            if count > 0 {
                counts.insert(field.id, count);
            }
        }
        Ok(counts)
    }

    /// Counts the images in `namespace` that lack `field`. A field that depends on other images cannot be read within a
    /// namespace, so all images lack it.
    fn count_missing_in_namespace(&self, field: FieldView, namespace: &Filter) -> ApiResult<u64> {
        let expiry = Expiry::from_header(&self.header);
        let (snapshot, images) = self
            .state
            .snapshot_and_select(self.header.uid(), None, |evaluator| {
                let mut images = evaluator.select(namespace, expiry.as_ref());
                if !field.depends_on_other_images() {
                    let has_value = any_of(field.attribute_names().map(exists));
                    images.remove_all(&evaluator.select_within(&has_value, Some(&images)));
                }
                images
            })
            .map_err(|error| self.to_api_error(error))?;

        if !field.has_embeddings() {
            return Ok(images.len() as u64);
        }
        let without_embedding = images.keys().filter(|doc| !snapshot.has_embedding(field.id, *doc));
        Ok(without_embedding.count() as u64)
    }
}
