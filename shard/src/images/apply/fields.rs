//! Adds fields to a collection, drops them, and sets the values that jobs have computed.

use omma_common::ids::FieldId;
use omma_common::schema::stored;
use omma_common::schema::values::Values;
use omma_common::slot::slot_of;
use omma_proto::internal::v1::{
    ComputedValue, ImageOutcome, ImageRefusal, PutMode, PutRecord, SetFields, StoredField, StoredSchema,
};
use omma_proto::v1::PutEffect;

use super::changes::PendingChanges;
use super::command::refused;
use super::put::is_malformed;
use super::writer::Writer;
use crate::broken;
use crate::group::state_machine::StateError;
use crate::images::indexes::changes::IndexChange;
use crate::images::schema_of;
use crate::images::store::digest;
use crate::images::store::keys::{self, Version};

impl PendingChanges<'_> {
    /// Adds the fields of `new` that are new here, and drops those that were dropped before it was made. Their values are
    /// removed in the background.
    pub(super) fn set_schema(&mut self, uid: u64, new: &StoredSchema) -> Result<(), ImageRefusal> {
        if self.is_dropped(uid) == Some(true) {
            return Err(ImageRefusal::CollectionDropped);
        }
        let Writer {
            collection,
            staged,
            index_changes,
            removed_bytes,
            ..
        } = self.writer(uid);
        let schema = collection.schema.get_or_insert(StoredSchema {
            quantization: new.quantization,
            ..Default::default()
        });
        let differs = |own: &StoredField, new: &StoredField| (own.kind, own.dimension) != (new.kind, new.dimension);
        if new
            .fields
            .iter()
            .any(|(id, new)| schema.fields.get(id).is_some_and(|own| differs(own, new)))
        {
            return Err(ImageRefusal::Dimension);
        }
        for (id, field) in schema
            .fields
            .extract_if(..=new.last_id, |id, _| !new.fields.contains_key(id))
        {
            let totals = collection.totals.remove(&id).unwrap_or_default();
            digest::add(&mut collection.digest, -digest::from_bytes(&totals.digest));
            *removed_bytes += totals.bytes;
            staged.batch.insert(keys::dropped_field(uid, id), []);
            let names = field
                .attributes
                .into_iter()
                .chain(Some(field.name).filter(|name| !name.is_empty()));
            index_changes.extend(names.map(IndexChange::DropAttribute));
        }
        schema.fields.extend(
            new.fields
                .iter()
                .filter(|(id, _)| **id > schema.last_id)
                .map(|(id, field)| (*id, field.clone())),
        );
        schema.last_id = schema.last_id.max(new.last_id);
        Ok(())
    }

    /// The same for a command that computes values. It is refused if it does not know all fields: a job may have passed its
    /// images, so that nothing would give them the new one.
    pub(super) fn set_current_schema(&mut self, uid: u64, new: &StoredSchema) -> Result<(), ImageRefusal> {
        self.set_schema(uid, new)?;
        let is_current = new.last_id >= schema_of(self.writer(uid).collection).last_id;
        if is_current {
            Ok(())
        } else {
            Err(ImageRefusal::StaleSchema)
        }
    }

    pub(super) fn set_fields(&mut self, uid: u64, index: u64, set: SetFields) -> Result<ImageOutcome, StateError> {
        let schema = set.schema.unwrap_or_default();
        let as_record = |ComputedValue {
                             value,
                             dependents: mut values,
                             ..
                         }| {
            values.insert(set.field_id, value);
            PutRecord {
                values,
                mode: PutMode::Update.into(),
                ..PutRecord::default()
            }
        };
        let records: Vec<_> = set.values.iter().cloned().map(as_record).collect();
        if schema.last_id == 0 || is_malformed(&schema, &records) {
            return Ok(refused(ImageRefusal::Invalid));
        }
        if let Err(why) = self.set_current_schema(uid, &schema) {
            return Ok(refused(why));
        }
        let (mut writer, mut effects) = (self.writer(uid), Vec::new());
        let mut stale = None;
        for (position, (computed, record)) in set.values.iter().zip(records).enumerate() {
            let values = stale.take().unwrap_or(record.values);
            if broken::stores_stale_vectors() && writer.images().record(computed.doc)?.is_none() {
                stale = Some(values.clone());
            }
            effects.push(writer.set(keys::version(index, position), set.field_id, computed, values)? as i32);
        }
        Ok(ImageOutcome {
            effects,
            ..ImageOutcome::default()
        })
    }
}

impl Writer<'_, '_> {
    /// Gives a document the `new` values, if it still is what they were computed from.
    fn set(
        &mut self,
        version: Version,
        field: FieldId,
        computed: &ComputedValue,
        mut new: Values,
    ) -> Result<PutEffect, StateError> {
        let (images, schema) = (self.images(), schema_of(self.collection));
        let Some(input) = schema.fields.get(&field).map(|own| own.input_id) else {
            return Ok(PutEffect::Unspecified);
        };
        let doc = computed.doc;
        let Some(record) = images
            .record(doc)?
            .filter(|record| self.slots.is_writable(slot_of(&record.id)))
        else {
            return Ok(PutEffect::Unspecified);
        };
        new.retain(|id, value| schema.fields.contains_key(id) && (computed.replaces || !value.is_empty()));
        let is_filterable = stored::filterable(schema).any(|id| new.contains_key(&id));
        let needed = stored::filterable(schema)
            .filter(|_| is_filterable)
            .chain(new.keys().copied())
            .chain([input]);
        let old = images.with_values(doc, record, needed)?;
        if old.values.contains_key(&field) && !computed.replaces {
            return Ok(PutEffect::Unchanged);
        }
        if old.versions.get(&input).copied().unwrap_or(0) != computed.input_version {
            return Ok(PutEffect::Unspecified);
        }
        let mut values: Values = old.values.clone().into_iter().chain(new).collect();
        values.retain(|_, value| !value.is_empty());
        self.update(&old, version, values);
        Ok(PutEffect::Replaced)
    }
}
