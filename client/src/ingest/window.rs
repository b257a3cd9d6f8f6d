//! Tracks the images that have been sent on an ingest stream but not acknowledged yet.

use std::collections::BTreeMap;

use omma_proto::v1::{IngestImagesRequest, NewImage, new_image::Data};
use tokio::time::Instant;

/// The approximate size of a request without its content: IDs, attributes and framing.
const OVERHEAD_BYTES: usize = 512;

/// An image that has no final outcome yet.
#[derive(Debug, Clone)]
pub(super) struct PendingImage {
    pub(super) request: IngestImagesRequest,
    bytes: usize,
    pub(super) first_sent_at: Instant,
    /// The number of transient errors so far.
    pub(super) rejection_count: u32,
    /// The time of the next attempt, if a retry is scheduled.
    pub(super) retry_at: Option<Instant>,
}

/// The pending images, keyed by sequence number.
#[derive(Debug)]
pub(super) struct Window {
    pending: BTreeMap<u64, PendingImage>,
    bytes: usize,
    next_sequence: u64,
    max_images: usize,
    max_bytes: usize,
    /// The UID of the collection that the first image was written to, or 0 until that is known.
    collection_uid: u64,
}

impl Window {
    pub(super) fn new(max_images: usize, max_bytes: usize) -> Self {
        let max_images = max_images.max(1);
        Self {
            pending: BTreeMap::new(),
            bytes: 0,
            next_sequence: 1,
            max_images,
            max_bytes,
            collection_uid: 0,
        }
    }

    /// Sets the collection's unique ID, from the first response, on all pending and future requests. The collection
    /// name may be an alias that is switched in the meantime. Without the UID, the remaining images would go to the
    /// alias's new target after a reconnect.
    pub(super) fn pin_collection(&mut self, collection_uid: u64) {
        if self.collection_uid == 0 {
            self.collection_uid = collection_uid;
            for pending in self.pending.values_mut() {
                pending.request.collection_uid = collection_uid;
            }
        }
    }

    /// Whether there is room for another image. An empty window always has room, so that an image larger than the
    /// byte limit can still be sent.
    pub(super) fn has_room(&self) -> bool {
        self.pending.is_empty() || (self.pending.len() < self.max_images && self.bytes < self.max_bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    /// Adds an image; returns the request to send.
    pub(super) fn push(
        &mut self,
        collection: &str,
        image: NewImage,
        request_id: String,
        now: Instant,
    ) -> IngestImagesRequest {
        let bytes = estimated_size(&image);
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        self.bytes += bytes;

        let collection = collection.to_owned();
        let collection_uid = self.collection_uid;
        let request = IngestImagesRequest {
            collection,
            collection_uid,
            sequence,
            image: Some(image),
            request_id,
        };
        let pending = PendingImage {
            request: request.clone(),
            bytes,
            first_sent_at: now,
            rejection_count: 0,
            retry_at: None,
        };
        self.pending.insert(sequence, pending);
        request
    }

    /// Removes an image once its outcome is final. Returns `None` if it was already removed.
    pub(super) fn remove(&mut self, sequence: u64) -> Option<PendingImage> {
        let pending = self.pending.remove(&sequence)?;
        self.bytes -= pending.bytes;
        Some(pending)
    }

    pub(super) fn get_mut(&mut self, sequence: u64) -> Option<&mut PendingImage> {
        self.pending.get_mut(&sequence)
    }

    /// Returns the time of the earliest scheduled retry.
    pub(super) fn next_retry_time(&self) -> Option<Instant> {
        self.pending.values().filter_map(|pending| pending.retry_at).min()
    }

    /// Returns the requests whose retries are due, and unschedules them.
    pub(super) fn take_due_retries(&mut self, now: Instant) -> Vec<IngestImagesRequest> {
        let mut requests = Vec::new();
        for pending in self.pending.values_mut() {
            if pending.retry_at.is_some_and(|retry_at| retry_at <= now) {
                pending.retry_at = None;
                requests.push(pending.request.clone());
            }
        }
        requests
    }

    /// Returns all pending requests in order, to be sent on a new stream, and cancels their scheduled retries.
    pub(super) fn requests_to_resend(&mut self) -> Vec<IngestImagesRequest> {
        let mut requests = Vec::new();
        for pending in self.pending.values_mut() {
            pending.retry_at = None;
            requests.push(pending.request.clone());
        }
        requests
    }

    /// Empties the window.
    pub(super) fn drain(&mut self) -> Vec<PendingImage> {
        self.bytes = 0;
        std::mem::take(&mut self.pending).into_values().collect()
    }
}

fn estimated_size(image: &NewImage) -> usize {
    let content = match &image.data {
        Some(Data::Content(bytes)) => bytes.len(),
        Some(Data::Embedding(embedding)) => embedding.values.len() * size_of::<f32>(),
        None => 0,
    };
    let dimensions: usize = image.embeddings.values().map(|embedding| embedding.values.len()).sum();
    content + dimensions * size_of::<f32>() + image.id.len() + OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use omma_proto::v1::Embedding;

    use super::*;
    use crate::images::image_from_content;

    fn push(window: &mut Window, id: &str, bytes: usize) -> u64 {
        let image = image_from_content(id, vec![0u8; bytes]);
        window
            .push("c", image, format!("request-{id}"), Instant::now())
            .sequence
    }

    #[test]
    fn images_and_bytes_are_bounded() {
        let mut window = Window::new(2, 10_000);
        let first = push(&mut window, "a", 1);
        assert!(window.has_room());
        push(&mut window, "b", 1);
        assert!(!window.has_room());
        assert!(window.remove(first).is_some() && window.has_room());
        push(&mut window, "c", 20_000);
        assert!(!window.has_room());
    }

    #[test]
    fn one_image_always_fits() {
        let mut window = Window::new(10, 10);
        assert!(window.has_room());
        let sequence = push(&mut window, "huge", 1000);
        assert!(!window.has_room());
        assert_eq!(window.remove(sequence).unwrap().request.sequence, sequence);
        assert!(window.has_room() && window.is_empty());
        assert_eq!(window.bytes, 0);
    }

    #[test]
    fn images_that_are_sent_again_keep_their_request_ids() {
        let mut window = Window::new(10, 1 << 20);
        let sequences: Vec<u64> = ["a", "b", "c"].iter().map(|id| push(&mut window, id, 1)).collect();
        window.remove(sequences[1]);
        let resent: Vec<_> = window
            .requests_to_resend()
            .into_iter()
            .map(|request| (request.sequence, request.request_id))
            .collect();
        assert_eq!(
            resent,
            [
                (sequences[0], "request-a".to_owned()),
                (sequences[2], "request-c".to_owned())
            ]
        );
        assert!(
            window.remove(sequences[1]).is_none(),
            "a duplicate response must be ignored"
        );
    }

    #[test]
    fn rejected_images_wait_before_they_are_resent() {
        let mut window = Window::new(10, 1 << 20);
        let now = Instant::now();
        let later = now + Duration::from_secs(1);
        let sequence = push(&mut window, "a", 1);
        window.get_mut(sequence).unwrap().retry_at = Some(later);
        assert_eq!(window.next_retry_time(), Some(later));
        assert!(window.take_due_retries(now).is_empty());
        assert_eq!(window.take_due_retries(later).len(), 1);
        assert_eq!(window.next_retry_time(), None);
    }

    #[test]
    fn named_embeddings_count_toward_the_size() {
        let mut image = NewImage::default();
        let embedding = Embedding {
            values: vec![1.0; 1000],
        };
        image.embeddings.insert("field".to_owned(), embedding);
        assert_eq!(estimated_size(&image), 4000 + OVERHEAD_BYTES);
    }
}
