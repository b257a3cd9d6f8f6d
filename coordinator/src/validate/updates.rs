//! Validates updates of attributes.

use std::collections::HashMap;

use omma_common::duplicates::hidden::mentions_hidden;
use omma_common::duplicates::state::HIDDEN;
use omma_common::error::ApiError;
use omma_common::file_attributes::BOXES;
use omma_common::limits::{MAX_ATTRIBUTES, MAX_IDS};
use omma_proto::internal::v1::AttributeLimits;
use omma_proto::v1::{AttributeUpdate, Filter};
use prost::Message;

use super::attributes::{of_caller, of_file, reserved_name};
use super::images::MAX_ETAG_BYTES;
use super::{all, at_most, attribute_name, bytes_at_most, count, filter, image_id};
use crate::cluster_map::Collection;
use crate::config::Limits;

const MAX_CONDITION_BYTES: usize = 4 << 10;
/// Of one request. Parsing more would hold up the other tasks of the thread.
const MAX_ALL_CONDITION_BYTES: usize = 256 << 10;

/// The limits that only a shard group can check, because it has the image's other attributes.
pub(crate) fn limits_of_image(limits: &Limits) -> AttributeLimits {
    AttributeLimits {
        attributes: limits.max_attributes as u32,
        bytes: limits.max_attribute_bytes as u32,
        list_strings: limits.max_list_strings as u32,
    }
}

/// Checks the updates of one request, and returns them with their conditions parsed.
pub(crate) fn read(
    given: &[AttributeUpdate],
    collection: &Collection,
    limits: &Limits,
) -> Result<Vec<AttributeUpdate>, ApiError> {
    count("updates", given.len(), "ids", MAX_IDS)?;
    let bytes = given
        .iter()
        .flat_map(|update| &update.condition)
        .map(Message::encoded_len)
        .sum();
    at_most(
        "updates",
        ["has", "bytes of conditions"],
        bytes,
        "bytes of all conditions",
        MAX_ALL_CONDITION_BYTES,
    )?;
    let mut updates = Vec::with_capacity(given.len());
    let mut seen = HashMap::with_capacity(given.len());
    all(given.iter().enumerate().map(|(i, update)| {
        let checked = match seen.insert(&update.id, i) {
            Some(first) => Err(ApiError::field("id", format!("is the same as updates[{first}].id"))),
            None => one(update, collection, limits).map(|parsed| updates.push(parsed)),
        };
        // Writing the paths of valid fields, too, would cost more than checking them.
        checked.map_err(|mut error| {
            error
                .fields
                .iter_mut()
                .for_each(|(field, _)| *field = format!("updates[{i}].{field}"));
            ApiError {
                message: format!("updates[{i}].{}", error.message),
                ..error
            }
        })
    }))?;
    Ok(updates)
}

fn one(update: &AttributeUpdate, collection: &Collection, limits: &Limits) -> Result<AttributeUpdate, ApiError> {
    image_id("id", &update.id)?;
    bytes_at_most("if_match", update.if_match.len(), "etag bytes", MAX_ETAG_BYTES)?;
    of_file("file_attributes", &update.file_attributes)?;
    if update.file_attributes.contains_key(BOXES) {
        return Err(ApiError::field(
            "file_attributes",
            "has boxes, whose regions need the picture: put it again",
        ));
    }
    let condition = condition(update.condition.as_ref())?;
    change(update, collection, limits)?;
    Ok(AttributeUpdate {
        condition,
        ..update.clone()
    })
}

fn condition(given: Option<&Filter>) -> Result<Option<Filter>, ApiError> {
    let check_size = |own: Option<&Filter>| {
        bytes_at_most(
            "condition",
            own.map_or(0, Message::encoded_len),
            "condition bytes",
            MAX_CONDITION_BYTES,
        )
    };
    check_size(given)?;
    let parsed = filter::read_for_write("condition", given)?;
    check_size(parsed.as_ref())?;
    if given.is_some() && parsed.is_none() {
        return Err(ApiError::field(
            "condition",
            "is empty, so it would hold for every image: leave it out",
        ));
    }
    if parsed.as_ref().is_some_and(mentions_hidden) {
        return Err(ApiError::field(
            "condition",
            format!("has {HIDDEN}, which depends on other images: leave it out"),
        ));
    }
    Ok(parsed)
}

/// Checks what an update sets and removes.
pub(crate) fn change(update: &AttributeUpdate, collection: &Collection, limits: &Limits) -> Result<(), ApiError> {
    let AttributeUpdate {
        set,
        remove,
        remove_others,
        file_attributes,
        ..
    } = update;
    of_caller("set", set, collection, limits)?;
    at_most("remove", ["has", "entries"], remove.len(), "attributes", MAX_ATTRIBUTES)?;
    for name in remove {
        attribute_name("remove", name)?;
        reserved_name("remove", name, collection.schema())?;
        if set.contains_key(name) {
            return Err(ApiError::field("remove", format!("has {name:?}, which is also in set")));
        }
    }
    if set.is_empty() && remove.is_empty() && !remove_others && file_attributes.is_empty() {
        return Err(ApiError::field("set", "or else remove must name an attribute"));
    }
    Ok(())
}
