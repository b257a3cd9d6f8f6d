//! Reads by id.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use omma_common::file_attributes::{Attributes, split};
use omma_common::ids::VectorId;
use omma_common::slot::slot_of;
use omma_proto::v1::{AttributeValue, Image};

use crate::format::damaged;
use crate::group::state_machine::StateError;
use crate::images::colours::COLOURS;
use crate::images::persist::images::{ImageFields, Images};
use crate::images::persist::keys::RecordKey;
use crate::images::persist::records::{key_of, record};
use crate::images::state::ImageState;

/// The stored data of a picture. With these it need not be encoded again.
#[derive(Debug, Clone, Default)]
pub struct StoredPicture {
    /// BLAKE3-256 of its bytes.
    pub content_digest: Bytes,
    /// Packed, of unit length.
    pub embeddings: BTreeMap<VectorId, Bytes>,
    /// Empty if the image has no thumbnail.
    pub thumbnail: Bytes,
    /// Value of the attribute [`COLOURS`]; `None` for images from before this attribute existed.
    pub colours: Option<AttributeValue>,
    /// What its file knows.
    pub file_attributes: Attributes,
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
        let images = Images::view(&self.data().table, uid)?;
        key_of(&images.table, uid, id)?.map(|key| image_with_id(&images, id, key, parts)).transpose()
    }

    /// The stored data of an image's picture; `None` unless that has this `content_digest`.
    pub fn stored(&self, uid: u64, id: &str, content_digest: &[u8]) -> Result<Option<StoredPicture>, StateError> {
        let images = Images::view(&self.data().table, uid)?;
        let Some(key) = key_of(&images.table, uid, id)? else { return Ok(None) };
        let stored = record(&images.table, uid, key)?.filter(|stored| stored.content_digest == content_digest);
        Ok(stored.map(|stored| images.whole(key, stored)).transpose()?.map(|mut whole| StoredPicture {
            content_digest: whole.content_digest,
            embeddings: whole.embeddings,
            thumbnail: whole.thumbnail,
            file_attributes: split(&mut whole.attributes),
            colours: whole.attributes.remove(COLOURS),
        }))
    }
}

/// The image to which `images` map this id and key.
pub(super) fn image_with_id(
    images: &Images,
    id: &str,
    key: RecordKey,
    parts: ImageFields,
) -> Result<Image, StateError> {
    let missing = || damaged(&format!("record of image {id:?}"), "its id points to a record that does not exist");
    images.image(key, parts)?.ok_or_else(missing)
}
