//! Checks and measures the messages of an ingest stream, and classifies the errors of their images.

use bytes::Bytes;
use omma_common::error::{ApiError, Reason};
use omma_common::ingest_batch::embedding_bytes;
use omma_common::limits::MAX_UPSERT_IMAGES;
use omma_nodes::cluster_map::cache::unknown_collection;
use omma_nodes::error::item_error_reason;
use omma_proto::v1::new_image::Data;
use omma_proto::{RpcStatus, v1 as pb};
use omma_validate as validate;
use prost::Message;

/// Checks the number of images. The limit is not configurable, because client libraries fill their batches up to it.
pub(super) fn check_image_count(message: &pb::IngestImagesRequest) -> Result<(), ApiError> {
    validate::list_length("images", message.images.len(), "images", MAX_UPSERT_IMAGES)
}

/// Returns the error that ends the stream if an image was rejected because its collection does not exist.
pub(super) fn missing_collection_error(error: &RpcStatus, collection: &str) -> Option<ApiError> {
    (item_error_reason(error) == Some(Reason::CollectionNotFound)).then(|| unknown_collection(collection))
}

/// Copies the image files out of the stream's read buffer. Otherwise, even a small file would keep the whole buffer
/// alive, which can be as large as the largest message.
pub(super) fn detach_content(message: &mut pb::IngestImagesRequest) {
    for image in &mut message.images {
        if let Some(Data::Content(content)) = &mut image.data {
            *content = Bytes::copy_from_slice(content);
        }
    }
}

/// Estimates the CPU cost of writing one message, as a number of permits. Each client has 131,072 permits for its
/// writes, and one permit stands for the cost of decoding one protobuf field. The base cost therefore limits a client
/// to 256 concurrent messages across all of its streams.
pub(super) fn write_cost(images: &[pb::NewImage]) -> usize {
    const BASE_COST: usize = 512;
    const COST_PER_ENTRY: usize = 8;
    const BYTES_PER_PERMIT: usize = 64;
    let entries = images.len() + images.iter().map(entry_count).sum::<usize>();
    let bytes: usize = images.iter().map(embedding_bytes).sum();
    BASE_COST + COST_PER_ENTRY * entries + bytes / BYTES_PER_PERMIT
}

/// Estimates the memory that a decoded message takes.
pub(super) fn memory_bytes(message: &pb::IngestImagesRequest) -> usize {
    message.collection.len() + message.request_id.len() + message.images.iter().map(image_bytes).sum::<usize>()
}

/// Estimates the memory that a decoded image takes.
pub(super) fn image_bytes(image: &pb::NewImage) -> usize {
    const BYTES_PER_ENTRY: usize = 128;
    size_of::<pb::NewImage>() + image.encoded_len() + BYTES_PER_ENTRY * entry_count(image)
}

/// Counts the entries in all lists and maps of an image.
fn entry_count(image: &pb::NewImage) -> usize {
    let values = image
        .attributes
        .values()
        .chain(image.file_attributes.values())
        .map(|value| match &value.kind {
            Some(pb::attribute_value::Kind::StringListValue(list)) => list.values.len().max(1),
            Some(pb::attribute_value::Kind::NumberListValue(list)) => list.values.len().max(1),
            _ => 1,
        });
    values.sum::<usize>() + image.embeddings.len() + image.boxes.len() + image.update_mask.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_does_not_keep_the_read_buffer_alive() {
        let read_buffer = Bytes::from(vec![7; 1 << 20]);
        let image = pb::NewImage {
            data: Some(Data::Content(read_buffer.slice(..9))),
            ..Default::default()
        };
        let mut message = pb::IngestImagesRequest {
            images: vec![image],
            ..Default::default()
        };
        assert!(!read_buffer.is_unique());
        detach_content(&mut message);
        assert!(read_buffer.is_unique());
        assert_eq!(message.images[0].data, Some(Data::Content(Bytes::from_static(&[7; 9]))));
    }

    #[test]
    fn the_errors_of_images_are_classified() {
        let error = |error: ApiError| error.to_rpc_status();
        let invalid_id = error(ApiError::invalid_field("image.id", "is odd"));
        assert_eq!(invalid_id.code, tonic::Code::InvalidArgument as i32);
        assert!(missing_collection_error(&invalid_id, "c").is_none());
        let not_found = missing_collection_error(&error(unknown_collection("c")), "c").unwrap();
        assert_eq!(not_found.reason, Reason::CollectionNotFound);
    }
}
