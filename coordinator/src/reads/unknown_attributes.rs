//! Explains why a filter matches no image: it may require a misspelled attribute, or compare one with a value of the
//! wrong type, such as a number in quotes.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use omma_cluster::duplicates::state::HIDDEN_ATTRIBUTE;
use omma_common::filter::exists;
use omma_proto::v1::Filter;
use omma_validate::filter::{leaf_conditions, required_attributes};
use omma_validate::mistyped::{range_type_check, retyped_condition};

use crate::context::Context;
use crate::reads::count::count_images;
use crate::router::GroupReader;

/// The maximum number of attributes that are checked for one request.
const MAX_CHECKED_ATTRIBUTES: usize = 16;
/// Hints are optional, so they must not delay the response for long.
const HINT_TIMEOUT: Duration = Duration::from_millis(500);

/// The names of attributes that may explain an empty result. They are returned to the client as hints.
pub(crate) struct AttributeHints {
    /// The attributes that the filter requires, but that no image has.
    pub(crate) unknown: Vec<String>,
    /// The attributes that the filter compares with a value of the wrong type.
    pub(crate) mistyped: Vec<String>,
}

/// Returns likely reasons why no image matches `filters`. This is best effort, and ignores errors.
pub(crate) async fn find_hints(reader: GroupReader<'_>, filters: &[&Filter]) -> AttributeHints {
    let lookups = futures::future::join3(
        find_unknown(reader, filters),
        find_mistyped_equalities(reader, filters),
        find_mistyped_ranges(reader, filters),
    );
    let (unknown, in_equalities, in_ranges) = Box::pin(lookups).await;
    let mistyped = in_equalities.union(&in_ranges).cloned().collect();
    AttributeHints { unknown, mistyped }
}

/// Returns the attributes whose equality tests would match some image if their values had a different type.
async fn find_mistyped_equalities(reader: GroupReader<'_>, filters: &[&Filter]) -> BTreeSet<String> {
    let conditions = filters
        .iter()
        .flat_map(|filter| leaf_conditions(filter))
        .filter(|(_, is_negated)| !is_negated);
    let (names, retyped_filters): (Vec<_>, Vec<_>) = conditions
        .filter_map(|(leaf, _)| retyped_condition(leaf))
        .take(MAX_CHECKED_ATTRIBUTES)
        .unzip();
    let reader = GroupReader {
        context: &hint_context(reader.context),
        ..reader
    };

    let count_requests: Vec<_> = retyped_filters
        .into_iter()
        .map(|filter| image_count(reader, Some(filter)))
        .collect();
    let counts = join_all(count_requests).await;
    names
        .into_iter()
        .zip(counts)
        .filter(|(_, count)| count.is_some_and(|count| count > 0))
        .map(|(name, _)| name)
        .collect()
}

/// Returns the attributes of range conditions that some images have, but never with the type of the bounds. A common
/// cause is dates that are stored as strings.
async fn find_mistyped_ranges(reader: GroupReader<'_>, filters: &[&Filter]) -> BTreeSet<String> {
    let checks: Vec<_> = filters
        .iter()
        .flat_map(|filter| leaf_conditions(filter))
        .filter(|(_, is_negated)| !is_negated)
        .filter_map(|(leaf, _)| range_type_check(leaf))
        .take(MAX_CHECKED_ATTRIBUTES)
        .collect();
    let reader = GroupReader {
        context: &hint_context(reader.context),
        ..reader
    };

    let mut mistyped = BTreeSet::new();
    for (name, comparable) in checks {
        // Counting in this order keeps the first write of an attribute from causing a false hint.
        let present_count = image_count(reader, Some(exists(&name))).await.unwrap_or(0);
        if present_count > 0 && image_count(reader, Some(comparable)).await == Some(0) {
            mistyped.insert(name);
        }
    }
    mistyped
}

/// Returns a context whose deadline allows at most [`HINT_TIMEOUT`], and at most half of the request's remaining time.
fn hint_context(context: &Context) -> Context {
    context.with_deadline(
        context
            .deadline
            .capped_at(HINT_TIMEOUT.min(context.deadline.remaining() / 2)),
    )
}

/// Returns the attributes that `filters` require but no image has. Returns nothing if the lookup times out, or if the
/// collection is empty.
pub(crate) async fn find_unknown(reader: GroupReader<'_>, filters: &[&Filter]) -> Vec<String> {
    let names: BTreeSet<_> = filters.iter().flat_map(|filter| required_attributes(filter)).collect();
    // Attributes that Omma defines cannot be misspelled: the mark on hidden duplicates, and values of computed fields.
    let is_user_attribute =
        |name: &String| name != HIDDEN_ATTRIBUTE && reader.collection.schema().field_by_attribute(name).is_none();
    let names: Vec<_> = names
        .into_iter()
        .filter(is_user_attribute)
        .take(MAX_CHECKED_ATTRIBUTES)
        .collect();
    let reader = GroupReader {
        context: &hint_context(reader.context),
        ..reader
    };

    let count_requests: Vec<_> = names
        .iter()
        .map(|name| image_count(reader, Some(exists(name))))
        .collect();
    let counts = join_all(count_requests).await;
    let unknown: Vec<String> = names
        .iter()
        .zip(counts)
        .filter(|(_, count)| *count == Some(0))
        .map(|(name, _)| name.clone())
        .collect();

    // In an empty collection, every attribute would be reported as unknown.
    if !unknown.is_empty() && image_count(reader, None).await.is_some_and(|count| count > 0) {
        unknown
    } else {
        Vec::new()
    }
}

/// Counts the images that match `filter`. Returns `None` if the request fails or times out.
async fn image_count(reader: GroupReader<'_>, filter: Option<Filter>) -> Option<u64> {
    Some(count_images(reader, filter.as_ref()).await.ok()?.image_count)
}
