//! Finds the images that lack a field, for the job that gives it to them.

use bytes::Bytes;
use omma_common::ids::FieldId;
use omma_common::slot::{SlotSet, slot_of};

use super::snapshot::Snapshot;
use crate::group::state_machine::StateError;
use crate::images::store::documents::Documents;
use crate::images::{DocId, Document, image_count_of, schema_of};

/// Most documents that one call scans.
const MAX_SCANNED: usize = 20_000;
/// A call ends once its documents have this many bytes.
pub(super) const MAX_BYTES: usize = 16 << 20;

/// What a job looks for.
#[derive(Debug, Clone)]
pub(crate) struct Scan {
    /// Only documents without a value of this field. If it has an input, only those with a value of that.
    pub(crate) lacking: FieldId,
    /// Documents without a value of this field are only counted.
    pub(crate) needed: Option<FieldId>,
    /// The fields whose values to return.
    pub(crate) fields: Vec<FieldId>,
    /// Only documents after this one, up to `last_doc`.
    pub(crate) cursor: DocId,
    pub(crate) last_doc: DocId,
    /// Only those of these slots, which must be writable.
    pub(crate) slots: SlotSet,
    /// Most documents to return.
    pub(crate) most: usize,
}

/// Some of the images that lack a field.
#[derive(Debug, Default)]
pub(crate) struct Scanned {
    /// In order.
    pub(crate) documents: Vec<Document>,
    /// How many lack [`Scan::needed`], too.
    pub(crate) passed_over: u64,
    /// The last document that was scanned.
    pub(crate) cursor: DocId,
    /// Approximate number of documents that are left to scan.
    pub(crate) remaining: u64,
    /// No document is left to scan.
    pub(crate) is_end: bool,
}

impl Snapshot {
    /// Scans the next documents.
    pub(crate) fn scan(&self, scan: &Scan) -> Result<Scanned, StateError> {
        self.look_through(self.images().scan(scan.cursor.saturating_add(1), &[]), scan)
    }

    /// Scans the documents before the cursor, the newest first. [`Scanned::remaining`] means nothing.
    pub(crate) fn scan_back(&self, scan: &Scan) -> Result<Scanned, StateError> {
        self.look_through(self.images().scan_back(scan.cursor), scan)
    }

    fn look_through(&self, documents: Documents, scan: &Scan) -> Result<Scanned, StateError> {
        self.check_owned(&scan.slots)?;
        self.check_field(scan.lacking)?;
        let (images, mut found, mut bytes) = (
            self.images(),
            Scanned {
                cursor: scan.cursor,
                ..Scanned::default()
            },
            0,
        );
        let all_have_it = self.missing_by_counts(scan.lacking) == 0;
        for (scanned, document) in documents.take_while(|_| !all_have_it).enumerate() {
            let Document { doc, record, .. } = document?;
            if doc > scan.last_doc {
                break;
            }
            if found.documents.len() >= scan.most || bytes > MAX_BYTES || scanned == MAX_SCANNED {
                let index = self
                    .moment
                    .indexes
                    .as_ref()
                    .map(|own| own.attributes_as_of(self.moment.applied));
                let remaining = index
                    .transpose()?
                    .map_or(0, |index| index.count_between(found.cursor, scan.last_doc));
                return Ok(Scanned { remaining, ..found });
            }
            found.cursor = doc;
            if !scan.slots.contains(slot_of(&record.id)) || !self.lacks(scan.lacking, doc)? {
                continue;
            }
            let document = images.with_values(doc, record, scan.fields.iter().copied().chain(scan.needed))?;
            if scan.needed.is_some_and(|needed| !document.values.contains_key(&needed)) {
                found.passed_over += 1;
            } else {
                bytes += document.values.values().map(Bytes::len).sum::<usize>();
                found.documents.push(document);
            }
        }
        Ok(Scanned { is_end: true, ..found })
    }

    /// Number of all images of `slots` that lack a field, wherever they are. Unless it must be `exact`, those of other slots may
    /// count while slots move.
    pub(crate) fn missing(&self, field: FieldId, slots: &SlotSet, exact: bool) -> Result<u64, StateError> {
        let by_counts = self.missing_by_counts(field);
        if by_counts == 0 || !exact || !self.moment.slots.holds_records_outside(slots) {
            return Ok(by_counts);
        }
        self.images().scan(0, &[]).try_fold(0, |count, document| {
            let Document { doc, record, .. } = document?;
            Ok(count + u64::from(slots.contains(slot_of(&record.id)) && self.lacks(field, doc)?))
        })
    }

    /// An image gets a field together with its input.
    fn input_of(&self, field: FieldId) -> Option<FieldId> {
        schema_of(self.collection())
            .fields
            .get(&field)
            .map(|own| own.input_id)
            .filter(|input| *input != 0)
    }

    fn missing_by_counts(&self, field: FieldId) -> u64 {
        let collection = self.collection();
        let all = self
            .input_of(field)
            .map_or(collection.image_count, |input| image_count_of(collection, input));
        all.saturating_sub(image_count_of(collection, field))
    }

    pub(super) fn lacks(&self, field: FieldId, doc: DocId) -> Result<bool, StateError> {
        let has = |field| Ok::<_, StateError>(self.images().value(field, doc)?.is_some());
        Ok(!has(field)? && self.input_of(field).map_or(Ok(true), has)?)
    }
}
