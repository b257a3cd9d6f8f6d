//! Adds puts to the changes: new records, and embeddings for stored ones.

use std::collections::BTreeMap;

use bytes::Bytes;
use omma_common::duplicates::marks::{self, Marks};
use omma_common::ids::VectorId;
use omma_common::regions;
use omma_common::slot::slot_of;
use omma_proto::internal::v1::{
    EventPlace, ImageOutcome, ImageRefusal, PutRecord, PutRecords, SlotState, StoredEvent, StoredRecord, StoredVector,
    SubscriptionMatch, VectorSet,
};
use omma_proto::v1::PutEffect;

use super::{NewRecord, PendingChanges};
use crate::broken;
use crate::group::state_machine::StateError;
use crate::images::apply::command::{is_sent, refused};
use crate::images::apply::{create_time, digest};
use crate::images::persist::embeddings::{EmbeddingPlace, Embeddings};
use crate::images::persist::images::as_put;
use crate::images::persist::keys::{self, RECORDS_PER_COMMAND, RecordKey};
use crate::images::persist::records::{count_record, write_record};
use crate::images::read::expiry::Expiry;

/// The current record of an image.
pub(super) struct Current {
    pub(super) uid: u64,
    pub(super) key: RecordKey,
    pub(super) stored: StoredRecord,
    pub(super) embeddings: Embeddings,
}

impl PendingChanges<'_> {
    pub(super) fn put(&mut self, uid: u64, index: u64, put: PutRecords) -> Result<ImageOutcome, StateError> {
        let vectors = put.vectors.unwrap_or_default();
        if vectors.last_id == 0 || is_malformed(&vectors, &put.records) {
            return Ok(refused(ImageRefusal::Invalid));
        }
        if !put.records.iter().all(|record| self.slots.is_writable(slot_of(&record.id))) {
            return Ok(refused(ImageRefusal::SlotsMoved));
        }
        if let Err(why) = self.set_vectors(uid, &vectors, put.quantization) {
            return Ok(refused(why));
        }
        // A job may have passed the end of the records, so that nothing would add the vector to these.
        if vectors.last_id < self.collection_mut(uid).last_vector_id {
            return Ok(refused(ImageRefusal::StaleVectors));
        }
        if let Some(compared) = put.last_subscription_id {
            let known = &mut self.collection_mut(uid).last_subscription_id;
            if compared < *known {
                return Ok(refused(ImageRefusal::StaleVectors));
            }
            *known = compared;
        }
        let mut effects = Vec::with_capacity(put.records.len());
        let expiry = Expiry { attribute: put.expiry_attribute, until: create_time::timestamp(put.put_micros) };
        for (position, mut record) in put.records.into_iter().enumerate() {
            let (key, matches) = (keys::record_key(index, position), std::mem::take(&mut record.matches));
            let image_id = if matches.is_empty() { String::new() } else { record.id.clone() };
            // Times a microsecond apart keep the images of a request in order.
            let now = if put.put_micros == 0 { 0 } else { put.put_micros.saturating_add(position as i64) };
            let effect = match &record.expected_etag {
                Some(expected) if self.etag(uid, &record.id, Some(&expiry))? != *expected => PutEffect::Unspecified,
                _ if record.mark.is_some() => self.mark(uid, key, record)?,
                _ if record.amends => self.amend(uid, key, record, &expiry)?,
                _ => self.put_record(uid, key, record, now)?,
            };
            let is_stored = matches!(effect, PutEffect::Created | PutEffect::Replaced);
            for SubscriptionMatch { subscription_id, score, r#box } in matches.into_iter().filter(|_| is_stored) {
                let (place, image_id) =
                    (Some(EventPlace { subscription_id, origin: put.group_id, key }), image_id.clone());
                self.add_event(uid, StoredEvent { place, image_id, score, r#box, put_micros: now, forgotten_key: 0 });
            }
            effects.push(effect as i32);
        }
        Ok(ImageOutcome { effects, ..ImageOutcome::default() })
    }

    /// Stores a record under `key`. A record without a create time gets that of the image that it replaces, or `now`. If
    /// `now` is 0, it gets none, and does not inherit that image's marks either.
    pub(in crate::images) fn put_record(
        &mut self,
        uid: u64,
        key: RecordKey,
        mut record: PutRecord,
        now: i64,
    ) -> Result<PutEffect, StateError> {
        self.ignore_dropped(uid, &mut record);
        let Some(old) = self.current(uid, &record.id)? else {
            let create_micros = if record.create_micros == 0 { now } else { record.create_micros };
            self.write(uid, key, PutRecord { create_micros, ..record });
            return Ok(PutEffect::Created);
        };
        let vectors = self.collection_mut(uid).vectors.clone();
        let is_sent = |id: &VectorId| is_sent(&old.stored.content_digest, &vectors, id);
        let (has_picture, had_none) = (!record.content_digest.is_empty(), old.stored.content_digest.is_empty());
        let is_same_picture = record.content_digest == old.stored.content_digest;
        // Nothing says that an image's first picture is another one, and no model could bring supplied embeddings back.
        // A projection shares the fate of its source.
        let source = |id: &VectorId| vectors.get(id).and_then(|own| vectors.get(&own.source_id).or(Some(own)));
        let is_kept = |id: &VectorId| match source(id).is_some_and(|vector| vector.is_supplied) {
            true => has_picture && (is_same_picture || had_none),
            false => has_picture && is_same_picture && !record.reencoded,
        };
        for (id, kept) in old.embeddings.iter().filter(|(id, _)| is_kept(id)) {
            record.embeddings.entry(*id).or_insert_with(|| kept.values.clone());
        }
        let has_same_embeddings = || record.embeddings.values().eq(old.embeddings.values().map(|old| &old.values));
        if now != 0 && is_same_picture && (has_picture || has_same_embeddings()) {
            inherit_marks(&old.stored, &mut record);
        }
        if self.changes_nothing_stored(&old, &record, is_sent)? {
            record.embeddings.retain(|id, _| !old.embeddings.contains_key(id));
            let effect = if record.embeddings.keys().any(is_sent) { PutEffect::Replaced } else { PutEffect::Unchanged };
            self.add_embeddings(old, key, record.embeddings)?;
            return Ok(effect);
        }
        if record.create_micros == 0 && now != 0 {
            record.create_micros = create_time::time_or_key(old.stored.create_micros, old.key);
        }
        self.remove_record(&old);
        self.write(uid, key, record);
        Ok(PutEffect::Replaced)
    }

    /// Whether `new` has all that is stored. It may have further embeddings.
    fn changes_nothing_stored(
        &self,
        old: &Current,
        new: &PutRecord,
        is_sent: impl Fn(&VectorId) -> bool,
    ) -> Result<bool, StateError> {
        let stays = |id: &VectorId, values: &Bytes| {
            // Another machine may compute a slightly different embedding of the same picture.
            new.embeddings.get(id).is_some_and(|sent| sent == values || !(new.reencoded || is_sent(id)))
        };
        let is_same = old.stored.attributes == new.attributes
            && old.stored.content_digest == new.content_digest
            && old.embeddings.iter().all(|(id, stored)| stays(id, &stored.values));
        let may_have_new_thumbnail = !new.thumbnail.is_empty() && (new.reencoded || new.content_digest.is_empty());
        Ok(is_same && (!may_have_new_thumbnail || self.thumbnail(old)? == new.thumbnail))
    }

    /// Gives a stored image the embeddings of `record`, if it is the expected one.
    fn amend(
        &mut self,
        uid: u64,
        key: RecordKey,
        mut record: PutRecord,
        expiry: &Expiry,
    ) -> Result<PutEffect, StateError> {
        self.ignore_dropped(uid, &mut record);
        let PutRecord { id, mut embeddings, computed_from, .. } = record;
        let is_expected = |old: &Current| match computed_from {
            0 => !expiry.includes(&old.stored.attributes),
            key => key == old.key || broken::stores_stale_vectors(),
        };
        let Some(old) = self.current(uid, &id)?.filter(is_expected) else { return Ok(PutEffect::Unspecified) };
        embeddings.retain(|id, new| old.embeddings.get(id).is_none_or(|old| computed_from == 0 && old.values != *new));
        let effect = if embeddings.is_empty() { PutEffect::Unchanged } else { PutEffect::Replaced };
        self.add_embeddings(old, key, embeddings)?;
        Ok(effect)
    }

    /// Changes the marks of a stored image, which gets the new `key`.
    fn mark(&mut self, uid: u64, key: RecordKey, record: PutRecord) -> Result<PutEffect, StateError> {
        let Some(old) = self.current(uid, &record.id)? else { return Ok(PutEffect::Unspecified) };
        let mut attributes = old.stored.attributes.clone();
        let mut marks = Marks::take(&mut attributes);
        marks.change(&record.id, record.mark.unwrap_or_default());
        marks.add_to(&mut attributes);
        if attributes == old.stored.attributes {
            return Ok(PutEffect::Unchanged);
        }
        let thumbnail = self.thumbnail(&old)?;
        self.remove_record(&old);
        self.write(uid, key, PutRecord { attributes, ..as_put(old.stored, old.embeddings, thumbnail) });
        Ok(PutEffect::Replaced)
    }

    /// Adds embeddings to a record under the late `key`. The whole record is written again under that key if one of its
    /// embeddings is replaced, and if its slot is moving away: a move only looks for new records.
    fn add_embeddings(
        &mut self,
        old: Current,
        key: RecordKey,
        new: BTreeMap<VectorId, Bytes>,
    ) -> Result<(), StateError> {
        let is_leaving = self.slots.state(slot_of(&old.stored.id)) == SlotState::Leaving;
        if new.keys().any(|id| is_leaving || old.embeddings.contains_key(id)) {
            let (uid, thumbnail) = (old.uid, self.thumbnail(&old)?);
            self.remove_record(&old);
            let mut record = as_put(old.stored, old.embeddings, thumbnail);
            record.embeddings.extend(new);
            self.write(uid, key, record);
            return Ok(());
        }
        for (vector, values) in new {
            self.write_embedding(EmbeddingPlace { uid: old.uid, vector, record: old.key }, key, values);
        }
        Ok(())
    }

    fn write(&mut self, uid: u64, key: RecordKey, record: PutRecord) {
        // The other fields only tell when the record must be replaced. They are not stored.
        let PutRecord { id, embeddings, attributes, content_digest, thumbnail, create_micros, .. } = record;
        let record = PutRecord { id, attributes, content_digest, thumbnail, create_micros, ..PutRecord::default() };
        let record_digest = digest::to_bytes(digest::of(uid, key, &record));
        let PutRecord { id, attributes, content_digest, thumbnail, .. } = record;
        let thumbnail_bytes = u32::try_from(thumbnail.len()).unwrap_or(u32::MAX);
        let stored = StoredRecord { id, attributes, content_digest, record_digest, create_micros, thumbnail_bytes };
        count_record(self.collection_mut(uid), &stored, 1);
        write_record(&mut self.batch, uid, key, &stored, &thumbnail);
        self.ids.insert((uid, stored.id.clone()), Some(key));
        self.records.insert((uid, key), Some(NewRecord { stored, thumbnail }));
        for (vector, values) in embeddings {
            self.write_embedding(EmbeddingPlace { uid, vector, record: key }, key, values);
        }
    }
}

/// Marks stay with a picture, unless a backup brings its own.
fn inherit_marks(old: &StoredRecord, new: &mut PutRecord) {
    if !new.attributes.keys().any(|name| name.starts_with(marks::RESERVED)) {
        let kept = old.attributes.iter().filter(|(name, _)| name.starts_with(marks::RESERVED));
        new.attributes.extend(kept.map(|(name, value)| (name.clone(), value.clone())));
    }
}

/// Whether there are too many records, or a vector or an embedding does not have the dimension that it must have.
pub(in crate::images) fn is_malformed(set: &VectorSet, records: &[PutRecord]) -> bool {
    let fits = |(id, embedding): (&VectorId, &Bytes)| {
        let (numbers, rest) = embedding.as_chunks::<{ size_of::<f32>() }>();
        let has_layout = |vector: &StoredVector| regions::layout(numbers.len(), vector.dimension as usize).is_some();
        rest.is_empty() && set.vectors.get(id).is_some_and(has_layout)
    };
    records.len() > RECORDS_PER_COMMAND
        || set.vectors.iter().any(|(id, vector)| *id > set.last_id || vector.dimension == 0)
        || !records.iter().flat_map(|record| &record.embeddings).all(fits)
}
