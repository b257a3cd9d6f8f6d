//! Counts images, and computes facets: the number of images for each value of an attribute.

mod top_values;

use std::collections::BTreeMap;

use futures::FutureExt;
use omma_cluster::attribute_schema;
use omma_cluster::duplicates::state::HIDDEN_ATTRIBUTE;
use omma_common::attribute_keys::CountKey;
use omma_common::error::ApiError;
use omma_common::filter::{all_of, exists};
use omma_nodes::cluster_map::Collection;
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::v1 as pb;
use omma_proto_internal::v1 as node;

use self::top_values::MergedCounts;
use super::first_parts;
use super::missing::{MissingCounts, fields_used_by};
use crate::context::Context;
use crate::router::GroupReader;

/// The number of rarer values that one request compares, in all shard groups and attributes together. Each takes about
/// 18 bytes in a response.
const MAX_RARER_VALUES: usize = 200_000;

/// Counts the images that match `filter`, without computing any facets.
pub(crate) async fn count_images(
    reader: GroupReader<'_>,
    filter: Option<&pb::Filter>,
) -> Result<pb::CountImagesResponse, ApiError> {
    let max_values = 0;
    count(reader, filter, &[], max_values).await
}

/// Counts the images that match `filter`. For each of the `attributes`, also returns the `max_values` most frequent
/// values among these images.
pub(crate) async fn count(
    reader: GroupReader<'_>,
    filter: Option<&pb::Filter>,
    attributes: &[String],
    max_values: usize,
) -> Result<pb::CountImagesResponse, ApiError> {
    count_by_period(reader, filter, attributes, pb::Period::Unspecified, max_values).await
}

/// Counts like [`count`], but rounds each timestamp down to the start of its `period`.
pub(crate) async fn count_by_period(
    reader: GroupReader<'_>,
    filter: Option<&pb::Filter>,
    attributes: &[String],
    period: pb::Period,
    max_values: usize,
) -> Result<pb::CountImagesResponse, ApiError> {
    let mut response = count_in_groups(reader, filter, attributes, period, max_values).await?;

    // The `HIDDEN_ATTRIBUTE` facet needs a correction. Deduplication keeps one copy of an image visible, and sets this
    // attribute on the other copies. If the visible copy is deleted, the other copies count as visible again, but they
    // keep the attribute, so the facet above is too high. A filter on the attribute does check that the visible copy
    // still exists, so the facet is computed again with such a filter.
    for hidden_counts in response
        .attributes
        .iter_mut()
        .filter(|counts| counts.attribute == HIDDEN_ATTRIBUTE)
    {
        let hidden_filter = all_of(filter.cloned().into_iter().chain([exists(HIDDEN_ATTRIBUTE)]));
        let recount = count_in_groups(
            reader,
            Some(&hidden_filter),
            &[HIDDEN_ATTRIBUTE.to_owned()],
            period,
            max_values,
        )
        .await?;
        *hidden_counts = recount.attributes.into_iter().next().unwrap_or_default();
    }
    Ok(response)
}

/// Lists the attributes of the images that match `filter`.
pub(crate) async fn list_attributes(
    reader: GroupReader<'_>,
    filter: Option<pb::Filter>,
) -> Result<pb::AttributeSchema, ApiError> {
    let context = reader.context;
    context.cluster().map().await?.check_upgraded("listing attributes")?;
    let request = node::CountGroupRequest {
        filter: first_parts::rewrite_filter(reader, filter, &node::GetKeptCopiesRequest::default()).await?,
        include_schema: true,
        ..Default::default()
    };
    let groups = reader.scatter_or_fail(&request).await?;

    let mut schema = attribute_schema::merge(groups.into_iter().filter_map(|group| group.schema));
    context.caller.restrict_read(reader.collection.schema(), &mut schema);
    Ok(schema)
}

/// Sends the count request to all shard groups, and sums their results.
async fn count_in_groups(
    reader: GroupReader<'_>,
    filter: Option<&pb::Filter>,
    attributes: &[String],
    period: pb::Period,
    max_values: usize,
) -> Result<pb::CountImagesResponse, ApiError> {
    // A duplicate only counts as hidden while the copy that was kept in its place exists. That copy may be in another
    // shard group, so the coordinator looks up the kept copies first, and rewrites the filter accordingly.
    let filter = first_parts::rewrite_filter(reader, filter.cloned(), &node::GetKeptCopiesRequest::default()).await?;
    let request = node::CountGroupRequest {
        filter,
        attributes: attributes.to_vec(),
        period: period.into(),
        max_rarer_values: max_rarer_values(reader.context, attributes.len()),
        ..Default::default()
    };
    let counts = reader.scatter_or_fail(&request).await?;

    // For each computed field, sum up the images that have no value for it yet.
    let mut missing_totals = MissingCounts::default();
    for group in &counts {
        missing_totals.add(&group.missing_counts);
    }
    let fields = fields_used_by(reader.collection.schema(), request.filter.as_ref(), attributes);
    Ok(pb::CountImagesResponse {
        image_count: counts.iter().map(|count| count.image_count).sum(),
        attributes: top_values(reader, &request, counts, max_values).boxed().await?,
        missing_counts: missing_totals.by_name(&fields),
        ..Default::default()
    })
}

/// Returns each group's share of [`MAX_RARER_VALUES`] for one attribute. A single group knows the top values by itself.
fn max_rarer_values(context: &Context, attribute_count: usize) -> u32 {
    let group_count = context.cluster().cached_map().map_or(1, |map| map.groups.len());
    if group_count <= 1 {
        return 0;
    }
    (MAX_RARER_VALUES / group_count / attribute_count.max(1)) as u32
}

/// Returns the most frequent values of each attribute in `request`. If the groups' `responses` do not settle them, the
/// values in question are counted in a second round.
async fn top_values(
    reader: GroupReader<'_>,
    request: &node::CountGroupRequest,
    responses: Vec<node::CountGroupResponse>,
    max_values: usize,
) -> Result<Vec<pb::AttributeCounts>, ApiError> {
    let mut merged = merge(reader.context, responses, request.attributes.len()).await?;
    let candidates = merged.iter().map(|counts| counts.keys_to_recount(max_values));
    let (positions, keys): (Vec<usize>, Vec<Vec<CountKey>>) =
        candidates.enumerate().filter(|(_, keys)| !keys.is_empty()).unzip();

    if !positions.is_empty() {
        let to_message = |keys: &Vec<CountKey>| node::ValueKeys {
            keys: CountKey::concat(keys.iter().copied()),
        };
        let recount_request = node::CountGroupRequest {
            attributes: positions.iter().map(|i| request.attributes[*i].clone()).collect(),
            only_values: keys.iter().map(to_message).collect(),
            ..request.clone()
        };
        let responses = reader.scatter_or_fail(&recount_request).await?;
        let recounts = merge(reader.context, responses, positions.len()).await?;
        for ((position, keys), recount) in positions.into_iter().zip(keys).zip(recounts) {
            merged[position].apply_recount(&keys, recount);
        }
    }

    let counts = merged.into_iter().zip(&request.attributes);
    Ok(counts.map(|(counts, name)| counts.into_top(name, max_values)).collect())
}

/// Sums the responses of all groups, for each of their attributes.
async fn merge(
    context: &Context,
    responses: Vec<node::CountGroupResponse>,
    attribute_count: usize,
) -> Result<Vec<MergedCounts>, ApiError> {
    let rarer_values = responses.iter().flat_map(|response| &response.rarer_values);
    let rarer_count: usize = rarer_values.map(|values| values.image_counts.len()).sum();
    context.memory.reserve(rarer_count * MergedCounts::BYTES_PER_VALUE)?;

    let merge_all = move || {
        let positions = 0..attribute_count;
        positions.map(|i| MergedCounts::new(&responses, i)).collect()
    };
    if rarer_count == 0 {
        Ok(merge_all())
    } else {
        context.run_blocking(merge_all).await
    }
}

/// For each computed field that `filter` tests, such as tags, counts the images that have no value for that field yet.
/// Sends no request if the filter tests no such field.
pub(crate) async fn missing_counts(
    reader: GroupReader<'_>,
    filter: Option<&pb::Filter>,
) -> Result<BTreeMap<String, u64>, ApiError> {
    if fields_used_by(reader.collection.schema(), filter, []).is_empty() {
        return Ok(BTreeMap::new());
    }
    Ok(count_images(reader, filter).await?.missing_counts)
}

/// Returns the definition of a collection with the number of images that the caller can read, in total and for each
/// field.
pub(crate) async fn describe_with_counts(
    context: &Context,
    collection: &Collection,
) -> Result<pb::Collection, ApiError> {
    let reader = GroupReader {
        context,
        collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    let groups = reader.scatter_or_fail(&node::CountGroupRequest::default()).await?;
    let image_count: u64 = groups.iter().map(|group| group.image_count).sum();

    let mut description = collection.entry.clone();
    description.image_count = Some(image_count);
    for field in &mut description.fields {
        let missing_counts = groups.iter().filter_map(|group| group.missing_counts.get(&field.id));
        field.image_count = Some(image_count.saturating_sub(missing_counts.sum()));
    }
    Ok(description)
}
