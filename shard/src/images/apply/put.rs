//! Applies puts. What an image becomes, [`successor`] decides.

use bytes::Bytes;
use omma_common::ids::FieldId;
use omma_common::schema::image::timestamp;
use omma_common::schema::succession::{Predecessor, successor};
use omma_common::schema::{stored, values};
use omma_common::slot::slot_of;
use omma_proto::internal::v1::{
    EventPlace, ImageOutcome, ImageRefusal, PutRecord, PutRecords, StoredEvent, StoredField, StoredRecord,
    StoredSchema, SubscriptionMatch,
};
use omma_proto::v1::PutEffect;

use super::changes::PendingChanges;
use super::command::{RECORDS_PER_COMMAND, refused};
use super::writer::Writer;
use crate::group::state_machine::StateError;
use crate::images::store::etag;
use crate::images::store::keys::{self, Version};
use crate::images::{Expiry, schema_of};

impl PendingChanges<'_> {
    pub(super) fn put(&mut self, uid: u64, index: u64, put: PutRecords) -> Result<ImageOutcome, StateError> {
        let PutRecords {
            schema, records, put_micros, expiry_attribute, last_subscription_id, group_id: origin, ..
        } = put;
        let schema = schema.unwrap_or_default();
        if schema.last_id == 0 || is_malformed(&schema, &records) {
            return Ok(refused(ImageRefusal::Invalid));
        }
        if !records.iter().all(|record| self.slots.is_writable(slot_of(&record.id))) {
            return Ok(refused(ImageRefusal::SlotsMoved));
        }
        if let Err(why) = self.set_current_schema(uid, &schema) {
            return Ok(refused(why));
        }
        let mut writer = self.writer(uid);
        if let Some(compared) = last_subscription_id {
            if compared < writer.collection.last_subscription_id {
                return Ok(refused(ImageRefusal::StaleSchema));
            }
            writer.collection.last_subscription_id = compared;
        }
        for record in &records {
            if !writer.has_expected_versions(record)? {
                return Ok(refused(ImageRefusal::Raced));
            }
        }
        let mut effects = Vec::with_capacity(records.len());
        let expiry = Expiry { attribute: expiry_attribute, until: timestamp(put_micros) };
        for (position, record) in records.into_iter().enumerate() {
            // Times a microsecond apart keep the images of a request in order.
            let (key, put_micros) = (keys::version(index, position), put_micros.saturating_add(position as i64));
            let effect = writer.put(key, &record, put_micros, &expiry)?;
            if matches!(effect, PutEffect::Created | PutEffect::Replaced) {
                for SubscriptionMatch { subscription_id, score, r#box } in record.matches {
                    let (place, image_id) = (Some(EventPlace { subscription_id, origin, key }), record.id.clone());
                    writer.add_event(&StoredEvent { place, image_id, score, r#box, put_micros, forgotten_key: 0 });
                }
            }
            effects.push(effect as i32);
        }
        Ok(ImageOutcome { effects, ..ImageOutcome::default() })
    }
}

impl Writer<'_, '_> {
    fn has_expected_versions(&self, record: &PutRecord) -> Result<bool, StateError> {
        if record.expected_versions.is_empty() {
            return Ok(true);
        }
        let stored = self.images().find(&record.id, record.expected_versions.keys().copied())?.unwrap_or_default();
        Ok(record.expected_versions.iter().all(|(field, version)| stored.versions.get(field).unwrap_or(&0) == version))
    }

    /// Writes a record. `UNSPECIFIED` if the image is not the expected one.
    pub(super) fn put(
        &mut self,
        version: Version,
        write: &PutRecord,
        now: i64,
        expiry: &Expiry,
    ) -> Result<PutEffect, StateError> {
        let (old, schema) = (self.find(&write.id)?, schema_of(self.collection));
        // It must not matter whether an image that has expired was deleted yet.
        let live = old.as_ref().filter(|old| !expiry.includes(&old.values));
        let etag = || live.map(|old| etag::of(schema, &old.record.content_digest, &old.values)).unwrap_or_default();
        let next = successor(schema, live.map(|old| Predecessor { record: &old.record, values: &old.values }), write);
        let Some(next) = next.filter(|_| write.expected_etag.as_ref().is_none_or(|expected| *expected == etag()))
        else {
            return Ok(PutEffect::Unspecified);
        };
        match live {
            Some(old) if next.is_same_document => self.update(old, version, next.values),
            _ => {
                let inherited = live.map_or(now, |old| old.record.create_micros);
                let create_micros = if write.create_micros == 0 { inherited } else { write.create_micros };
                let record =
                    StoredRecord { id: write.id.clone(), content_digest: write.content_digest.clone(), create_micros };
                old.iter().for_each(|old| self.remove(old));
                self.insert(version, record, next.values);
            }
        }
        Ok(next.effect)
    }
}

/// Whether there are too many records, or a field or a value does not have the form that it must have.
pub(super) fn is_malformed(schema: &StoredSchema, records: &[PutRecord]) -> bool {
    let is_sound = |(id, field): (&FieldId, &StoredField)| {
        *id <= schema.last_id && field.input_id < *id && stored::has_embeddings(field) == (field.dimension > 0)
    };
    let fits = |(id, value): (&FieldId, &Bytes)| {
        schema.fields.get(id).is_some_and(|field| value.is_empty() || values::fits(field, value))
    };
    records.len() > RECORDS_PER_COMMAND
        || !schema.fields.iter().all(is_sound)
        || !records.iter().flat_map(|record| &record.values).all(fits)
}
