//! Finds the images that lack a field, for the job that backfills it. A *field* holds one value per image, such as an
//! embedding.
//!
//! Image IDs hash to *slots*, which are assigned to shard groups. A *document* is a stored image.

use bytes::Bytes;
use omma_cluster::slot::{SlotSet, slot_of};
use omma_common::ids::FieldId;

use super::snapshot::ReadSnapshot;
use crate::error::StateError;
use crate::images::store::documents::DocumentIter;
use crate::images::{DocId, Document, count_images_with_field, schema_of};

/// The `input_id` of a field that is not computed from another field.
const NO_INPUT_FIELD: FieldId = 0;
/// Maximum number of documents that one call examines.
const MAX_SCANNED_DOCS: usize = 20_000;
/// A scan ends after the values that it returns exceed this size.
pub(super) const MAX_SCAN_BYTES: usize = 16 << 20;

/// The parameters of a scan for documents that lack a field.
#[derive(Debug, Clone)]
pub struct BackfillScan {
    /// The field to backfill. If it is computed from another field, only documents that have that input are returned.
    pub missing_field: FieldId,
    /// A field that the job must read to compute the missing values, such as the thumbnail. Documents without it are
    /// counted in [`ScanResult::skipped_count`], and not returned.
    pub required_field: Option<FieldId>,
    /// The fields whose values to return.
    pub fields: Vec<FieldId>,
    /// The scan starts after this document.
    pub cursor: DocId,
    /// The last document to scan.
    pub max_doc: DocId,
    /// Only documents in these slots are returned. The scan fails if this shard group does not accept writes to them.
    pub slots: SlotSet,
    /// Maximum number of documents to return.
    pub limit: usize,
}

/// The result of one [`BackfillScan`].
#[derive(Debug, Default)]
pub struct ScanResult {
    /// The documents that lack the field, in scan order.
    pub documents: Vec<Document>,
    /// Number of documents that lack both the field and [`BackfillScan::required_field`].
    pub skipped_count: u64,
    /// The last document that was scanned.
    pub cursor: DocId,
    /// Approximate number of documents that are left to scan.
    pub remaining: u64,
    /// Whether the scan has reached its end.
    pub is_end: bool,
}

impl ReadSnapshot {
    /// Scans the documents after the cursor, oldest first.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn scan_for_backfill(&self, scan: &BackfillScan) -> Result<ScanResult, StateError> {
        self.collect_documents_lacking_field(self.images().scan_without_values(scan.cursor.saturating_add(1)), scan)
    }

    /// Scans the documents before the cursor, newest first. [`ScanResult::remaining`] is meaningless in the result.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn scan_for_backfill_reverse(&self, scan: &BackfillScan) -> Result<ScanResult, StateError> {
        self.collect_documents_lacking_field(self.images().scan_reverse(scan.cursor), scan)
    }

    /// Collects the `documents` that lack the field, until a limit is reached.
    fn collect_documents_lacking_field(
        &self,
        documents: DocumentIter,
        scan: &BackfillScan,
    ) -> Result<ScanResult, StateError> {
        self.ensure_slots_writable(&scan.slots)?;
        self.ensure_field_not_dropped(scan.missing_field)?;

        let images = self.images();
        let mut result = ScanResult {
            cursor: scan.cursor,
            ..ScanResult::default()
        };
        let mut bytes = 0;
        let is_backfilled = self.count_missing_from_totals(scan.missing_field) == 0;
        if is_backfilled {
            return Ok(ScanResult { is_end: true, ..result });
        }

        for (scanned_count, document) in documents.enumerate() {
            let Document { doc, record, .. } = document?;
            if doc > scan.max_doc {
                break;
            }
            if result.documents.len() >= scan.limit || bytes > MAX_SCAN_BYTES || scanned_count == MAX_SCANNED_DOCS {
                let remaining = match &self.view.indexes {
                    Some(indexes) => indexes
                        .attributes_as_of(self.view.applied_index)?
                        .count_between(result.cursor, scan.max_doc),
                    None => 0,
                };
                return Ok(ScanResult { remaining, ..result });
            }

            result.cursor = doc;
            if !scan.slots.contains(slot_of(&record.id)) || !self.lacks_field(scan.missing_field, doc)? {
                continue;
            }
            let document = images.load_document(doc, record, scan.fields.iter().copied().chain(scan.required_field))?;
            if scan
                .required_field
                .is_some_and(|required_field| !document.values.contains_key(&required_field))
            {
                result.skipped_count += 1;
            } else {
                bytes += document.values.values().map(Bytes::len).sum::<usize>();
                result.documents.push(document);
            }
        }
        Ok(ScanResult { is_end: true, ..result })
    }

    /// Counts all images in `slots` that lack `field`, regardless of the job's progress.
    ///
    /// During resharding the group also holds images of other slots. If `exact` is set, a full scan excludes these
    /// images. Otherwise the count may include them.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn count_missing(&self, field: FieldId, slots: &SlotSet, exact: bool) -> Result<u64, StateError> {
        let count_in_all_slots = self.count_missing_from_totals(field);
        if count_in_all_slots == 0 || !exact || !self.view.slots.holds_records_outside(slots) {
            return Ok(count_in_all_slots);
        }

        let mut count = 0;
        for document in self.images().scan_without_values(0) {
            let Document { doc, record, .. } = document?;
            if slots.contains(slot_of(&record.id)) && self.lacks_field(field, doc)? {
                count += 1;
            }
        }
        Ok(count)
    }

    /// The field from which `field` is computed, if any. An image without that input is not expected to have `field`.
    fn input_field(&self, field: FieldId) -> Option<FieldId> {
        schema_of(self.collection())
            .fields
            .get(&field)
            .map(|definition| definition.input_id)
            .filter(|input| *input != NO_INPUT_FIELD)
    }

    /// Number of images in all slots that lack `field`, derived from the per-field image counts without a scan.
    fn count_missing_from_totals(&self, field: FieldId) -> u64 {
        let collection = self.collection();
        let expected_count = self.input_field(field).map_or(collection.image_count, |input| {
            count_images_with_field(collection, input)
        });
        expected_count.saturating_sub(count_images_with_field(collection, field))
    }

    /// Whether a document should have a value for `field`, but has none. A field that is computed from another field is
    /// expected only if the document has that input.
    pub(super) fn lacks_field(&self, field: FieldId, doc: DocId) -> Result<bool, StateError> {
        let has_value = |field| Ok::<_, StateError>(self.images().value(field, doc)?.is_some());
        Ok(!has_value(field)? && self.input_field(field).map_or(Ok(true), has_value)?)
    }
}
