//! Reads by id.

use omma_common::ids::FieldId;
use omma_common::schema::built_in::{ATTRIBUTES, LAST_RESERVED, THUMBNAIL};
use omma_common::schema::stored::follows_from_thumbnail;
use omma_common::schema::stored::is_sent;
use omma_common::schema::values::Values;
use omma_common::slot::slot_of;
use omma_proto::internal::v1::{GroupImage, Origin, StoredRecord};

use super::snapshot::Snapshot;
use crate::group::state_machine::StateError;
use crate::images::state::ImageState;
use crate::images::store::etag;
use crate::images::{DocId, Document, Expiry, image_count_of, schema_of};

impl ImageState {
    /// Whether images with these `ids` can be written now. This only avoids useless work: the decision is made when the
    /// command is applied.
    pub fn may_write(&self, ids: &[String]) -> bool {
        let slots = self.data().slots();
        ids.iter().all(|id| slots.is_writable(slot_of(id)))
    }

    /// The image with this id, with its values of some `fields`; `None` if there is none. Fails unless the group serves its slot.
    pub fn get(&self, uid: u64, id: &str, fields: &[FieldId]) -> Result<Option<GroupImage>, StateError> {
        self.snapshot_of(uid)?.get(id, fields, None)
    }
}

impl Snapshot {
    /// As [`ImageState::get`]; also `None` if the image has expired.
    pub(crate) fn get(
        &self,
        id: &str,
        fields: &[FieldId],
        expiry: Option<&Expiry>,
    ) -> Result<Option<GroupImage>, StateError> {
        if !self.moment.slots.is_readable(slot_of(id)) {
            return Err(StateError::SlotsMoved);
        }
        let Some(doc) = self.doc_of(id)? else { return Ok(None) };
        let is_expired = match expiry {
            Some(expiry) => expiry.includes(&self.values(doc, &[ATTRIBUTES])?),
            None => false,
        };
        (!is_expired).then(|| self.image(doc, fields)).transpose()
    }

    /// The image with this id, with its values of some `fields` and their versions, whatever its slot and its expiry.
    pub(crate) fn document(
        &self,
        id: &str,
        fields: impl IntoIterator<Item = FieldId>,
    ) -> Result<Option<Document>, StateError> {
        self.images().find(id, fields)
    }

    /// The image of a document that an id or an index names.
    pub(super) fn image(&self, doc: DocId, fields: &[FieldId]) -> Result<GroupImage, StateError> {
        let (images, schema) = (self.images(), schema_of(self.collection()));
        let record = images.known_record(doc)?;
        let sent = schema
            .fields
            .iter()
            .filter(|(_, field)| is_sent(field, &record.content_digest))
            .map(|(id, _)| *id);
        let mut values = images
            .with_values(doc, StoredRecord::default(), sent.chain(fields.iter().copied()))?
            .values;
        let (etag, needs_picture) = (
            etag::compute(schema, &record.content_digest, &values),
            self.needs_picture(doc, &values)?,
        );
        values.retain(|field, _| fields.contains(field));
        let StoredRecord {
            id,
            content_digest,
            create_micros,
        } = record;
        Ok(GroupImage {
            id,
            content_digest,
            create_micros,
            etag,
            needs_picture,
            values,
        })
    }

    /// Whether a document lacks a field that no job can give it. `read` are some of its values.
    fn needs_picture(&self, doc: DocId, read: &Values) -> Result<bool, StateError> {
        let collection = self.collection();
        let lacks = |field| {
            let may_lack = image_count_of(collection, field) < collection.image_count && !read.contains_key(&field);
            Ok::<_, StateError>(may_lack && self.images().value(field, doc)?.is_none())
        };
        for (id, field) in schema_of(collection).fields.range(LAST_RESERVED + 1..) {
            if field.origin() == Origin::Picture && lacks(*id)? && (!follows_from_thumbnail(field) || lacks(THUMBNAIL)?)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
