//! Applies upserts and attribute updates.
//!
//! The new state of an image is computed by [`image_after_write`] for an upsert, and by [`apply_update`] for an
//! attribute update.
//!
//! A *write* ([`UpsertRecord`]) is the incoming change to one image. A *stored record* ([`StoredRecord`]) is the header
//! of a document: the image's ID, content digest, creation time and external version.
//!
//! A *document* is the stored form of an image, with an internal doc ID. Replacing the image's content creates a new
//! document. The *version* of a field value is the position in the Raft log of the write that stored it. Image IDs hash
//! to *slots*, which are assigned to shard groups. A *subscription* is a saved query, which gets an *event* for each
//! written image that matches it.

use bytes::Bytes;
use omma_cluster::schema::built_in::{ATTRIBUTES, FILE_ATTRIBUTES};
use omma_cluster::schema::inheritance::{dropped_fields, image_after_write};
use omma_cluster::schema::update::apply_update;
use omma_cluster::schema::{stored, values, warnings};
use omma_cluster::slot::slot_of;
use omma_cluster::uid::CollectionUid;
use omma_common::ids::{FieldId, GroupId};
use omma_proto::v1::{AttributeUpdate, EventKind, FieldKind, WriteEffect};
use omma_proto_internal::v1::{
    AttributeLimits, EventPosition, ImageOutcome, ImageRejection, KeptEntries, RecordDetails, RecordProblem,
    StoredEvent, StoredField, StoredRecord, StoredSchema, UpsertMode, UpsertRecord, UpsertRecords,
};
use omma_raft::LogIndex;

use super::changes::PendingChanges;
use super::command::{MAX_RECORDS_PER_COMMAND, rejection_outcome};
use super::writer::CollectionWriter;
use crate::error::StateError;
use crate::images::store::etag;
use crate::images::store::keys::{self, Version};
use crate::images::{Document, Expiry, last_job_id, schema_of};

impl PendingChanges<'_> {
    /// Applies a batch of writes to the collection with the ID `uid`.
    ///
    /// The whole batch is rejected if it is malformed, was prepared from stale data, or was sent to the wrong group. A
    /// failed client precondition, such as an etag, skips only the affected image.
    pub(super) fn upsert(
        &mut self,
        uid: CollectionUid,
        log_index: LogIndex,
        upsert: UpsertRecords,
    ) -> Result<ImageOutcome, StateError> {
        let kept_entries = upsert.kept_entries();
        let expiry = Expiry::from_upsert(&upsert);
        let UpsertRecords {
            schema,
            records: writes,
            write_micros,
            last_subscription_id,
            group_id,
            limits,
            job,
            ..
        } = upsert;
        let schema = schema.unwrap_or_default();
        let is_schema_missing = schema.last_field_id == 0;
        if is_schema_missing || is_malformed(&schema, &writes) {
            return Ok(rejection_outcome(ImageRejection::Invalid));
        }
        if !writes.iter().all(|write| self.slots.is_writable(slot_of(&write.id))) {
            return Ok(rejection_outcome(ImageRejection::SlotsMoved));
        }
        if let Err(reason) = self.merge_schema_unless_stale(uid, &schema) {
            return Ok(rejection_outcome(reason));
        }

        let mut writer = self.writer(uid);
        if let Some(last_subscription_id) = last_subscription_id {
            // The leader matches images against all subscriptions before it proposes a write. Reject the write if a
            // newer subscription exists, because that subscription would miss its events. There is no separate
            // rejection for this case: `StaleSchema` also makes the coordinator retry.
            if last_subscription_id < writer.collection.last_subscription_id {
                return Ok(rejection_outcome(ImageRejection::StaleSchema));
            }
            writer.collection.last_subscription_id = last_subscription_id;
        }
        for write in &writes {
            if !writer.has_expected_versions(write)? {
                return Ok(rejection_outcome(ImageRejection::VersionConflict));
            }
        }

        let mut outcome = ImageOutcome::default();
        for (position, write) in writes.into_iter().enumerate() {
            let version = keys::version(log_index, position);
            // Timestamps one microsecond apart preserve the order of the images in a request.
            let write_micros = write_micros.saturating_add(position as i64);
            let limits = limits.unwrap_or_default();
            let (effect, details) = match (&job, &write.update) {
                (Some(job), _) => writer.apply_job(job.job_id, version, &write, limits, write_micros, &expiry)?,
                _ if writer.is_stale(&write)? => (WriteEffect::Stale, RecordDetails::default()),
                _ if writer.is_kept(kept_entries, &write.id, &expiry)? => {
                    (WriteEffect::Stale, RecordDetails::default())
                }
                _ if write.awaits_deletion => not_written(RecordProblem::AwaitsDeletion),
                (None, Some(update)) => writer.update_attributes(version, &write, update, limits, &expiry)?,
                (None, None) => writer.upsert(version, &write, write_micros, &expiry)?,
            };

            if matches!(effect, WriteEffect::Created | WriteEffect::Updated) {
                writer.add_match_events(&write, group_id, version, write_micros);
            }
            outcome.effects.push(effect as i32);
            if details != RecordDetails::default() {
                outcome.details.insert(write.id, details);
            }
        }

        if let Some(job) = &job {
            writer.record_job_outcome(job, &outcome);
        }
        Ok(outcome)
    }
}

/// The result of applying one write. The effect is `Unspecified` if the image was not written. The default value thus
/// means "not written, without further details", as for a missing image or a different etag.
pub(super) type WriteResult = (WriteEffect, RecordDetails);

fn not_written(problem: RecordProblem) -> WriteResult {
    let details = RecordDetails {
        problem: problem.into(),
        ..RecordDetails::default()
    };
    (WriteEffect::Unspecified, details)
}

/// Whether the etag precondition of `write` holds, if it has one. An image that does not exist has the empty etag.
fn has_expected_etag(schema: &StoredSchema, existing: Option<&Document>, write: &UpsertRecord) -> bool {
    let Some(expected) = &write.expected_etag else {
        return true;
    };
    match existing {
        Some(image) => *expected == etag::compute(schema, &image.record.content_digest, &image.values),
        None => expected.is_empty(),
    }
}

/// The external (client-assigned) version of an image after a successful write. Only a restore can remove it.
fn external_version_after(write: &UpsertRecord, stored_external_version: Option<u64>) -> Option<u64> {
    if write.mode() == UpsertMode::Restore {
        write.external_version
    } else {
        write.external_version.or(stored_external_version)
    }
}

/// The creation time that `write` specifies, or `default_micros` if it specifies none.
fn create_micros_or(write: &UpsertRecord, default_micros: i64) -> i64 {
    if write.create_micros == 0 {
        default_micros
    } else {
        write.create_micros
    }
}

impl CollectionWriter<'_, '_> {
    /// Whether `write` must be ignored, because its ID has the same or a greater external version.
    fn is_stale(&self, write: &UpsertRecord) -> Result<bool, StateError> {
        if write.mode() == UpsertMode::Restore {
            return Ok(false);
        }
        Ok(write.is_stale || self.images().is_stale(&write.id, write.external_version)?)
    }

    /// Whether a restore must skip the ID `id`, because it has one of the `kept_entries`.
    fn is_kept(&self, kept_entries: KeptEntries, id: &str, expiry: &Expiry) -> Result<bool, StateError> {
        if kept_entries == KeptEntries::Unspecified {
            return Ok(false);
        }
        match self.images().find(id, [ATTRIBUTES])? {
            Some(image) => Ok(!expiry.is_expired(&image.values)),
            None if kept_entries == KeptEntries::Images => Ok(false),
            None => Ok(self.images().find_tombstone(id)?.is_some()),
        }
    }

    /// Stores an event for each subscription that `write` matched. `origin` is the ID of the group that wrote it.
    fn add_match_events(&mut self, write: &UpsertRecord, origin: GroupId, version: Version, write_micros: i64) {
        for matched in &write.matches {
            let position = EventPosition {
                subscription_id: matched.subscription_id,
                origin_group_id: origin,
                key: version,
            };
            self.add_event(&StoredEvent {
                position: Some(position),
                image_id: write.id.clone(),
                score: matched.score,
                r#box: matched.r#box,
                frame: matched.frame,
                content: matched.content,
                write_micros,
                // This field is only used in the header record of an event log.
                last_removed_key: 0,
                kind: EventKind::Unspecified.into(),
            });
        }
    }

    /// Whether the values that the leader read to prepare `write` are still current. A missing value has version 0.
    fn has_expected_versions(&self, write: &UpsertRecord) -> Result<bool, StateError> {
        if write.expected_versions.is_empty() {
            return Ok(true);
        }

        let fields = write.expected_versions.keys().copied();
        let document = self.images().find(&write.id, fields)?.unwrap_or_default();
        Ok(write
            .expected_versions
            .iter()
            .all(|(field, version)| document.versions.get(field).unwrap_or(&0) == version))
    }

    /// Updates the attributes of an existing image. Embeddings are read only if an etag has to be checked.
    pub(super) fn update_attributes(
        &mut self,
        version: Version,
        write: &UpsertRecord,
        update: &AttributeUpdate,
        limits: AttributeLimits,
        expiry: &Expiry,
    ) -> Result<WriteResult, StateError> {
        let images = self.images();
        let schema = schema_of(self.collection);
        let Some(doc) = images.find_doc_id(&write.id)? else {
            return Ok(WriteResult::default());
        };

        let stored_record = images.existing_record(doc)?;
        let mut needed_fields: Vec<FieldId> = stored::filterable_field_ids(schema).collect();
        if write.expected_etag.is_some() {
            let etag_fields = schema
                .fields
                .iter()
                .filter(|(_, field)| stored::is_client_supplied(field, &stored_record.content_digest));
            needed_fields.extend(etag_fields.map(|(id, _)| *id));
        }
        let old = images.load_document(doc, stored_record, needed_fields)?;

        if expiry.is_expired(&old.values) || !has_expected_etag(schema, Some(&old), write) {
            return Ok(WriteResult::default());
        }
        // The leader evaluated the update's condition before it proposed the command.
        if write.fails_condition {
            return Ok(not_written(RecordProblem::ConditionNotMet));
        }

        let effect = match apply_update(old.as_image_before_write(), update, limits) {
            Ok(new_values) if new_values == old.values => WriteEffect::Unchanged,
            Ok(new_values) => {
                self.update(&old, version, new_values);
                WriteEffect::Updated
            }
            Err(problem) => return Ok(not_written(problem)),
        };
        let external_version = external_version_after(write, old.record.external_version);
        self.set_external_version(&old, version, external_version);
        Ok((effect, RecordDetails::default()))
    }

    /// Creates, replaces or updates one image. `write_micros` is the time of the write, in microseconds since the Unix
    /// epoch.
    pub(super) fn upsert(
        &mut self,
        version: Version,
        write: &UpsertRecord,
        write_micros: i64,
        expiry: &Expiry,
    ) -> Result<WriteResult, StateError> {
        if write.is_tombstone {
            // An update by filter rewrites the tombstone of a missing image, unless the ID was written meanwhile.
            if write.expected_etag.is_some() && !self.has_absent_image(&write.id, write.expected_etag.as_ref())? {
                return Ok(WriteResult::default());
            }
            self.restore_tombstone(version, write, create_micros_or(write, write_micros))?;
            return Ok((WriteEffect::Updated, RecordDetails::default()));
        }

        let stored_image = self.find_document(&write.id)?;
        let schema = schema_of(self.collection);

        // Treat an expired image as absent, so that the result does not depend on whether it has been deleted yet.
        let unexpired = stored_image.as_ref().filter(|image| !expiry.is_expired(&image.values));
        let Some(new_image) = image_after_write(schema, unexpired.map(Document::as_image_before_write), write) else {
            return Ok(WriteResult::default());
        };
        if !has_expected_etag(schema, unexpired, write)
            && !self.has_absent_image(&write.id, write.expected_etag.as_ref())?
        {
            return Ok(WriteResult::default());
        }
        // An upsert without an image file may replace an image that was uploaded as a file only if the client has set
        // `drop_content`. Only images that were uploaded as files have a content digest.
        if write.reject_if_has_content && unexpired.is_some_and(|image| !image.record.content_digest.is_empty()) {
            return Ok(not_written(RecordProblem::HasContent));
        }

        let dropped_field_ids = unexpired
            .map(|image| dropped_fields(schema, &image.values, write, &new_image.values))
            .unwrap_or_default();
        let warnings = warnings::collect(schema, &new_image.values);
        let stored_external_version = match &stored_image {
            Some(image) => image.record.external_version,
            None => self.take_tombstone(&write.id)?,
        };
        let external_version = external_version_after(write, stored_external_version);
        match unexpired {
            Some(image) if new_image.is_same_document => {
                self.update(image, version, new_image.values);
                self.set_external_version(image, version, external_version);
            }
            _ => {
                // The image is new or replaced, so it gets a new document.
                let default_create_micros = unexpired.map_or(write_micros, |image| image.record.create_micros);
                let stored_record = StoredRecord {
                    id: write.id.clone(),
                    content_digest: write.content_digest.clone(),
                    create_micros: create_micros_or(write, default_create_micros),
                    external_version,
                    last_job_id: write.last_job_id.unwrap_or(last_job_id(self.collection)),
                };
                self.raise_last_job_id(stored_record.last_job_id);
                if let Some(image) = &stored_image {
                    self.remove(image);
                }
                self.insert(version, stored_record, new_image.values);
            }
        }

        let details = RecordDetails {
            dropped_field_ids,
            warnings,
            ..RecordDetails::default()
        };
        Ok((new_image.effect, details))
    }
}

/// Whether a command has too many writes, an inconsistent schema, or a value that does not match its field.
pub(super) fn is_malformed(schema: &StoredSchema, writes: &[UpsertRecord]) -> bool {
    // `input_id` is the field from which a field is computed, or 0. An input is always older, so its ID is lower.
    let is_valid_field = |(id, field): (&FieldId, &StoredField)| {
        *id <= schema.last_field_id && field.input_id < *id && stored::has_embeddings(field) == (field.dimension > 0)
    };
    let is_valid_value = |(id, value): (&FieldId, &Bytes)| {
        schema
            .fields
            .get(id)
            .is_some_and(|field| value.is_empty() || values::is_valid(field, value))
    };
    let holds_attributes = |id| {
        schema
            .fields
            .get(id)
            .is_some_and(|field| field.kind() == FieldKind::Attributes)
    };
    let updates_attributes = writes.iter().any(|write| write.update.is_some());

    writes.len() > MAX_RECORDS_PER_COMMAND
        || (updates_attributes && ![ATTRIBUTES, FILE_ATTRIBUTES].iter().all(holds_attributes))
        || !schema.fields.iter().all(is_valid_field)
        || !writes.iter().flat_map(|write| &write.values).all(is_valid_value)
}
