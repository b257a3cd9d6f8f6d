//! Finds the images that background jobs have skipped.
//!
//! A job visits the images in order of document ID, and computes one field for each, such as an embedding. It keeps no
//! list of skipped images. An image was skipped if the job's cursor has passed it and it still lacks that field.
//!
//! If a job stores no value for most images, a missing value proves nothing. Such a job marks the images that it skips
//! with an attribute.

use bytes::Bytes;
use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use omma_index::AllowList;
use omma_proto::v1::Filter;
use omma_proto_internal::v1::{ListGroupResponse as Page, ListedImage};

use super::list::{ListOptions, load_page};
use super::scan::{BackfillScan, MAX_SCAN_BYTES, ScanResult};
use crate::error::StateError;
use crate::images::{DocId, ImageState};

/// Maximum number of images examined for one page.
const MAX_SCANNED_IMAGES: usize = 5_000;

/// How to recognize the images that a job has skipped, among those that it has passed.
pub struct SkipCriteria {
    /// An image that lacks this field was skipped.
    pub missing_field: FieldId,
    /// An image that matches this filter was skipped too.
    pub mark: Option<Filter>,
}

impl ImageState {
    /// Lists images like [`ImageState::list`], but only those that a job has skipped up to its `cursor`.
    ///
    /// If `MAX_SCANNED_IMAGES` is reached before the page is full, a placeholder entry is appended. It has no image,
    /// and only carries the sort key at which the next page starts.
    ///
    /// # Errors
    /// Fails like [`ImageState::list`].
    pub fn list_skipped(
        &self,
        collection_uid: CollectionUid,
        criteria: &SkipCriteria,
        cursor: DocId,
        options: &ListOptions<'_>,
    ) -> Result<Page, StateError> {
        let scan_options = ListOptions {
            count: MAX_SCANNED_IMAGES,
            ..*options
        };
        let (snapshot, candidates) = self.find_page_documents(collection_uid, &scan_options)?;
        snapshot.ensure_field_not_dropped(criteria.missing_field)?;
        // `find_page_documents` returns one candidate beyond the limit if more images follow.
        let scan_end = candidates.get(MAX_SCANNED_IMAGES).map(|(key, _)| key.clone());
        let marked = match &criteria.mark {
            Some(mark) => snapshot.select_from_latest_index(mark, None)?,
            None => None,
        };

        let mut skipped = Vec::new();
        for (key, doc) in candidates {
            let is_marked = marked.as_ref().is_some_and(|marked| marked.contains(doc));
            let is_skipped = is_marked || snapshot.lacks_field(criteria.missing_field, doc)?;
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

    /// Returns the next documents in the range of `scan` that match `mark`, so that a job can retry them.
    ///
    /// # Errors
    /// Fails if the collection has been dropped, or if the stored data cannot be read.
    pub fn scan_marked(
        &self,
        collection_uid: CollectionUid,
        mark: &Filter,
        scan: &BackfillScan,
    ) -> Result<ScanResult, StateError> {
        let (snapshot, marked) = self.snapshot_and_select(collection_uid, Some(&scan.slots), |evaluator| {
            evaluator.select(mark, None)
        })?;
        snapshot.ensure_slots_writable(&scan.slots)?;

        let images = snapshot.images();
        let mut result = ScanResult {
            cursor: scan.cursor,
            ..ScanResult::default()
        };
        let mut bytes = 0;
        for doc in marked.keys().filter(|doc| *doc > scan.cursor && *doc <= scan.max_doc) {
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
