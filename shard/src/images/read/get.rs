//! Reads by id.

use std::sync::Arc;

use bytes::Bytes;
use omma_common::slot::slot_of;
use omma_proto::v1::{AttributeValue, Image};

use crate::format::damaged;
use crate::group::state_machine::StateError;
use crate::images::colours::COLOURS;
use crate::images::persist::keys::RecordKey;
use crate::images::persist::records::{ImageFields, embedding, image, key_of, record, thumbnail};
use crate::images::replica_data::ReplicaData;
use crate::images::state::ImageState;
use crate::store::TableView;

/// The stored data of a picture. With these it need not be encoded again.
#[derive(Debug, Clone)]
pub struct StoredPicture {
    /// BLAKE3-256 of its bytes.
    pub content_digest: Vec<u8>,
    /// Unit length.
    pub embedding: Vec<f32>,
    /// Empty if the image has no thumbnail.
    pub thumbnail: Bytes,
    /// Value of the attribute [`COLOURS`]; `None` for images from before this attribute existed.
    pub colours: Option<AttributeValue>,
}

impl ImageState {
    /// Checks that the group serves the slots of all `ids`. Call this before a read. The returned function tells after
    /// the read whether the group has served them ever since.
    pub fn serves(&self, ids: &[String]) -> Result<impl Fn() -> bool + use<>, StateError> {
        let (state, data) = (self.clone(), self.data());
        let (version, slots) = (data.slots_version.now(), data.slots());
        let are_still_served =
            move || data.slots_version.is_unchanged_since(version) && Arc::ptr_eq(&data, &state.data());
        let served = are_still_served() && ids.iter().all(|id| slots.is_readable(slot_of(id)));
        served.then_some(are_still_served).ok_or(StateError::SlotsMoved)
    }

    /// Whether images with these `ids` can be written now. This only avoids useless work: the decision is made when the
    /// command is applied.
    pub fn may_write(&self, ids: &[String]) -> bool {
        let slots = self.data().slots();
        ids.iter().all(|id| slots.is_writable(slot_of(id)))
    }

    /// The image with this id; `None` if there is none.
    pub fn get(&self, uid: u64, id: &str, parts: ImageFields) -> Result<Option<Image>, StateError> {
        let data = self.data();
        let table = data.table.view();
        data.collections.to_read(uid)?;
        let key = key_of(&table, uid, id)?;
        key.map(|key| image_with_id(&data, &table, uid, (id, key), parts)).transpose()
    }

    /// The stored data of a picture; `None` if there is no such image, or if it was put as an embedding.
    pub fn stored(&self, uid: u64, id: &str) -> Result<Option<StoredPicture>, StateError> {
        let data = self.data();
        let table = data.table.view();
        data.collections.to_read(uid)?;
        let Some(key) = key_of(&table, uid, id)? else { return Ok(None) };
        let (record, embedding) = (record(&table, uid, key)?, embedding(&table, uid, key)?);
        let (Some(mut record), Some(embedding)) = (record, embedding) else { return Ok(None) };
        if record.content_digest.is_empty() {
            return Ok(None);
        }
        Ok(Some(StoredPicture {
            content_digest: record.content_digest.into(),
            embedding,
            thumbnail: thumbnail(&table, uid, key)?,
            colours: record.attributes.remove(COLOURS),
        }))
    }
}

/// The image to which `table` maps this id and key.
pub(super) fn image_with_id(
    data: &ReplicaData,
    table: &TableView,
    uid: u64,
    (id, key): (&str, RecordKey),
    parts: ImageFields,
) -> Result<Image, StateError> {
    if let Some(image) = image(table, uid, key, parts)? {
        return Ok(image);
    }
    // This is no damage if the collection was deleted meanwhile: its records are removed one by one.
    data.collections.to_read(uid)?;
    Err(damaged(&format!("record of image {id:?}"), "its id points to a record that does not exist"))
}
