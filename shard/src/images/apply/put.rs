//! Applies puts. What an image becomes, [`successor`] decides, or for a change of attributes [`updated`].

use bytes::Bytes;
use omma_common::ids::FieldId;
use omma_common::schema::built_in::{ATTRIBUTES, FILE};
use omma_common::schema::image::timestamp;
use omma_common::schema::succession::{dropped, successor};
use omma_common::schema::update::updated;
use omma_common::schema::{stored, values};
use omma_common::slot::slot_of;
use omma_proto::internal::v1::{
    AttributeLimits, EventPlace, ImageOutcome, ImageRefusal, PutRecord, PutRecords, RecordProblem, RecordRemark,
    StoredEvent, StoredField, StoredRecord, StoredSchema, SubscriptionMatch,
};
use omma_proto::v1::{AttributeUpdate, FieldKind, PutEffect};

use super::changes::PendingChanges;
use super::command::{RECORDS_PER_COMMAND, refused};
use super::writer::Writer;
use crate::group::state_machine::StateError;
use crate::images::store::etag;
use crate::images::store::keys::{self, Version};
use crate::images::{Document, Expiry, schema_of};

impl PendingChanges<'_> {
    pub(super) fn put(&mut self, uid: u64, index: u64, put: PutRecords) -> Result<ImageOutcome, StateError> {
        let PutRecords {
            schema,
            records,
            put_micros,
            expiry_attribute,
            last_subscription_id,
            group_id: origin,
            limits,
            ..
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
        let mut outcome = ImageOutcome::default();
        let expiry = Expiry {
            attribute: expiry_attribute,
            until: timestamp(put_micros),
        };
        for (position, record) in records.into_iter().enumerate() {
            // Times a microsecond apart keep the images of a request in order.
            let (key, put_micros) = (
                keys::version(index, position),
                put_micros.saturating_add(position as i64),
            );
            let (effect, remark) = match &record.update {
                Some(update) => writer.update_attributes(key, &record, update, limits.unwrap_or_default(), &expiry)?,
                None => writer.put(key, &record, put_micros, &expiry)?,
            };
            if matches!(effect, PutEffect::Created | PutEffect::Replaced) {
                for SubscriptionMatch {
                    subscription_id,
                    score,
                    r#box,
                } in record.matches
                {
                    let (place, image_id) = (
                        Some(EventPlace {
                            subscription_id,
                            origin,
                            key,
                        }),
                        record.id.clone(),
                    );
                    writer.add_event(&StoredEvent {
                        place,
                        image_id,
                        score,
                        r#box,
                        put_micros,
                        forgotten_key: 0,
                    });
                }
            }
            outcome.effects.push(effect as i32);
            outcome
                .remarks
                .extend((remark != RecordRemark::default()).then_some((record.id, remark)));
        }
        Ok(outcome)
    }
}

/// What a record has done. The effect is `UNSPECIFIED` if it was not written.
type Written = (PutEffect, RecordRemark);

fn not_written(problem: RecordProblem) -> Written {
    (
        PutEffect::Unspecified,
        RecordRemark {
            problem: problem.into(),
            ..RecordRemark::default()
        },
    )
}

fn has_expected_etag(schema: &StoredSchema, live: Option<&Document>, write: &PutRecord) -> bool {
    let etag = || {
        live.map(|old| etag::compute(schema, &old.record.content_digest, &old.values))
            .unwrap_or_default()
    };
    write.expected_etag.as_ref().is_none_or(|expected| *expected == etag())
}

impl Writer<'_, '_> {
    fn has_expected_versions(&self, record: &PutRecord) -> Result<bool, StateError> {
        if record.expected_versions.is_empty() {
            return Ok(true);
        }
        let stored = self
            .images()
            .find(&record.id, record.expected_versions.keys().copied())?
            .unwrap_or_default();
        Ok(record
            .expected_versions
            .iter()
            .all(|(field, version)| stored.versions.get(field).unwrap_or(&0) == version))
    }

    /// Changes the attributes of an image. Only an etag makes it read embeddings.
    fn update_attributes(
        &mut self,
        version: Version,
        write: &PutRecord,
        update: &AttributeUpdate,
        limits: AttributeLimits,
        expiry: &Expiry,
    ) -> Result<Written, StateError> {
        let (images, schema) = (self.images(), schema_of(self.collection));
        let Some(doc) = images.doc_of(&write.id)? else {
            return Ok(Written::default());
        };
        let record = images.known_record(doc)?;
        let digest = write.expected_etag.as_ref().map(|_| record.content_digest.clone());
        let tagged = schema
            .fields
            .iter()
            .filter(|(_, field)| digest.as_ref().is_some_and(|own| stored::is_sent(field, own)));
        let old = images.with_values(doc, record, stored::filterable(schema).chain(tagged.map(|(id, _)| *id)))?;
        if expiry.includes(&old.values) || !has_expected_etag(schema, Some(&old), write) {
            return Ok(Written::default());
        }
        if write.fails_condition {
            return Ok(not_written(RecordProblem::ConditionNotMet));
        }
        Ok(match updated(old.as_predecessor(), update, limits) {
            Ok(new) if new == old.values => (PutEffect::Unchanged, RecordRemark::default()),
            Ok(new) => {
                self.update(&old, version, new);
                (PutEffect::Replaced, RecordRemark::default())
            }
            Err(problem) => not_written(problem),
        })
    }

    /// Writes the values of a record.
    pub(super) fn put(
        &mut self,
        version: Version,
        write: &PutRecord,
        now: i64,
        expiry: &Expiry,
    ) -> Result<Written, StateError> {
        let (old, schema) = (self.find(&write.id)?, schema_of(self.collection));
        // It must not matter whether an image that has expired was deleted yet.
        let live = old.as_ref().filter(|old| !expiry.includes(&old.values));
        let next = successor(schema, live.map(Document::as_predecessor), write);
        let Some(next) = next.filter(|_| has_expected_etag(schema, live, write)) else {
            return Ok(Written::default());
        };
        if write.keeps_picture && live.is_some_and(|old| !old.record.content_digest.is_empty()) {
            return Ok(not_written(RecordProblem::HasPicture));
        }
        let dropped_field_ids = live
            .map(|old| dropped(schema, &old.values, write, &next.values))
            .unwrap_or_default();
        match live {
            Some(old) if next.is_same_document => self.update(old, version, next.values),
            _ => {
                let inherited = live.map_or(now, |old| old.record.create_micros);
                let create_micros = if write.create_micros == 0 {
                    inherited
                } else {
                    write.create_micros
                };
                let record = StoredRecord {
                    id: write.id.clone(),
                    content_digest: write.content_digest.clone(),
                    create_micros,
                };
                old.iter().for_each(|old| self.remove(old));
                self.insert(version, record, next.values);
            }
        }
        Ok((
            next.effect,
            RecordRemark {
                dropped_field_ids,
                ..RecordRemark::default()
            },
        ))
    }
}

/// Whether there are too many records, or a field or a value does not have the form that it must have.
pub(super) fn is_malformed(schema: &StoredSchema, records: &[PutRecord]) -> bool {
    let is_sound = |(id, field): (&FieldId, &StoredField)| {
        *id <= schema.last_id && field.input_id < *id && stored::has_embeddings(field) == (field.dimension > 0)
    };
    let fits = |(id, value): (&FieldId, &Bytes)| {
        schema
            .fields
            .get(id)
            .is_some_and(|field| value.is_empty() || values::fits(field, value))
    };
    let has_attributes = |id| {
        schema
            .fields
            .get(id)
            .is_some_and(|field| field.kind() == FieldKind::Attributes)
    };
    records.len() > RECORDS_PER_COMMAND
        || (records.iter().any(|record| record.update.is_some()) && ![ATTRIBUTES, FILE].iter().all(has_attributes))
        || !schema.fields.iter().all(is_sound)
        || !records.iter().flat_map(|record| &record.values).all(fits)
}
