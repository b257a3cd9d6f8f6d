//! Validates requests that update the attributes (key-value pairs) of stored images.
//!
//! An update may have a condition: a filter that the image must match for the update to apply. Besides the user's own
//! attributes, an update can set file attributes, which hold metadata of the image file.

use omma_cluster::duplicates::hidden::mentions_hidden;
use omma_cluster::duplicates::state::HIDDEN_ATTRIBUTE;
use omma_common::error::ApiError;
use omma_common::file_attributes::BOXES;
use omma_common::limits::{MAX_ATTRIBUTES, MAX_IDS};
use omma_nodes::cluster_map::Collection;
use omma_proto::v1::{AttributeUpdate, Filter};
use omma_proto_internal::v1::AttributeLimits;
use prost::Message;

use super::attributes::{check_file_attributes, check_reserved_name, check_user_attributes};
use super::images::MAX_ETAG_BYTES;
use super::{
    NamedLimit, attribute_name, bytes_at_most, check_entry_count, check_limit, collect_errors, external_version,
    filter, image_id, list_length,
};
use crate::Limits;

const MAX_CONDITION_BYTES: usize = 4 << 10;
/// The maximum total size of the conditions in one request. Parsing more would block the async worker for too long.
const MAX_TOTAL_CONDITION_BYTES: usize = 256 << 10;

/// Returns the limits on an image's attributes after an update. The shard group must enforce these limits, because the
/// coordinator does not know the stored attributes into which the update is merged.
pub fn attribute_limits(limits: &Limits) -> AttributeLimits {
    AttributeLimits {
        max_attributes: limits.max_attributes as u32,
        max_bytes: limits.max_attribute_bytes as u32,
        max_list_values: limits.max_list_values as u32,
    }
}

/// Checks the number of updates in a request.
pub fn check_count(updates: &[AttributeUpdate]) -> Result<(), ApiError> {
    list_length("updates", updates.len(), "ids", MAX_IDS)
}

/// Checks the updates of one request, and returns them with their conditions parsed and their values converted.
pub fn validate(
    raw_updates: &[AttributeUpdate],
    collection: &Collection,
    limits: &Limits,
) -> Result<Vec<AttributeUpdate>, ApiError> {
    let condition_bytes = raw_updates
        .iter()
        .flat_map(|update| &update.condition)
        .map(Message::encoded_len)
        .sum();
    check_limit(
        "updates",
        condition_bytes,
        NamedLimit {
            name: "bytes of all conditions",
            max: MAX_TOTAL_CONDITION_BYTES,
        },
        |count| format!("has {count} bytes of conditions"),
    )?;

    let mut updates = Vec::with_capacity(raw_updates.len());
    collect_errors(raw_updates.iter().enumerate().map(|(i, update)| {
        let result = validate_update(update, collection, limits).map(|update| updates.push(update));
        // Add `updates[i].` to the paths only after a failure. Formatting that prefix in advance for every update would
        // cost more than the validation.
        result.map_err(|mut error| {
            for (field, _) in &mut error.fields {
                *field = format!("updates[{i}].{field}");
            }
            ApiError {
                message: format!("updates[{i}].{}", error.message),
                ..error
            }
        })
    }))?;
    Ok(updates)
}

fn validate_update(
    update: &AttributeUpdate,
    collection: &Collection,
    limits: &Limits,
) -> Result<AttributeUpdate, ApiError> {
    image_id("id", &update.id)?;
    external_version("external_version", update.external_version)?;
    bytes_at_most("if_match", update.if_match.len(), "etag bytes", MAX_ETAG_BYTES)?;
    check_file_attributes("file_attributes", &update.file_attributes)?;
    // The `BOXES` attribute lists the regions of the image that get their own embeddings. Computing these requires the
    // image file, which an attribute update does not include.
    if update.file_attributes.contains_key(BOXES) {
        return Err(ApiError::invalid_field(
            "file_attributes",
            "has boxes, which can only be embedded from the image file: upsert the image again",
        ));
    }

    let mut update = AttributeUpdate {
        condition: validate_condition(update.condition.as_ref(), collection)?,
        ..update.clone()
    };
    check_changes(&mut update, collection, limits)?;
    Ok(update)
}

fn validate_condition(condition: Option<&Filter>, collection: &Collection) -> Result<Option<Filter>, ApiError> {
    let check_size = |filter: Option<&Filter>| {
        bytes_at_most(
            "condition",
            filter.map_or(0, Message::encoded_len),
            "condition bytes",
            MAX_CONDITION_BYTES,
        )
    };
    // Check the size both before and after parsing, because a filter expression can grow when it is parsed.
    check_size(condition)?;
    let parsed_condition = filter::validate_for_write("condition", condition, &collection.entry.attribute_types)?;
    check_size(parsed_condition.as_ref())?;

    if condition.is_some() && parsed_condition.is_none() {
        return Err(ApiError::invalid_field(
            "condition",
            "is empty, so it would match every image: leave it out",
        ));
    }
    // A duplicate image is hidden from results if a better copy is shown in its place. That depends on the other copy,
    // whereas a condition is evaluated on the updated image alone.
    if parsed_condition.as_ref().is_some_and(mentions_hidden) {
        return Err(ApiError::invalid_field(
            "condition",
            format!("has {HIDDEN_ATTRIBUTE}, which depends on other images: leave it out"),
        ));
    }
    Ok(parsed_condition)
}

/// Checks the attributes that an update sets and removes, and converts the new values to their declared types.
pub fn check_changes(update: &mut AttributeUpdate, collection: &Collection, limits: &Limits) -> Result<(), ApiError> {
    let AttributeUpdate {
        set,
        remove,
        remove_others,
        file_attributes,
        external_version: version,
        ..
    } = update;
    check_user_attributes("set", set, collection, limits)?;
    check_entry_count(
        "remove",
        remove.len(),
        NamedLimit {
            name: "attributes",
            max: MAX_ATTRIBUTES,
        },
    )?;
    for name in remove.iter() {
        attribute_name("remove", name)?;
        check_reserved_name("remove", name, collection.schema())?;
        if set.contains_key(name) {
            return Err(ApiError::invalid_field(
                "remove",
                format!("has {name:?}, which is also in set"),
            ));
        }
    }

    if set.is_empty() && remove.is_empty() && !*remove_others && file_attributes.is_empty() && version.is_none() {
        return Err(ApiError::invalid_field("set", "or remove must name an attribute"));
    }
    Ok(())
}
