//! Finds the images that lack a named vector, for the job that fills it.

use bytes::Bytes;
use omma_common::file_attributes;
use omma_common::ids::VectorId;
use omma_common::slot::{SlotSet, slot_of};
use omma_proto::v1::BoundingBox;

use crate::group::state_machine::StateError;
use crate::images::persist::embeddings::EmbeddingPlace;
use crate::images::persist::images::Images;
use crate::images::persist::keys::RecordKey;
use crate::images::persist::records::{records_from, thumbnail};
use crate::images::state::ImageState;

/// Most records that one call scans after its cursor.
const MAX_SCANNED: usize = 20_000;
/// A call ends once its inputs have this many bytes.
const MAX_BYTES: usize = 16 << 20;

/// What the embedding of a record is computed from.
#[derive(Debug, Clone)]
pub struct FillInput {
    /// The image's id.
    pub id: String,
    /// The record's key.
    pub key: u64,
    /// Its thumbnail, or for a projection its embeddings of the source. Not empty.
    pub bytes: Bytes,
    /// Those that the sender of the picture has named.
    pub boxes: Vec<BoundingBox>,
}

/// Some of the images that lack a vector.
#[derive(Debug, Default)]
pub struct Lacking {
    /// Those that have one, in the order of their keys.
    pub inputs: Vec<FillInput>,
    /// How many without a thumbnail were passed over.
    pub passed_over: u64,
    /// Key of the last record that was scanned.
    pub cursor: u64,
    /// No record follows.
    pub is_end: bool,
    /// All images that lack the vector, wherever they are. Before the end, those of other slots may count, too.
    pub total: u64,
}

impl ImageState {
    /// Finds up to `most` images of `slots` that lack `vector`, among the records with keys above `cursor`.
    pub fn lacking(
        &self,
        uid: u64,
        vector: VectorId,
        slots: &SlotSet,
        cursor: u64,
        most: usize,
    ) -> Result<Lacking, StateError> {
        let data = self.data();
        let (Images { table, collection }, has_others) =
            (Images::view(&data.table, uid)?, data.slots().holds_records_outside(slots));
        let filled = collection.vectors.get(&vector).ok_or(StateError::VectorDropped)?;
        let embedding = |vector, record| EmbeddingPlace { uid, vector, record }.read(&table);
        // An image gets a projection together with its source.
        let source = collection.vectors.get(&filled.source_id);
        let lacks = |record: RecordKey, id: &str| {
            let lacks = slots.contains(slot_of(id)) && embedding(vector, record)?.is_none();
            Ok::<_, StateError>(lacks && (source.is_none() || embedding(filled.source_id, record)?.is_some()))
        };
        let total =
            source.map_or(collection.image_count, |source| source.image_count).saturating_sub(filled.image_count);
        let (mut found, mut bytes) = (Lacking { cursor, is_end: true, total, ..Lacking::default() }, 0);
        if total == 0 {
            return Ok(found);
        }
        for (scanned, entry) in records_from(&table, uid, cursor.saturating_add(1)).enumerate() {
            if found.inputs.len() >= most || bytes > MAX_BYTES || scanned == MAX_SCANNED {
                return Ok(Lacking { is_end: false, ..found });
            }
            let (key, mut record) = entry?;
            found.cursor = key;
            if lacks(key, &record.id)? {
                let own = match source {
                    Some(_) => embedding(filled.source_id, key)?.unwrap_or_default().values,
                    None => thumbnail(&table, uid, key)?,
                };
                bytes += own.len();
                found.passed_over += u64::from(own.is_empty());
                let boxes = file_attributes::boxes(&file_attributes::split(&mut record.attributes));
                found.inputs.extend((!own.is_empty()).then_some(FillInput { id: record.id, key, bytes: own, boxes }));
            }
        }
        // While slots move, the counts include the images of another group.
        if has_others && total > found.inputs.len() as u64 {
            found.total = 0;
            for entry in records_from(&table, uid, 0) {
                let (key, record) = entry?;
                found.total += u64::from(lacks(key, &record.id)?);
            }
        }
        Ok(found)
    }

    /// Checks that images of all `slots` can be written. The returned function checks that this has held ever since.
    pub fn owns(&self, slots: &SlotSet) -> Result<impl Fn() -> Result<(), StateError> + use<>, StateError> {
        let (state, data) = (self.clone(), self.data());
        let (version, states) = (data.slots_version.now(), data.slots());
        let is_owned = slots.iter().all(|slot| states.is_writable(slot));
        // A job keeps this for long, and must not keep a replica's old generation open.
        let (generation, check) = (data.generation, |holds: bool| holds.then_some(()).ok_or(StateError::SlotsMoved));
        check(is_owned)?;
        Ok(move || {
            let data = state.data();
            check(data.generation == generation && data.slots_version.is_unchanged_since(version))
        })
    }
}
