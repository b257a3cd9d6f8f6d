//! The images that jobs have skipped. No list of them is kept: they lie behind a job's cursor, and lack its field. The job for
//! duplicates gives most images no value, so it marks those that are worth another try.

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
use super::scan::{MAX_BYTES, Scan, Scanned};
use crate::group::state_machine::StateError;
use crate::images::{DocId, ImageState};

/// Most images that are looked at for one page.
const MAX_SCANNED: usize = 5_000;

impl ImageState {
    /// As [`ImageState::list`], but only the images that the job for a field has skipped up to its `cursor`. The last entry may
    /// have no image, and only say how far the page goes.
    pub(crate) fn list_skipped(
        &self,
        uid: u64,
        field: FieldId,
        cursor: DocId,
        options: &ListOptions<'_>,
    ) -> Result<Page, StateError> {
        let (snapshot, all) = self.listed(
            uid,
            &ListOptions {
                count: MAX_SCANNED,
                ..*options
            },
        )?;
        snapshot.check_field(field)?;
        let (end, marked) = (
            all.get(MAX_SCANNED).map(|(key, _)| key.clone()),
            snapshot.select_now(&exists(SKIPPED))?,
        );
        let mut skipped = Vec::new();
        for (key, doc) in all {
            let is_skipped = match field {
                MATCHES => {
                    marked.as_ref().is_some_and(|marked| marked.contains(doc)) || snapshot.lacks(THUMBNAIL, doc)?
                }
                _ => snapshot.lacks(field, doc)?,
            };
            skipped.extend((is_skipped && doc <= cursor).then_some((key, doc)));
            if skipped.len() > options.count {
                break;
            }
        }
        let mut page = page(&snapshot, skipped, options)?;
        if let Some(end) = end.filter(|_| !page.more) {
            page.images.push(ListedImage {
                image: None,
                sort_key: end.into(),
            });
            page.more = true;
        }
        Ok(page)
    }

    /// Number of the images of `slots` whose duplicates may not all be found. `exact`: also while slots move, which is slow.
    pub(crate) fn count_not_compared(&self, uid: u64, slots: &SlotSet, exact: bool) -> Result<u64, StateError> {
        let with_thumbnail = all_of([
            exists(SKIPPED),
            not(equals(SKIPPED, integer(SkipReason::NoThumbnail as i64))),
        ]);
        let (snapshot, marked) = self.snapshot_with(uid, Some(slots), |now| now.select(&with_thumbnail, None).len())?;
        Ok(snapshot.missing(THUMBNAIL, slots, exact)? + marked as u64)
    }

    /// The next documents in the range of `scan` that are marked for another try.
    pub(crate) fn scan_marked(&self, uid: u64, scan: &Scan) -> Result<Scanned, StateError> {
        let (snapshot, marked) =
            self.snapshot_with(uid, Some(&scan.slots), |now| now.select(&exists(SKIPPED), None))?;
        snapshot.check_owned(&scan.slots)?;
        let (images, mut found, mut bytes) = (
            snapshot.images(),
            Scanned {
                cursor: scan.cursor,
                ..Scanned::default()
            },
            0,
        );
        for doc in marked.keys().filter(|doc| *doc > scan.cursor && *doc <= scan.last_doc) {
            if found.documents.len() >= scan.most || bytes > MAX_BYTES {
                found.remaining += 1;
                continue;
            }
            let document = images.with_values(doc, images.known_record(doc)?, scan.fields.iter().copied())?;
            (found.cursor, bytes) = (doc, bytes + document.values.values().map(Bytes::len).sum::<usize>());
            found.documents.push(document);
        }
        Ok(Scanned {
            is_end: found.remaining == 0,
            ..found
        })
    }
}
