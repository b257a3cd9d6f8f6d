//! Gets, lists and counts stored images.
//!
//! An [`ImageSelection`] says which large, optional parts of an image to return. One of them is the rename token, an
//! opaque value that a client upserts under a new ID to rename the image.

use std::sync::Arc;

use omma_cluster::file_parts::without_condition;
use omma_cluster::schema::image::ImageSelection;
use omma_common::error::ApiError;
use omma_common::limits::{MAX_COUNTED_ATTRIBUTES, MAX_PAGE_BYTES};
use omma_nodes::cluster_map::Collection;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::{GetImagesRequest, GroupImage};
use omma_validate as validate;
use omma_validate::filter;

use crate::context::Context;
use crate::reads::count::{count_by_period, list_attributes};
use crate::reads::list::{self, Page};
use crate::reads::{get, pages, unknown_attributes};
use crate::router::GroupReader;

/// The default for `max_values`, the number of distinct values that are returned for each attribute.
const DEFAULT_MAX_VALUES: usize = 100;
/// The highest `max_values` that a request may set.
const MAX_VALUES: usize = 1000;

pub(crate) async fn get_image(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::GetImageRequest>,
) -> Result<pb::GetImageResponse, ApiError> {
    validate::image_id("id", &request.id)?;
    let read_consistency = validate::read_consistency(request.consistency, &request.session_tokens)?;

    let selection = ImageSelection {
        embeddings: request.include_embeddings,
        thumbnail: request.include_thumbnail,
        rename_token: false,
    };
    let reader = GroupReader {
        context: &context,
        collection: &collection,
        read_consistency: &read_consistency,
    };
    let image = get::image(reader, &request.id, &selection.field_ids(collection.schema())).await?;
    Ok(pb::GetImageResponse {
        image: Some(selection.build_image(&collection.entry, image)),
    })
}

pub(crate) async fn batch_get_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::BatchGetImagesRequest>,
) -> Result<pb::BatchGetImagesResponse, ApiError> {
    validate::image_ids(&request.ids)?;
    let read_consistency = validate::read_consistency(request.consistency, &request.session_tokens)?;

    let selection = ImageSelection {
        embeddings: request.include_embeddings,
        thumbnail: request.include_thumbnail,
        rename_token: request.include_rename_token,
    };
    let reader = GroupReader {
        context: &context,
        collection: &collection,
        read_consistency: &read_consistency,
    };
    let includes_blobs = selection.embeddings || selection.thumbnail || selection.rename_token;
    let batch_size = if includes_blobs {
        get::BATCH_SIZE_WITH_BLOBS
    } else {
        get::BATCH_SIZE_WITHOUT_BLOBS
    };
    let template = GetImagesRequest {
        field_ids: selection.field_ids(collection.schema()),
        include_absent: request.include_absent,
        ..GetImagesRequest::default()
    };

    let mut images = Vec::new();
    let mut page_bytes = 0;
    for (batch_index, ids) in request.ids.chunks(batch_size).enumerate() {
        let mut stored_images = get::images_with_options(reader, ids, &template)
            .await?
            .into_iter()
            .peekable();
        for (offset, id) in ids.iter().enumerate() {
            // The images arrive in the order of `ids`, but IDs that do not exist are left out.
            let Some(image) = stored_images.next_if(|image| image.id == *id) else {
                continue;
            };
            let (overhead_bytes, image) = decode_image(&context, &collection, selection, image)?;
            page_bytes += overhead_bytes + pages::encoded_size(&image);
            if page_bytes > MAX_PAGE_BYTES && !images.is_empty() {
                return Ok(pb::BatchGetImagesResponse {
                    images,
                    remaining_ids: request.ids[batch_index * batch_size + offset..].to_vec(),
                });
            }
            images.push(image);
        }
    }
    Ok(pb::BatchGetImagesResponse {
        images,
        remaining_ids: Vec::new(),
    })
}

/// Converts a stored image to its public form, and reserves memory for the decoded values. Returns
/// `(overhead_bytes, image)`. The overhead counts toward the page size limit in addition to the image's encoded size,
/// because attributes take more memory once they are decoded.
fn decode_image(
    context: &Context,
    collection: &Collection,
    selection: ImageSelection,
    image: GroupImage,
) -> Result<(usize, pb::Image), ApiError> {
    let overhead_bytes = pages::reserve_decoding_overhead(context, &image.values)?;
    Ok((overhead_bytes, selection.build_image(&collection.entry, image)))
}

pub(crate) async fn list_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ListImagesRequest>,
) -> Result<pb::ListImagesResponse, ApiError> {
    let selection = ImageSelection {
        embeddings: request.include_embeddings,
        thumbnail: request.include_thumbnail,
        rename_token: false,
    };
    let Page {
        collection,
        images,
        next_page_token,
        hints,
        missing_counts,
    } = list::read_page(&context, collection, &request, |schema| selection.field_ids(schema)).await?;

    let images = images
        .into_iter()
        .map(|image| decode_image(&context, &collection, selection, image).map(|(_overhead_bytes, image)| image))
        .collect::<Result<_, ApiError>>()?;
    Ok(pb::ListImagesResponse {
        images,
        next_page_token,
        unknown_attributes: hints.unknown,
        mistyped_attributes: hints.mistyped,
        missing_counts,
    })
}

pub(crate) async fn count_images(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::CountImagesRequest>,
) -> Result<pb::CountImagesResponse, ApiError> {
    let read_consistency = validate::read_consistency(request.consistency, &request.session_tokens)?;
    let filter = filter::validate_for_listing("filter", request.filter.as_ref(), &collection.entry.attribute_types)?;
    let attribute_count = request.attributes.len();
    validate::check_entry_count(
        "attributes",
        attribute_count,
        validate::NamedLimit {
            name: "counted attributes",
            max: MAX_COUNTED_ATTRIBUTES,
        },
    )?;
    for (i, name) in request.attributes.iter().enumerate() {
        validate::attribute_name(&format!("attributes[{i}]"), name)?;
    }
    let max_values = match request.max_values as usize {
        0 => DEFAULT_MAX_VALUES,
        max_values if max_values <= MAX_VALUES => max_values,
        max_values => {
            let problem = format!("is {max_values}; 1 to {MAX_VALUES} are allowed");
            return Err(ApiError::invalid_field("max_values", problem).with_limit("counted values", MAX_VALUES));
        }
    };

    let reader = GroupReader {
        context: &context,
        collection: &collection,
        read_consistency: &read_consistency,
    };
    let period = pb::Period::try_from(request.period).map_err(|unknown| {
        ApiError::invalid_field("period", format!("is {}, which this server does not know", unknown.0))
    })?;
    let mut counts = count_by_period(reader, filter.as_ref(), &request.attributes, period, max_values).await?;
    if request.include_schema {
        counts.schema = Some(Box::pin(list_attributes(reader, filter.clone())).await?);
    }
    let value_bytes = MAX_PAGE_BYTES.saturating_sub(counts.schema.as_ref().map_or(0, prost::Message::encoded_len));
    for attribute in &mut counts.attributes {
        attribute.truncated |= pages::truncate_to_fit(&mut attribute.values, value_bytes / attribute_count);
    }

    // If nothing matches, report likely causes: attributes that no image has, or whose values have another type.
    let filter = filter.map(without_condition);
    let filter_without_matches = if counts.image_count == 0 { filter.as_ref() } else { None };
    let hints = unknown_attributes::find_hints(reader, filter_without_matches.as_slice()).await;
    Ok(pb::CountImagesResponse {
        unknown_attributes: hints.unknown,
        mistyped_attributes: hints.mistyped,
        ..counts
    })
}
