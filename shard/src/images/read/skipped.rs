//! Finds the images that background jobs have skipped.
//!
//! No list of them is kept. An image was skipped if the job's cursor has passed it and it still lacks the job's field.
//! The duplicate detection job is an exception: it gives most images no value, so it marks the ones to retry instead.

use bytes::Bytes;
use omma_common::duplicates::state::SKIPPED;
use omma_common::filter::{all_of, equals, exists, not};
use omma_common::ids::FieldId;
use omma_common::schema::built_in::{MATCHES, THUMBNAIL};
use omma_common::slot::SlotSet;
use omma_index::AllowList;
use omma_proto::attributes::integer;
use omma_proto::internal::v1::{ListGroupResponse as Page, ListedImage};
use omma_proto::v1::SkipReason;

use super::list::{ListOptions, page};
use super::scan::{MAX_BYTES, Scan, ScanResult};
use crate::group::state_machine::StateError;
use crate::images::{DocId, ImageState};

/// Maximum number of images examined for one page.
const MAX_SCANNED: usize = 5_000;

impl ImageState {
    /// Lists images like [`ImageState::list`], but only those that the job for `field` has skipped up to its `cursor`.
    ///
    /// If the scan limit ends the page, the last entry has no image, and only carries the sort key at which to
    /// continue.
    pub(crate) fn list_skipped(
        &self,
        uid: u64,
        field: FieldId,
        cursor: DocId,
        options: &ListOptions<'_>,
    ) -> Result<Page, StateError> {
        let scan_options = ListOptions {
            count: MAX_SCANNED,
            ..*options
        };
        let (snapshot, candidates) = self.listed(uid, &scan_options)?;
        snapshot.check_field(field)?;
        let scan_end = candidates.get(MAX_SCANNED).map(|(key, _)| key.clone());
        let marked = snapshot.select_now(&exists(SKIPPED))?;

        let mut skipped = Vec::new();
        for (key, doc) in candidates {
            let is_skipped = match field {
                MATCHES => {
                    marked.as_ref().is_some_and(|marked| marked.contains(doc)) || snapshot.lacks(THUMBNAIL, doc)?
                }
                _ => snapshot.lacks(field, doc)?,
            };
            if is_skipped && doc <= cursor {
                skipped.push((key, doc));
            }
            if skipped.len() > options.count {
                break;
            }
        }

        let mut page = page(&snapshot, skipped, options)?;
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

    /// Counts the images in `slots` that duplicate detection could not fully compare.
    ///
    /// During a slot move the count may include other slots, unless `exact` is set, which requires a slow scan.
    pub(crate) fn count_not_compared(&self, uid: u64, slots: &SlotSet, exact: bool) -> Result<u64, StateError> {
        let with_thumbnail = all_of([
            exists(SKIPPED),
            not(equals(SKIPPED, integer(SkipReason::NoThumbnail as i64))),
        ]);
        let (snapshot, marked) = self.snapshot_with(uid, Some(slots), |selector| {
            selector.select(&with_thumbnail, None).len()
        })?;
        Ok(snapshot.missing(THUMBNAIL, slots, exact)? + marked as u64)
    }

    /// Returns the next documents in the range of `scan` that are marked for a retry.
    pub(crate) fn scan_marked(&self, uid: u64, scan: &Scan) -> Result<ScanResult, StateError> {
        let (snapshot, marked) = self.snapshot_with(uid, Some(&scan.slots), |selector| {
            selector.select(&exists(SKIPPED), None)
        })?;
        snapshot.check_owned(&scan.slots)?;

        let images = snapshot.images();
        let mut found = ScanResult {
            cursor: scan.cursor,
            ..ScanResult::default()
        };
        let mut bytes = 0;
        for doc in marked.keys().filter(|doc| *doc > scan.cursor && *doc <= scan.last_doc) {
            if found.documents.len() >= scan.limit || bytes > MAX_BYTES {
                found.remaining += 1;
                continue;
            }
            let document = images.with_values(doc, images.known_record(doc)?, scan.fields.iter().copied())?;
            bytes += document.values.values().map(Bytes::len).sum::<usize>();
            found.cursor = doc;
            found.documents.push(document);
        }

        found.is_end = found.remaining == 0;
        Ok(found)
    }
}
