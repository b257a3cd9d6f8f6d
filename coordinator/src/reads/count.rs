//! Counts images, and computes facets: the number of images for each value of an attribute.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use omma_common::attribute_keys::{tie_break, value_key};
use omma_common::duplicates::state::HIDDEN_ATTRIBUTE;
use omma_common::error::ApiError;
use omma_common::filter::{all_of, exists};
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;
use omma_proto::v1::attribute_value::Kind;

use super::hidden;
use super::missing::{MissingCounts, fields_used_by};
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::router::GroupReader;
use crate::scatter::read_consistency::ReadConsistency;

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
        hidden_counts.values = recount
            .attributes
            .into_iter()
            .flat_map(|counts| counts.values)
            .collect();
    }
    Ok(response)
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
    let filter = hidden::rewrite_filter(reader, filter.cloned(), &node::GetKeptCopiesRequest::default()).await?;
    let request = node::CountGroupRequest {
        filter,
        attributes: attributes.to_vec(),
        period: period.into(),
        ..Default::default()
    };
    let counts = reader.scatter_or_fail(&request).await?;

    // For each computed field, sum up the images that have no value for it yet.
    let mut missing_totals = MissingCounts::default();
    for group in &counts {
        missing_totals.add(&group.missing_counts);
    }
    let fields = fields_used_by(reader.collection.schema(), request.filter.as_ref(), attributes);
    let merge_attribute = |(i, name): (usize, &String)| {
        let group_counts = counts.iter().filter_map(|count| count.attributes.get(i));
        merge_values(name, group_counts, max_values)
    };
    Ok(pb::CountImagesResponse {
        image_count: counts.iter().map(|count| count.image_count).sum(),
        attributes: attributes.iter().enumerate().map(merge_attribute).collect(),
        missing_counts: missing_totals.by_name(&fields),
        ..Default::default()
    })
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

/// Sums the value counts of one attribute over all groups, and keeps the `max_values` most frequent values.
fn merge_values<'a>(
    name: &str,
    group_counts: impl Iterator<Item = &'a pb::AttributeCounts>,
    max_values: usize,
) -> pb::AttributeCounts {
    let mut counts = BTreeMap::<Vec<u8>, pb::ValueCount>::new();
    let mut truncated = false;
    for group in group_counts {
        truncated |= group.truncated;
        for value in &group.values {
            let key = value.value.as_ref().map(value_key).unwrap_or_default();
            let sum = counts.entry(key).or_insert_with(|| pb::ValueCount {
                image_count: 0,
                ..value.clone()
            });
            sum.image_count += value.image_count;
            // 5 and 5.0 are the same value. Prefer the integer, so that the order of the groups does not matter.
            if matches!(
                value.value,
                Some(pb::AttributeValue {
                    kind: Some(Kind::IntegerValue(_))
                })
            ) {
                sum.value.clone_from(&value.value);
            }
        }
    }

    let mut values: Vec<_> = counts.into_values().collect();
    truncated |= values.len() > max_values;
    // Choose the values with the same tie-breaker as the shard nodes, and then sort ties by value for display.
    values.sort_by_cached_key(|value| (Reverse(value.image_count), value.value.as_ref().map(tie_break)));
    values.truncate(max_values);
    values.sort_by_cached_key(|value| (Reverse(value.image_count), value.value.as_ref().map(value_key)));
    pb::AttributeCounts {
        attribute: name.to_owned(),
        values,
        truncated,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_of_groups_are_added() {
        let value = |number| {
            Some(pb::AttributeValue {
                kind: Some(pb::attribute_value::Kind::IntegerValue(number)),
            })
        };
        let group = |counts: &[(i64, u64)]| pb::AttributeCounts {
            values: counts
                .iter()
                .map(|(number, count)| pb::ValueCount {
                    value: value(*number),
                    image_count: *count,
                })
                .collect(),
            ..Default::default()
        };
        let group_counts = [group(&[(1, 5), (2, 4)]), group(&[(2, 3), (3, 1)])];
        let merged = merge_values("a", group_counts.iter(), 2);
        let counts: Vec<_> = merged.values.iter().map(|value| value.image_count).collect();
        assert_eq!(
            (merged.attribute.as_str(), counts, merged.truncated),
            ("a", vec![7, 5], true)
        );
        let two = Some(pb::AttributeValue {
            kind: Some(pb::attribute_value::Kind::FloatValue(2.0)),
        });
        let float = pb::AttributeCounts {
            values: vec![pb::ValueCount {
                value: two,
                image_count: 1,
            }],
            ..Default::default()
        };
        let merged = merge_values("a", [float, group(&[(2, 3)])].iter(), 2);
        assert_eq!(
            merged.values.iter().map(|value| value.image_count).collect::<Vec<_>>(),
            [4],
            "2 and 2.0 must be counted together"
        );
        assert_eq!(merged.values[0].value, value(2));
    }
}
