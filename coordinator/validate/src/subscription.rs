//! Checks that an image can be matched against a query while it is written, which is what a subscription does.

use omma_cluster::duplicates::state::{HIDDEN_ATTRIBUTE, is_duplicate_detection_attribute};
use omma_cluster::schema::{FieldView, Schema};
use omma_common::error::ApiError;
use omma_proto::v1::{Filter, Query};

use crate::filter::find_attribute;

/// Checks that a parsed filter uses neither the results of duplicate detection, nor a field that a job computes.
pub fn filter(path: &str, filter: Option<&Filter>, schema: Schema<'_>) -> Result<(), ApiError> {
    let is_computed_later = |name: &str| {
        name == HIDDEN_ATTRIBUTE
            || is_duplicate_detection_attribute(name)
            || schema.field_by_attribute(name).is_some_and(FieldView::is_background)
    };
    match filter.and_then(|filter| find_attribute(filter, is_computed_later)) {
        Some(name) => Err(ApiError::invalid_field(
            path,
            format!("has {name}, which is computed after an image is stored: leave it out"),
        )),
        None => Ok(()),
    }
}

/// Checks that a query has no option that changes its scores, and that a subscription lacks.
pub fn query_options(path: &str, query: &Query) -> Result<(), ApiError> {
    let options = [
        ("targets", !query.targets.is_empty()),
        ("fields[1]", query.fields.len() > 1),
        ("keywords", !query.keywords.is_empty()),
        ("text_weight", query.text_weight.is_some()),
        ("text_attributes", !query.text_attributes.is_empty()),
        ("require_all_words", query.require_all_words),
        ("boosts", !query.boosts.is_empty()),
        ("diversity", query.diversity.is_some()),
        ("without_regions", query.without_regions),
        ("objects", query.objects.is_some()),
    ];
    match options.into_iter().find(|(_, is_set)| *is_set) {
        Some((name, _)) => Err(ApiError::invalid_field(
            format!("{path}.{name}"),
            "cannot be combined with as_subscription, because a subscription has no such option",
        )),
        None => Ok(()),
    }
}
