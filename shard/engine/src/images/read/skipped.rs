//! Finds the images that background jobs have skipped.
//!
//! A job visits the images in order of document ID, and computes one field for each, such as an embedding. It keeps no
//! list of skipped images. An image was skipped if the job's cursor has passed it and it still lacks that field.
//!
//! Duplicate detection is an exception. Most images have no duplicates and get no value from that job, so a missing
//! value proves nothing. The job instead marks each image that it must retry with [`SKIP_REASON_ATTRIBUTE`]. An image
//! without a thumbnail also counts as skipped, because duplicates are verified by comparing thumbnails.

use bytes::Bytes;
use omma_cluster::duplicates::state::SKIP_REASON_ATTRIBUTE;
use omma_cluster::schema::built_in::{DUPLICATE_MATCHES, THUMBNAIL};
use omma_cluster::slot::SlotSet;
use omma_common::filter::{all_of, equals, exists, not};
use omma_common::ids::FieldId;
use omma_index::AllowList;
use omma_proto::attributes::integer;
use omma_proto::v1::SkipReason;
use omma_proto_internal::v1::{ListGroupResponse as Page, ListedImage};

use super::list::{ListOptions, load_page};
use super::scan::{BackfillScan, MAX_SCAN_BYTES, ScanResult};
use crate::error::StateError;
use crate::images::{DocId, ImageState};

/// Maximum number of images examined for one page.
const MAX_SCANNED_IMAGES: usize = 5_000;

impl ImageState {
    /// Lists images like [`ImageState::list`], but only those that the job for `field` has skipped up to its `cursor`.
    ///
    /// If [`MAX_SCANNED_IMAGES`] is reached before the page is full, a placeholder entry is appended. It has no image,
    /// and only carries the sort key at which the next page starts.
    ///
    /// # Errors
    /// Fails like [`ImageState::list`].
    pub fn list_skipped(
        &self,
        collection_uid: u64,
        field: FieldId,
        cursor: DocId,
        options: &ListOptions<'_>,
    ) -> Result<Page, StateError> {
        let scan_options = ListOptions {
            count: MAX_SCANNED_IMAGES,
            ..*options
        };
        let (snapshot, candidates) = self.find_page_documents(collection_uid, &scan_options)?;
        snapshot.ensure_field_not_dropped(field)?;
        // `find_page_documents` returns one candidate beyond the limit if more images follow.
        let scan_end = candidates.get(MAX_SCANNED_IMAGES).map(|(key, _)| key.clone());
        let marked_for_retry = snapshot.select_from_latest_index(&exists(SKIP_REASON_ATTRIBUTE))?;

        let mut skipped = Vec::new();
        for (key, doc) in candidates {
            let is_skipped = match field {
                DUPLICATE_MATCHES => {
                    marked_for_retry
                        .as_ref()
                        .is_some_and(|marked_for_retry| marked_for_retry.contains(doc))
                        || snapshot.lacks_field(THUMBNAIL, doc)?
                }
                _ => snapshot.lacks_field(field, doc)?,
            };
            if is_skipped && doc <= cursor {
                skipped.push((key, doc));
            }
            if skipped.len() > options.count {
                break;
            }
        }

        let mut page = load_page(&snapshot, skipped, options)?;
        if !page.has_more
            && let Some(scan_end) = scan_end
        {
            page.images.push(ListedImage {
                image: None,
                sort_key: scan_end.into(),
            });
            page.has_more = true;
        }
        Ok(page)
    }

    /// Counts the images in the hash slots `slots` that duplicate detection could not fully check.
    ///
    /// During resharding the group also holds images of other slots. If `exact` is set, a slow scan excludes these
    /// images. Otherwise the count may include them.
    ///
    /// # Errors
    /// Fails if the collection has been dropped, or if the stored data cannot be read.
    pub fn count_unchecked_for_duplicates(
        &self,
        collection_uid: u64,
        slots: &SlotSet,
        exact: bool,
    ) -> Result<u64, StateError> {
        // Images without a thumbnail are counted separately below, so this filter must not count them again.
        let skipped_with_thumbnail = all_of([
            exists(SKIP_REASON_ATTRIBUTE),
            not(equals(SKIP_REASON_ATTRIBUTE, integer(SkipReason::NoThumbnail as i64))),
        ]);
        let (snapshot, marked_count) = self.snapshot_and_select(collection_uid, Some(slots), |evaluator| {
            evaluator.select(&skipped_with_thumbnail, None).len()
        })?;
        Ok(snapshot.count_missing(THUMBNAIL, slots, exact)? + marked_count as u64)
    }

    /// Returns the next documents in the range of `scan` that are marked for a retry.
    ///
    /// # Errors
    /// Fails if the collection has been dropped, or if the stored data cannot be read.
    pub fn scan_marked_for_retry(&self, collection_uid: u64, scan: &BackfillScan) -> Result<ScanResult, StateError> {
        let (snapshot, marked_for_retry) =
            self.snapshot_and_select(collection_uid, Some(&scan.slots), |evaluator| {
                evaluator.select(&exists(SKIP_REASON_ATTRIBUTE), None)
            })?;
        snapshot.ensure_slots_writable(&scan.slots)?;

        let images = snapshot.images();
        let mut result = ScanResult {
            cursor: scan.cursor,
            ..ScanResult::default()
        };
        let mut bytes = 0;
        for doc in marked_for_retry
            .keys()
            .filter(|doc| *doc > scan.cursor && *doc <= scan.max_doc)
        {
            if result.documents.len() >= scan.limit || bytes > MAX_SCAN_BYTES {
                result.remaining += 1;
                continue;
            }
            let document = images.load_document(doc, images.existing_record(doc)?, scan.fields.iter().copied())?;
            bytes += document.values.values().map(Bytes::len).sum::<usize>();
            result.cursor = doc;
            result.documents.push(document);
        }

        result.is_end = result.remaining == 0;
        Ok(result)
    }
}
