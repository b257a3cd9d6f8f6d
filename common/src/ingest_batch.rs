//! Decides which images share a message of an ingest stream.
//!
//! A message becomes one Raft entry in each shard group. For an embedding, that entry costs far more than the data, so
//! embeddings are sent in batches. For an image file, decoding and inference dominate, so each file is sent alone and
//! gets its own deadline.
//!
//! Senders follow Nagle's algorithm (RFC 896): a partial batch only waits for more images while an earlier message is
//! unacknowledged. A slow producer therefore sees no added latency.

use std::time::Duration;

use omma_proto::v1::NewImage;
use omma_proto::v1::new_image::Data;
use prost::Message;

use crate::limits::MAX_UPSERT_IMAGES;

/// How long a partial batch waits for more images while an earlier message is unacknowledged.
pub const MAX_LINGER: Duration = Duration::from_millis(100);
/// The maximum encoded size of a batch of several images.
const MAX_BYTES: usize = 2 << 20;
/// The maximum size of a batch apart from its embeddings. Every protobuf field takes at least two bytes, so this keeps
/// a batch below the server's limit on the fields of a message.
const MAX_METADATA_BYTES: usize = omma_proto::codec::MAX_FIELDS;

/// The images of one message.
#[derive(Debug, Default)]
pub struct IngestBatch {
    images: Vec<NewImage>,
    bytes: usize,
    embedding_bytes: usize,
}

impl IngestBatch {
    /// Returns whether `image` may be added. An empty batch accepts any image.
    pub fn accepts(&self, image: &NewImage) -> bool {
        if self.is_empty() {
            return true;
        }
        let bytes = self.bytes + image.encoded_len();
        let metadata_bytes = bytes - self.embedding_bytes - embedding_bytes(image);
        !self.is_full() && !is_sent_alone(image) && bytes <= MAX_BYTES && metadata_bytes <= MAX_METADATA_BYTES
    }

    /// Adds an image that the batch [accepts](Self::accepts).
    pub fn push(&mut self, image: NewImage) {
        self.bytes += image.encoded_len();
        self.embedding_bytes += embedding_bytes(&image);
        self.images.push(image);
    }

    /// Returns whether the batch should be sent without waiting for another image.
    pub fn is_full(&self) -> bool {
        self.images.len() >= MAX_UPSERT_IMAGES || self.images.first().is_some_and(is_sent_alone)
    }

    /// Returns whether the batch has no images.
    pub fn is_empty(&self) -> bool {
        self.images.is_empty()
    }

    /// Returns the number of images.
    pub fn len(&self) -> usize {
        self.images.len()
    }

    /// Returns the encoded size of the images.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the images, and leaves the batch empty.
    pub fn take(&mut self) -> Vec<NewImage> {
        std::mem::take(self).images
    }
}

fn is_sent_alone(image: &NewImage) -> bool {
    image.find_duplicates || matches!(image.data, Some(Data::Content(_)))
}

/// Returns the total size of the embeddings that `image` supplies.
pub fn embedding_bytes(image: &NewImage) -> usize {
    let mut dimensions: usize = image.embeddings.values().map(|embedding| embedding.values.len()).sum();
    if let Some(Data::Embedding(embedding)) = &image.data {
        dimensions += embedding.values.len();
    }
    dimensions * size_of::<f32>()
}

#[cfg(test)]
mod tests {
    use omma_proto::codec::{MAX_FIELDS, field_count};
    use omma_proto::v1::{Embedding, IngestImagesRequest};

    use super::*;

    fn vector(dimension: usize) -> NewImage {
        let values = vec![1.0; dimension];
        NewImage {
            data: Some(Data::Embedding(Embedding { values })),
            ..Default::default()
        }
    }

    fn fill_with(image: &NewImage) -> IngestBatch {
        let mut batch = IngestBatch::default();
        while batch.accepts(image) {
            batch.push(image.clone());
        }
        batch
    }

    #[test]
    fn a_batch_is_limited_by_count_and_size() {
        assert_eq!(fill_with(&vector(1536)).len(), 256);
        assert_eq!(fill_with(&vector(4096)).len(), 127);
        assert_eq!(fill_with(&vector(MAX_BYTES)).len(), 1);
    }

    #[test]
    fn an_image_file_is_sent_alone() {
        let file = NewImage {
            data: Some(Data::Content(vec![1].into())),
            ..Default::default()
        };
        let mut batch = fill_with(&file);
        assert!(batch.is_full() && !batch.accepts(&vector(4)));
        assert_eq!(batch.take().len(), 1);
        batch.push(vector(4));
        assert!(!batch.accepts(&file));
    }

    #[test]
    fn a_batch_stays_below_the_limit_on_protobuf_fields() {
        let image = NewImage {
            update_mask: vec![String::new(); 2000],
            ..vector(4)
        };
        let request = IngestImagesRequest {
            images: fill_with(&image).take(),
            ..Default::default()
        };
        assert!(field_count("IngestImagesRequest", &request.encode_to_vec()).unwrap() <= MAX_FIELDS);
    }
}
