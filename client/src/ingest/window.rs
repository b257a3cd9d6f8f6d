//! Keeps track of the unanswered images of a stream. Pure.

use std::collections::BTreeMap;

use omma_proto::v1::{IngestImagesRequest, NewImage, new_image::Data};
use tokio::time::Instant;

/// Approximate size of an image besides its picture: ids, attributes, framing.
const OVERHEAD_BYTES: usize = 512;

/// An unanswered image.
#[derive(Debug, Clone)]
pub(super) struct Pending {
    pub(super) request: IngestImagesRequest,
    bytes: usize,
    /// Time of the first attempt.
    pub(super) since: Instant,
    /// Number of temporary errors so far.
    pub(super) rejections: u32,
    /// Time of the next attempt, if the image waits for one.
    pub(super) due: Option<Instant>,
}

/// The unanswered images, by sequence number.
#[derive(Debug)]
pub(super) struct Window {
    pending: BTreeMap<u64, Pending>,
    bytes: usize,
    next_sequence: u64,
    most_images: usize,
    most_bytes: usize,
    /// The collection that the first image was written to; 0 before that.
    collection_uid: u64,
}

impl Window {
    pub(super) fn new(most_images: usize, most_bytes: usize) -> Self {
        let most_images = most_images.max(1);
        Self {
            pending: BTreeMap::new(),
            bytes: 0,
            next_sequence: 1,
            most_images,
            most_bytes,
            collection_uid: 0,
        }
    }

    /// Keeps all images in the collection of the first answer, even if its alias is switched before the next stream.
    pub(super) fn pin(&mut self, collection_uid: u64) {
        if self.collection_uid == 0 {
            self.collection_uid = collection_uid;
            self.pending
                .values_mut()
                .for_each(|pending| pending.request.collection_uid = collection_uid);
        }
    }

    /// Whether there is room for another image. An empty window always has room, so that an image larger than the
    /// window can pass.
    pub(super) fn has_room(&self) -> bool {
        self.pending.is_empty() || (self.pending.len() < self.most_images && self.bytes < self.most_bytes)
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
        let bytes = weight(&image);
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
        let pending = Pending {
            request: request.clone(),
            bytes,
            since: now,
            rejections: 0,
            due: None,
        };
        self.pending.insert(sequence, pending);
        request
    }

    /// Removes an answered image; `None` if it was answered before.
    pub(super) fn answer(&mut self, sequence: u64) -> Option<Pending> {
        let pending = self.pending.remove(&sequence)?;
        self.bytes -= pending.bytes;
        Some(pending)
    }

    /// An image; `None` if it was answered before.
    pub(super) fn get_mut(&mut self, sequence: u64) -> Option<&mut Pending> {
        self.pending.get_mut(&sequence)
    }

    /// Time of the next scheduled attempt.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.pending.values().filter_map(|p| p.due).min()
    }

    /// Requests of all images that are due now.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<IngestImagesRequest> {
        let due = self
            .pending
            .values_mut()
            .filter(|p| p.due.is_some_and(|due| due <= now));
        due.map(|p| (p.due = None, p.request.clone()).1).collect()
    }

    /// Requests of all unanswered images, in their order, for a new connection.
    pub(super) fn resend(&mut self) -> Vec<IngestImagesRequest> {
        self.pending
            .values_mut()
            .map(|p| (p.due = None, p.request.clone()).1)
            .collect()
    }

    /// Empties the window.
    pub(super) fn drain(&mut self) -> Vec<Pending> {
        self.bytes = 0;
        std::mem::take(&mut self.pending).into_values().collect()
    }
}

fn weight(image: &NewImage) -> usize {
    let content = match &image.data {
        Some(Data::Content(bytes)) => bytes.len(),
        Some(Data::Embedding(embedding)) => embedding.values.len() * 4,
        None => 0,
    };
    content + image.id.len() + OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
        assert!(window.answer(first).is_some() && window.has_room());
        push(&mut window, "c", 20_000);
        assert!(!window.has_room());
    }

    #[test]
    fn one_image_always_fits() {
        let mut window = Window::new(10, 10);
        assert!(window.has_room());
        let only = push(&mut window, "huge", 1000);
        assert!(!window.has_room());
        assert_eq!(window.answer(only).unwrap().request.sequence, only);
        assert!(window.has_room() && window.is_empty());
        assert_eq!(window.bytes, 0);
    }

    #[test]
    fn images_that_are_sent_again_keep_their_request_ids() {
        let mut window = Window::new(10, 1 << 20);
        let sequences: Vec<u64> = ["a", "b", "c"].iter().map(|id| push(&mut window, id, 1)).collect();
        window.answer(sequences[1]);
        let again: Vec<_> = window
            .resend()
            .into_iter()
            .map(|r| (r.sequence, r.request_id))
            .collect();
        assert_eq!(
            again,
            [
                (sequences[0], "request-a".to_owned()),
                (sequences[2], "request-c".to_owned())
            ]
        );
        assert!(
            window.answer(sequences[1]).is_none(),
            "an answer that comes twice is dropped"
        );
    }

    #[test]
    fn refused_images_wait_before_they_are_sent_again() {
        let mut window = Window::new(10, 1 << 20);
        let (now, later) = (Instant::now(), Instant::now() + Duration::from_secs(1));
        let sequence = push(&mut window, "a", 1);
        window.get_mut(sequence).unwrap().due = Some(later);
        assert_eq!(window.next_due(), Some(later));
        assert!(window.take_due(now).is_empty());
        assert_eq!(window.take_due(later).len(), 1);
        assert_eq!(window.next_due(), None);
    }
}
