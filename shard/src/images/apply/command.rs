//! Encodes commands for the Raft log, decodes their outcomes, and fingerprints requests so that retries are recognised.

use bytes::Bytes;
use omma_common::slot::slot_of;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{
    DeleteRecords, ImageCommand, ImageOutcome, ImageRefusal, PutMode, PutRecord, PutRecords,
};
use prost::Message;

use crate::images::store::etag::{hash_bytes, hash_client_data};
pub use crate::images::store::keys::RECORDS_PER_COMMAND;

/// Bits of an image's fingerprint within a part. The bits above hold the image's slot.
const PART_BITS: u32 = 52;

/// A command whose request id, if it has one, is unique within its collection.
pub(crate) fn new(request_id: &str, collection_uid: u64, command: Command) -> ImageCommand {
    ImageCommand {
        request_id: request_id.to_owned(),
        request_scope: 0,
        collection_uid,
        command: Some(command),
    }
}

/// Encodes a command for the log.
pub fn encode(request_id: &str, collection_uid: u64, command: Command) -> Bytes {
    new(request_id, collection_uid, command).encode_to_vec().into()
}

/// Decodes a command's outcome. This process's own state machine encoded it, so invalid bytes are a bug. They are reported
/// as a refusal.
pub fn decode_outcome(outcome: &Bytes) -> ImageOutcome {
    ImageOutcome::decode(outcome.clone()).unwrap_or_else(|_| refused(ImageRefusal::Invalid))
}

/// Fingerprint of a request, 16 bytes. It detects a request id that is reused for another request. It covers what
/// the caller has sent.
pub(in crate::images) fn fingerprint(command: &Command) -> Bytes {
    let mut hasher = blake3::Hasher::new();
    match command {
        Command::Put(put) => {
            hash_bytes(&mut hasher, b"put");
            put.records
                .iter()
                .for_each(|record| add_record(&mut hasher, put, record));
        }
        Command::Delete(delete) => {
            hash_bytes(&mut hasher, b"delete");
            delete.ids.iter().for_each(|id| add_deleted(&mut hasher, delete, id));
        }
        Command::Drop(_) => hash_bytes(&mut hasher, b"drop"),
        // These carry no request id.
        Command::StepSlots(_) | Command::Import(_) | Command::Purge(_) | Command::Forget(_) => {}
        Command::ForgetEvents(_) | Command::AdoptEvents(_) | Command::SetFields(_) => {}
    }
    Bytes::copy_from_slice(&hasher.finalize().as_bytes()[..16])
}

fn add_deleted(hasher: &mut blake3::Hasher, delete: &DeleteRecords, id: &str) {
    hash_bytes(hasher, id.as_bytes());
    if let Some(etag) = delete.expected_etags.get(id) {
        hash_bytes(hasher, etag.as_bytes());
    }
}

fn add_record(hasher: &mut blake3::Hasher, put: &PutRecords, record: &PutRecord) {
    hash_bytes(hasher, record.id.as_bytes());
    if !record.intent.is_empty() {
        return hash_bytes(hasher, &record.intent);
    }
    put.schema
        .iter()
        .for_each(|schema| hash_client_data(hasher, schema, &record.content_digest, &record.values));
    if record.mode() == PutMode::Update {
        hash_bytes(hasher, b"update");
    }
    if let Some(etag) = &record.expected_etag {
        hash_bytes(hasher, etag.as_bytes());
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
    hash_bytes(&mut hasher, kind);
    add_all(&mut hasher);
    let hash = hasher.finalize();
    let hash = hash
        .as_bytes()
        .first_chunk::<8>()
        .map_or(0, |bytes| u64::from_le_bytes(*bytes));
    (u64::from(slot_of(id)) << PART_BITS) | (hash >> (u64::BITS - PART_BITS))
}

/// The outcome of a command that was refused and had no effect.
pub(in crate::images) fn refused(why: ImageRefusal) -> ImageOutcome {
    ImageOutcome {
        refusal: why as i32,
        ..ImageOutcome::default()
    }
}

#[cfg(test)]
mod tests {
    use omma_common::schema::built_in::{ATTRIBUTES, THUMBNAIL};

    use super::*;
    use crate::images::tests::support::{FIRST, one_vector, put_in};

    fn put(change: impl FnOnce(&mut PutRecord)) -> Bytes {
        let values = [(FIRST, vec![1, 2, 3, 4].into()), (ATTRIBUTES, vec![5].into())].into();
        let mut record = PutRecord {
            id: "a".into(),
            values,
            content_digest: vec![7].into(),
            ..PutRecord::default()
        };
        change(&mut record);
        fingerprint(&put_in(one_vector(1), vec![record]))
    }

    fn set(record: &mut PutRecord, field: u32) {
        record.values.insert(field, vec![9; 4].into());
    }

    #[test]
    fn a_fingerprint_covers_exactly_what_the_caller_sent() {
        let base = put(|_| {});
        assert_eq!(
            put(|r| set(r, FIRST)),
            base,
            "a picture embedded elsewhere is the same picture"
        );
        assert_ne!(put(|r| r.id = "b".into()), base);
        assert_ne!(put(|r| r.content_digest = vec![8].into()), base);
        assert_ne!(put(|r| set(r, ATTRIBUTES)), base);
        assert_ne!(put(|r| r.set_mode(PutMode::Update)), base);
        assert_ne!(put(|r| r.expected_etag = Some(String::new())), base);
        assert_eq!(put(|r| set(r, THUMBNAIL)), base, "so is one with another thumbnail");
        let sent = put(|r| r.content_digest = Bytes::new());
        assert_ne!(sent, base);
        let other = put(|r| {
            r.content_digest = Bytes::new();
            set(r, FIRST);
        });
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
