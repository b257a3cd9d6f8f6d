//! Reads [absent images](crate::images::store::absent), and finds those that must be forgotten or updated.

use omma_cluster::schema::built_in::{ATTRIBUTES, FILE_ATTRIBUTES};
use omma_cluster::schema::inheritance::ImageBeforeWrite;
use omma_cluster::schema::stored;
use omma_cluster::schema::update::apply_update;
use omma_cluster::schema::values::{self, Values};
use omma_cluster::slot::{SlotSet, slot_of};
use omma_cluster::uid::HasUid;
use omma_common::attribute_keys::ID_ATTRIBUTE;
use omma_common::ids::FieldId;
use omma_index::attributes::matches;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{Absence, AttributeUpdate, Filter};
use omma_proto_internal::v1::{AttributeLimits, ExpireTombstones, GroupImage, StoredRecord, Tombstone, UpsertRecord};
use prost::Message;

use super::snapshot::ReadSnapshot;
use super::tombstones::MAX_TOMBSTONES_PER_COMMAND;
use crate::error::StateError;
use crate::images::store::tombstones::{scan_absent_images, tombstone_record};
use crate::images::store::{absent, keys};
use crate::images::{Expiry, schema_of};

/// The maximum number of absent images that one batch examines. An update may add 64 KiB of attributes to each.
const MAX_BATCH_IMAGES: usize = 64;
/// The approximate maximum size of the images that one batch returns.
const MAX_BATCH_BYTES: usize = 1 << 20;

impl ReadSnapshot {
    /// Reads the absent image with this ID, with its values for `fields`. [`ReadSnapshot::get`] must have found no
    /// image, so any stored image has expired, and is about to become absent.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn get_absent(
        &self,
        id: &str,
        fields: &[FieldId],
        expiry: Option<&Expiry>,
    ) -> Result<Option<GroupImage>, StateError> {
        let image = match (self.find_document(id, [ATTRIBUTES, FILE_ATTRIBUTES])?, expiry) {
            (Some(document), Some(expiry)) => absent::as_expired(&document, &expiry.attribute),
            _ => self.images().find_tombstone(id)?.and_then(|tombstone| tombstone.image),
        };
        let Some(image) = image else { return Ok(None) };

        let schema = schema_of(self.collection());
        let mut values = absent::current_values(schema, &image);
        values.retain(|field, _| fields.contains(field));
        let absence = if image.is_expired {
            Absence::Expired
        } else {
            Absence::Missing
        };
        Ok(Some(GroupImage {
            id: id.to_owned(),
            etag: absent::etag(schema, &image),
            content_digest: image.content_digest,
            values,
            absence: absence.into(),
            ..GroupImage::default()
        }))
    }

    /// Returns the last job that the stored or missing image `id` has passed, and the values that a filter can test.
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn find_job_input(&self, id: &str) -> Result<Option<(u64, Values)>, StateError> {
        let fields = stored::filterable_field_ids(schema_of(self.collection()));
        if let Some(document) = self.find_document(id, fields)? {
            return Ok(Some((document.record.last_job_id, document.values)));
        }
        let image = self.images().find_tombstone(id)?.and_then(|tombstone| tombstone.image);
        let missing = image.filter(|image| !image.is_expired);
        Ok(missing.map(|image| (image.last_job_id, image.values)))
    }

    /// Returns a command that forgets the first images that went missing before `cutoff_micros` (Unix time).
    ///
    /// # Errors
    /// Fails if the stored data cannot be read.
    pub fn find_long_missing_images(&self, cutoff_micros: i64) -> Result<ExpireTombstones, StateError> {
        let uid = self.collection().uid();
        let range = keys::missing_since(uid, 0, 0)..keys::missing_since(uid, cutoff_micros, 0);

        let mut command = ExpireTombstones::default();
        for entry in self.view.table.range(range) {
            let key = keys::trailing_u64(&entry?.0)?;
            let tombstone = self.images().tombstone(key)?;
            // The images of a slot that is moving are left to the group that receives it.
            if tombstone.is_some_and(|tombstone| self.view.slots.is_writable(slot_of(&tombstone.id))) {
                command.absent_image_keys.push(key);
            }
            if command.absent_image_keys.len() == MAX_TOMBSTONES_PER_COMMAND {
                break;
            }
        }
        Ok(command)
    }

    /// Examines a batch of absent images from `first_key` on. Returns the tombstones of those in `slots` that match
    /// `filter`, and the `first_key` of the next batch, if there is one.
    ///
    /// # Errors
    /// Fails unless all `slots` are writable, or if the stored data cannot be read.
    pub fn find_matching_absent_images(
        &self,
        filter: &Filter,
        slots: &SlotSet,
        first_key: u64,
    ) -> Result<(Vec<Tombstone>, Option<u64>), StateError> {
        self.ensure_slots_writable(slots)?;

        let mut matching = Vec::new();
        let mut bytes = 0;
        let tombstones = scan_absent_images(&self.view.table, self.collection().uid(), first_key);
        for (examined_count, tombstone) in tombstones.enumerate() {
            let tombstone = tombstone?;
            if examined_count == MAX_BATCH_IMAGES || bytes >= MAX_BATCH_BYTES {
                return Ok((matching, Some(tombstone.key)));
            }
            if slots.contains(slot_of(&tombstone.id)) && self.absent_image_matches(filter, &tombstone) {
                bytes += tombstone.encoded_len();
                matching.push(tombstone);
            }
        }
        Ok((matching, None))
    }

    /// Returns the write that applies `update` to a missing image, or `None` if it changes nothing or exceeds `limits`.
    pub fn update_missing_image(
        &self,
        tombstone: Tombstone,
        update: &AttributeUpdate,
        limits: AttributeLimits,
    ) -> Option<UpsertRecord> {
        let schema = schema_of(self.collection());
        let image = tombstone.image.as_ref().filter(|image| !image.is_expired)?;
        let expected_etag = Some(absent::etag(schema, image));
        let write = tombstone_record(schema, tombstone);

        let old = ImageBeforeWrite {
            record: &StoredRecord::default(),
            values: &write.values,
        };
        let values = apply_update(old, update, limits).ok()?;
        (values != write.values).then(|| UpsertRecord {
            values,
            expected_etag,
            ..write
        })
    }

    fn absent_image_matches(&self, filter: &Filter, tombstone: &Tombstone) -> bool {
        // An expired image has lost its attributes, so a negated condition on one of them would match it by mistake.
        let image = tombstone.image.as_ref();
        let Some(image) = image.filter(|image| !image.is_expired || tests_only_ids(filter)) else {
            return false;
        };
        let attributes = values::filterable_attributes(schema_of(self.collection()), &image.values);
        matches(filter, &tombstone.id, &attributes)
    }
}

fn tests_only_ids(filter: &Filter) -> bool {
    match &filter.condition {
        None | Some(Condition::Ids(_)) => true,
        Some(Condition::AllOf(list) | Condition::AnyOf(list)) => list.filters.iter().all(tests_only_ids),
        Some(Condition::Not(filter)) => tests_only_ids(filter),
        Some(Condition::HasWords(text) | Condition::BeginsWith(text)) => text.attribute == ID_ATTRIBUTE,
        Some(_) => false,
    }
}
