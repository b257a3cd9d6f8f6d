//! Checks that an attribute can become the expiry attribute of an existing collection. An image is deleted once the
//! time in that attribute has passed.

use omma_common::error::ApiError;
use omma_common::filter::{all_of, at_least, exists, not};
use omma_nodes::scatter::read_consistency::ReadConsistency;
use omma_proto::attributes::timestamp;
use prost_types::Timestamp;

use crate::context::Context;
use crate::reads::count::count_images;
use crate::router::GroupReader;

/// 0001-01-01, the earliest time that an attribute can have.
const EARLIEST_TIME: Timestamp = Timestamp {
    seconds: -62_135_596_800,
    nanos: 0,
};

/// Checks `attribute` as the new expiry attribute of the collection `name`.
///
/// # Errors
/// Fails if a computed field has that name, or if the images cannot be counted. Also fails if a stored image has a
/// value for the attribute that is not a timestamp, because that image would never expire.
pub(super) async fn check_new_attribute(context: &Context, name: &str, attribute: &str) -> Result<(), ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    // If `name` is unknown or is an alias, skip the check. The metadata leader then rejects the update.
    let Some(collection) = map.collection(name).filter(|collection| collection.entry.name == name) else {
        return Ok(());
    };
    if collection.entry.expiry_attribute == attribute {
        return Ok(());
    }
    if collection.schema().field_by_attribute(attribute).is_some() {
        let problem = "is the name of a field that Omma computes: choose another";
        return Err(ApiError::invalid_field("expiry_attribute", problem));
    }

    let reader = GroupReader {
        context,
        collection,
        read_consistency: &ReadConsistency::linearizable(),
    };
    // Filters cannot test a value's type. However, every timestamp is at least `EARLIEST_TIME`, and values of other
    // types never match that comparison.
    let non_timestamp_filter = all_of([exists(attribute), not(at_least(attribute, timestamp(EARLIEST_TIME)))]);
    let image_count = count_images(reader, Some(&non_timestamp_filter)).await?.image_count;
    if image_count == 0 {
        return Ok(());
    }

    let problem = format!(
        "names an attribute that is not a time in {image_count} of the stored images, which would never expire: \
         first set it to a time or remove it in the images that match the filter \
         exists(`{attribute}`) and not `{attribute}` >= 0001-01-01"
    );
    Err(ApiError::invalid_field("expiry_attribute", problem))
}
