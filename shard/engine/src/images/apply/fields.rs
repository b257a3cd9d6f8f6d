//! Applies schema changes, and stores the field values that background jobs have computed.
//!
//! A *document* is a stored image. A field may be computed from another field, its *input*, and is then a *dependent*
//! of that field. A value is *filterable* if the attribute index covers it. The *version* of a value is the position in
//! the Raft log of the write that stored it. Image IDs hash to *slots*, which resharding moves between shard groups.

use omma_cluster::schema::stored;
use omma_cluster::schema::values::Values;
use omma_cluster::slot::slot_of;
use omma_cluster::uid::CollectionUid;
use omma_common::ids::FieldId;
use omma_proto::v1::WriteEffect;
use omma_proto_internal::v1::{
    ComputedValue, ImageOutcome, ImageRejection, SetFields, StoredSchema, UpsertMode, UpsertRecord,
};
use omma_raft::LogIndex;
use omma_raft::broken;

use super::changes::PendingChanges;
use super::command::rejection_outcome;
use super::upsert::is_malformed;
use super::writer::CollectionWriter;
use crate::error::StateError;
use crate::images::indexes::changes::IndexChange;
use crate::images::schema_of;
use crate::images::store::digest;
use crate::images::store::keys::{self, Version};

impl PendingChanges<'_> {
    /// Merges the schema that a command carries into the collection's schema.
    ///
    /// Field IDs only grow, so the merge is safe even if `new_schema` is stale. A field whose ID is above the
    /// collection's `last_field_id` is added. A field that `new_schema` lacks is dropped, unless its ID shows that it
    /// was created after `new_schema`. The values of dropped fields are removed in the background.
    pub(super) fn merge_schema(&mut self, uid: CollectionUid, new_schema: &StoredSchema) -> Result<(), ImageRejection> {
        if self.is_dropped(uid) == Some(true) {
            return Err(ImageRejection::CollectionDropped);
        }

        let CollectionWriter {
            collection,
            staged,
            index_changes,
            removed_bytes,
            ..
        } = self.writer(uid);
        let schema = collection.schema.get_or_insert(StoredSchema {
            quantization: new_schema.quantization,
            index: new_schema.index,
            ..Default::default()
        });
        for (id, field) in &new_schema.fields {
            if let Some(existing) = schema.fields.get(id)
                && (existing.kind != field.kind || existing.dimension != field.dimension)
            {
                return Err(ImageRejection::WrongDimension);
            }
        }

        let dropped_fields = schema
            .fields
            .extract_if(..=new_schema.last_field_id, |id, _| !new_schema.fields.contains_key(id));
        for (id, field) in dropped_fields {
            // The collection's digest is a sum over its data, so subtract the dropped field's contribution.
            let totals = collection.totals.remove(&id).unwrap_or_default();
            digest::add(&mut collection.digest, -digest::from_bytes(&totals.digest));
            *removed_bytes += totals.bytes;
            staged.batch.insert(keys::dropped_field(uid, id), []);

            // Filters access a field's values as attributes, so remove those from the attribute index. A scalar field
            // is indexed under its `name`, which is empty for all other kinds of field.
            index_changes.extend(field.attributes.into_iter().map(IndexChange::DropAttribute));
            if !field.name.is_empty() {
                index_changes.push(IndexChange::DropAttribute(field.name));
            }
        }

        for (id, field) in &new_schema.fields {
            if *id > schema.last_field_id {
                schema.fields.insert(*id, field.clone());
            }
        }
        schema.last_field_id = schema.last_field_id.max(new_schema.last_field_id);
        Ok(())
    }

    /// Merges the schema like [`Self::merge_schema`], but rejects a schema that lacks the newest fields.
    ///
    /// Commands that carry computed values need this check. If they were prepared with a stale schema, their images
    /// lack the new field. The backfill job may already have moved past these images, so nothing would ever compute the
    /// value.
    pub(super) fn merge_schema_unless_stale(
        &mut self,
        uid: CollectionUid,
        new_schema: &StoredSchema,
    ) -> Result<(), ImageRejection> {
        self.merge_schema(uid, new_schema)?;
        let is_current = new_schema.last_field_id >= schema_of(self.writer(uid).collection).last_field_id;
        if is_current {
            Ok(())
        } else {
            Err(ImageRejection::StaleSchema)
        }
    }

    /// Stores the values that a job has computed for one field, and returns the effect on each document.
    pub(super) fn set_fields(
        &mut self,
        uid: CollectionUid,
        log_index: LogIndex,
        command: SetFields,
    ) -> Result<ImageOutcome, StateError> {
        let schema = command.schema.unwrap_or_default();
        let to_record = |computed: &ComputedValue| {
            let mut values = computed.dependents.clone();
            values.insert(command.field_id, computed.value.clone());
            UpsertRecord {
                values,
                mode: UpsertMode::Update.into(),
                ..UpsertRecord::default()
            }
        };
        let records: Vec<_> = command.values.iter().map(to_record).collect();
        let is_schema_missing = schema.last_field_id == 0;
        if is_schema_missing || is_malformed(&schema, &records) {
            return Ok(rejection_outcome(ImageRejection::Invalid));
        }
        if let Err(reason) = self.merge_schema_unless_stale(uid, &schema) {
            return Ok(rejection_outcome(reason));
        }

        let mut writer = self.writer(uid);
        let mut effects = Vec::new();
        // Tests can enable a deliberate bug from the `broken` module, to prove that they detect it: the values that
        // were computed for a deleted document are stored in the next document. In production this stays `None`.
        let mut stale_values = None;
        for (position, (computed, record)) in command.values.iter().zip(records).enumerate() {
            let values = stale_values.take().unwrap_or(record.values);
            if broken::stores_stale_vectors() && writer.images().record(computed.doc)?.is_none() {
                stale_values = Some(values.clone());
            }

            let effect =
                writer.write_computed_values(keys::version(log_index, position), command.field_id, computed, values)?;
            effects.push(effect as i32);
        }

        if let Some(job) = &command.job {
            writer.count_effects(job, &effects, /* skipped_count */ 0);
        }
        Ok(ImageOutcome {
            effects,
            ..ImageOutcome::default()
        })
    }
}

impl CollectionWriter<'_, '_> {
    /// Writes the new values of `field` and its dependent fields to a document. An empty value removes the old one.
    ///
    /// Returns `Unspecified`, and writes nothing, if the field or the document is gone, the slot is not writable, or
    /// the input of the computation has changed since the job read it.
    fn write_computed_values(
        &mut self,
        version: Version,
        field: FieldId,
        computed: &ComputedValue,
        mut new_values: Values,
    ) -> Result<WriteEffect, StateError> {
        let images = self.images();
        let schema = schema_of(self.collection);
        let Some(input_field) = schema.fields.get(&field).map(|definition| definition.input_id) else {
            return Ok(WriteEffect::Unspecified);
        };
        let record = images.record(computed.doc)?;
        let Some(record) = record.filter(|record| self.slots.is_writable(slot_of(&record.id))) else {
            return Ok(WriteEffect::Unspecified);
        };

        // Ignore the values of dropped fields. An empty value is a removal, which is only allowed with `overwrite`.
        new_values.retain(|id, value| schema.fields.contains_key(id) && (computed.overwrite || !value.is_empty()));

        // If any filterable value changes, load all filterable values, because `update` reindexes them together.
        let mut needed_fields = Vec::new();
        if stored::filterable_field_ids(schema).any(|id| new_values.contains_key(&id)) {
            needed_fields.extend(stored::filterable_field_ids(schema));
        }
        needed_fields.extend(new_values.keys().copied());
        needed_fields.push(input_field);
        let old_document = images.load_document(computed.doc, record, needed_fields)?;

        if old_document.values.contains_key(&field) && !computed.overwrite {
            return Ok(WriteEffect::Unchanged);
        }
        if old_document.versions.get(&input_field).copied().unwrap_or(0) != computed.input_version {
            return Ok(WriteEffect::Unspecified);
        }

        let mut values = old_document.values.clone();
        values.extend(new_values);
        values.retain(|_, value| !value.is_empty());
        self.update(&old_document, version, values);
        Ok(WriteEffect::Updated)
    }
}
