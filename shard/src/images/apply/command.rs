//! Encodes commands for the Raft log, decodes their outcomes, and fingerprints requests so that retries are recognised.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use omma_common::duplicates::marks;
use omma_common::file_attributes;
use omma_common::ids::{FIRST_VECTOR, VectorId};
use omma_common::projection::{is_supplied, source_of};
use omma_common::slot::slot_of;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{
    DeleteRecords, ImageCommand, ImageOutcome, ImageRefusal, PutRecord, PutRecords, StoredVector, VectorSet,
};
use omma_proto::v1::{AttributeValue, NamedVector};
use prost::Message;

use crate::images::colours::COLOURS;
pub use crate::images::persist::keys::RECORDS_PER_COMMAND;

/// Bits of an image's fingerprint within a part. The bits above hold the image's slot.
const PART_BITS: u32 = 52;

/// A command whose request id, if it has one, is unique within its collection.
pub(crate) fn new(request_id: &str, collection_uid: u64, command: Command) -> ImageCommand {
    ImageCommand { request_id: request_id.to_owned(), request_scope: 0, collection_uid, command: Some(command) }
}

/// Encodes a command for the log.
pub fn encode(request_id: &str, collection_uid: u64, command: Command) -> Bytes {
    new(request_id, collection_uid, command).encode_to_vec().into()
}

/// A collection's named vectors as commands have them. `last_id` is the highest id that one of them has ever had.
pub fn vector_set(vectors: &[NamedVector], last_id: VectorId) -> VectorSet {
    let stored = |vector: &NamedVector| {
        let dimension = vector.vector_space.as_ref().map_or(0, |space| space.dimension);
        let source_id = source_of(vector, vectors).map_or(0, |source| source.id);
        (vector.id, StoredVector { dimension, is_supplied: is_supplied(vector), source_id, ..StoredVector::default() })
    };
    VectorSet { last_id, vectors: vectors.iter().map(stored).collect() }
}

/// The vectors of a collection that has only ever had one, of a model.
pub fn one_vector(dimension: u32) -> Option<VectorSet> {
    Some(VectorSet {
        last_id: FIRST_VECTOR,
        vectors: [(FIRST_VECTOR, StoredVector { dimension, ..Default::default() })].into(),
    })
}

/// Decodes a command's outcome. This process's own state machine encoded it, so invalid bytes are a bug. They are reported
/// as a refusal.
pub fn decode_outcome(outcome: &Bytes) -> ImageOutcome {
    ImageOutcome::decode(outcome.clone()).unwrap_or_else(|_| refused(ImageRefusal::Invalid))
}

/// Fingerprint of a request, 16 bytes. It detects a request id that is reused for another request. An embedding counts
/// only if the caller sent it: two leaders may embed one picture with a different last bit.
pub(in crate::images) fn fingerprint(command: &Command) -> Bytes {
    let mut hasher = blake3::Hasher::new();
    match command {
        Command::Put(put) => {
            add(&mut hasher, b"put");
            put.records.iter().for_each(|record| add_record(&mut hasher, put, record));
        }
        Command::Delete(delete) => {
            add(&mut hasher, b"delete");
            delete.ids.iter().for_each(|id| add_deleted(&mut hasher, delete, id));
        }
        Command::Drop(_) => add(&mut hasher, b"drop"),
        // These carry no request id.
        Command::StepSlots(_) | Command::Import(_) | Command::Purge(_) | Command::Forget(_) => {}
        Command::ForgetEvents(_) | Command::AdoptEvents(_) => {}
    }
    Bytes::copy_from_slice(&hasher.finalize().as_bytes()[..16])
}

fn add(hasher: &mut blake3::Hasher, bytes: &[u8]) {
    hasher.update(&(bytes.len() as u64).to_le_bytes()).update(bytes);
}

fn add_deleted(hasher: &mut blake3::Hasher, delete: &DeleteRecords, id: &str) {
    add(hasher, id.as_bytes());
    if let Some(etag) = delete.expected_etags.get(id) {
        add(hasher, etag.as_bytes());
    }
}

fn add_record(hasher: &mut blake3::Hasher, put: &PutRecords, record: &PutRecord) {
    add(hasher, record.id.as_bytes());
    let is_sent = |id| put.vectors.as_ref().is_some_and(|set| is_sent(&record.content_digest, &set.vectors, id));
    let sent = record.embeddings.iter().filter(|(id, _)| is_sent(id)).map(|(_, embedding)| embedding);
    add_sent(hasher, &record.content_digest, sent, &record.attributes);
    if record.amends {
        add(hasher, b"amends");
    }
    if let Some(mark) = &record.mark {
        add(hasher, &mark.encode_to_vec());
    }
    if let Some(etag) = &record.expected_etag {
        add(hasher, etag.as_bytes());
    }
}

/// Whether an image's embedding of vector `id` is from a client. If not, the cluster has computed it.
pub(super) fn is_sent(content_digest: &[u8], vectors: &BTreeMap<VectorId, StoredVector>, id: &VectorId) -> bool {
    let (is_supplied, is_derived) = vectors.get(id).map_or((false, false), |v| (v.is_supplied, v.source_id != 0));
    !is_derived && (content_digest.is_empty() || is_supplied)
}

/// Adds what a client has sent of an image: its picture, its embeddings and its attributes. The ids of vectors are left out,
/// because a restore may change them.
pub(super) fn add_sent<'a>(
    hasher: &mut blake3::Hasher,
    content_digest: &[u8],
    embeddings: impl Iterator<Item = &'a Bytes> + Clone,
    attributes: &BTreeMap<String, AttributeValue>,
) {
    add(hasher, content_digest);
    hasher.update(&embeddings.clone().map(|embedding| embedding.len() as u64).sum::<u64>().to_le_bytes());
    embeddings.for_each(|embedding| _ = hasher.update(embedding));
    // Two leaders may see slightly different colours, too, and read more or less of the file.
    let mut attributes = Cow::Borrowed(attributes);
    if attributes.contains_key(file_attributes::RESERVED) {
        file_attributes::split(attributes.to_mut());
    }
    let sent = attributes.iter().filter(|(name, _)| *name != COLOURS && !name.starts_with(marks::RESERVED));
    add(hasher, &sent.clone().count().to_le_bytes());
    for (name, value) in sent {
        add(hasher, name.as_bytes());
        add(hasher, &value.encode_to_vec());
    }
}

/// The slot in a part that [`parts`] computed.
pub(in crate::images) fn slot_of_part(part: u64) -> u16 {
    (part >> PART_BITS) as u16
}

/// One number for each image of a request: its slot, then a fingerprint as in [`fingerprint`]. So a retry is recognised
/// after its images have moved to different groups.
pub(in crate::images) fn parts(command: &Command) -> Vec<u64> {
    match command {
        Command::Put(put) => {
            let of = |record: &PutRecord| part(b"put", &record.id, |hasher| add_record(hasher, put, record));
            put.records.iter().map(of).collect()
        }
        Command::Delete(delete) => {
            let of = |id: &String| part(b"delete", id, |hasher| add_deleted(hasher, delete, id));
            delete.ids.iter().map(of).collect()
        }
        _ => Vec::new(),
    }
}

fn part(kind: &[u8], id: &str, add_all: impl Fn(&mut blake3::Hasher)) -> u64 {
    let mut hasher = blake3::Hasher::new();
    add(&mut hasher, kind);
    add_all(&mut hasher);
    let hash = hasher.finalize();
    let hash = hash.as_bytes().first_chunk::<8>().map_or(0, |bytes| u64::from_le_bytes(*bytes));
    (u64::from(slot_of(id)) << PART_BITS) | (hash >> (u64::BITS - PART_BITS))
}

/// The outcome of a command that was refused and had no effect.
pub(in crate::images) fn refused(why: ImageRefusal) -> ImageOutcome {
    ImageOutcome { refusal: why as i32, ..ImageOutcome::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::images::colours::{self, add_colours};

    fn put(change: impl FnOnce(&mut PutRecord)) -> Bytes {
        let mut record = PutRecord {
            id: "a".into(),
            embeddings: [(1, vec![1, 2, 3, 4].into())].into(),
            content_digest: vec![7].into(),
            attributes: [("k".to_owned(), AttributeValue::default())].into(),
            ..PutRecord::default()
        };
        change(&mut record);
        fingerprint(&Command::Put(PutRecords {
            vectors: one_vector(1),
            records: vec![record],
            ..PutRecords::default()
        }))
    }

    #[test]
    fn a_fingerprint_covers_exactly_what_the_caller_sent() {
        let base = put(|_| {});
        assert_eq!(
            put(|r| r.embeddings = [(1, vec![9; 4].into())].into()),
            base,
            "a picture embedded elsewhere is the same picture"
        );
        assert_ne!(put(|r| r.id = "b".into()), base);
        assert_ne!(put(|r| r.content_digest = vec![8].into()), base);
        assert_ne!(put(|r| r.attributes.clear()), base);
        assert_ne!(put(|r| r.expected_etag = Some(String::new())), base);
        assert_eq!(put(|r| add_colours(&mut r.attributes, Some(colours::value(&["red"])))), base, "so are its colours");
        let sent = put(|r| r.content_digest = Bytes::new());
        assert_ne!(sent, base);
        let other = put(|r| (r.content_digest, r.embeddings) = (Bytes::new(), [(1, vec![9; 4].into())].into()));
        assert_ne!(other, sent);
        let delete = |ids: &[&str]| {
            fingerprint(&Command::Delete(DeleteRecords {
                ids: ids.iter().map(|id| (*id).to_owned()).collect(),
                ..Default::default()
            }))
        };
        assert_ne!(delete(&["a", "b"]), delete(&["ab"]));
        assert_ne!(delete(&["a"]), base);
    }
}
