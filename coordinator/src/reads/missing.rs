//! Reports how many images lack the fields that a read depends on.
//!
//! Some fields, such as tags, are computed in the background, and filters can test their values as attributes. A filter
//! treats a value that is not computed yet as absent, so without these counts a response would omit images silently.

use std::collections::BTreeMap;

use omma_cluster::schema::{FieldView, Schema};
use omma_common::ids::FieldId;
use omma_proto::v1::Filter;
use omma_validate::filter::{negated_attributes, required_attributes};

/// The number of images that lack each field, summed over shard groups.
#[derive(Debug, Clone, Default)]
pub(crate) struct MissingCounts(BTreeMap<FieldId, u64>);

impl MissingCounts {
    /// Adds the counts of one shard group.
    pub(crate) fn add(&mut self, counts: &BTreeMap<FieldId, u64>) {
        for (field, count) in counts {
            *self.0.entry(*field).or_default() += count;
        }
    }

    /// Returns the count for each of `fields` by field name. A field is omitted if no image lacks it.
    pub(crate) fn by_name(&self, fields: &[FieldView<'_>]) -> BTreeMap<String, u64> {
        fields
            .iter()
            .filter_map(|field| Some((field.name.clone(), *self.0.get(&field.id)?)))
            .collect()
    }
}

/// Returns the fields that provide the attributes which a read uses: the attributes that `filter` tests, and
/// `other_attributes`, such as a sort key. Attributes that clients set belong to no such field, and are skipped.
pub(crate) fn fields_used_by<'a, 'b>(
    schema: Schema<'a>,
    filter: Option<&Filter>,
    other_attributes: impl IntoIterator<Item = &'b String>,
) -> Vec<FieldView<'a>> {
    let mut names: Vec<String> = other_attributes.into_iter().cloned().collect();
    if let Some(filter) = filter {
        names.extend(required_attributes(filter));
        names.extend(negated_attributes(filter));
    }
    names
        .iter()
        .filter_map(|name| schema.field_by_attribute(name))
        .collect()
}
