//! Backups: reads snapshots of collections from the shard groups, and writes stored images back.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use omma_common::duplicates::marks;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{FIRST_VECTOR, GroupId, NodeId};
use omma_common::limits::{MAX_ATTRIBUTE_BYTES, MAX_ATTRIBUTES, MAX_ID_BYTES, MAX_VECTORS};
use omma_common::models::has_views;
use omma_common::slot::SLOTS;
use omma_common::{boxes, regions, vector};
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;
use prost_types::Timestamp;

use super::request_id::WriteId;
use super::validate;
use crate::cluster_map::map::{dimension, space_id};
use crate::cluster_map::{ClusterMap, Collection};
use crate::config::Limits;
use crate::context::Context;
use crate::router::call_leader;
use crate::router::moves::{by_group, repeat_if_moved};

/// Most images of one `RestoreImages` call.
const MAX_IMAGES: usize = 256;
/// Largest thumbnail. The encoder's have 256 × 1024 pixels at most, which take less even without compression.
const MAX_THUMBNAIL_BYTES: usize = 1 << 20;
const MICROS: i64 = 1_000_000;
/// The end of the year 9999, and of the range of a `Timestamp`.
const LAST_SECOND: i64 = 253_402_300_799;
/// Tolerated deviation of a stored embedding's length from 1.
const LENGTH_TOLERANCE: f32 = 1e-3;
/// Room for `omma.colours`, which a shard node adds after the attributes of a put were checked.
const ADDED_ATTRIBUTE_BYTES: usize = 1 << 10;

/// Names a snapshot on a replica, because coordinators keep no state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SnapshotToken {
    node: NodeId,
    group: GroupId,
    backup_id: u64,
}

impl SnapshotToken {
    fn write(self) -> String {
        format!("{:x}-{:x}-{:x}", self.node, self.group, self.backup_id)
    }

    fn read(token: &str) -> Result<Self, ApiError> {
        let read = || {
            let mut parts = token.splitn(3, '-');
            let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
            Some(Self { node: number()?, group: GroupId::try_from(number()?).ok()?, backup_id: number()? })
        };
        read().ok_or_else(|| ApiError::field("backup_token", "is not the token of a snapshot"))
    }
}

/// Takes the snapshots of all groups at once, so that they are from nearly the same moment.
pub(super) async fn begin(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::BeginBackupRequest>,
) -> Result<pb::BeginBackupResponse, ApiError> {
    let wanted = &request.group_ids;
    validate::at_most("group_ids", ["has", "entries"], wanted.len(), "slots", SLOTS.into())?;
    let mut map = map_without_moves(&context).await?;
    if let Some(unknown) = wanted.iter().find(|id| !map.groups.contains_key(id)) {
        return Err(ApiError::field("group_ids", format!("names group {unknown}, which does not exist")));
    }
    let groups = map.groups.keys().copied().filter(|id| wanted.is_empty() || wanted.contains(id));
    let group_backups = try_join_all(groups.map(|group| begin_group_backup(&context, &collection, group))).await?;
    let before = std::mem::replace(&mut map, map_without_moves(&context).await?);
    if before.last_move_id != map.last_move_id {
        return Err(moving());
    }
    // `collection` is from a cached map, which may lack the latest change of its settings, or a vector of the snapshots.
    let latest = map.collections.get(&collection.entry.name).filter(|c| c.entry.uid == collection.entry.uid);
    let Collection { entry, cluster_id, .. } = Collection::clone(latest.unwrap_or(&collection));
    Ok(pb::BeginBackupResponse { collection: Some(entry), map_epoch: before.epoch, group_backups, cluster_id })
}

/// The map, if no slots are moving. Images in moving slots could be in the snapshots of both groups, or of neither.
async fn map_without_moves(context: &Context) -> Result<Arc<ClusterMap>, ApiError> {
    let map = context.cluster().fresh_map(context.deadline).await?;
    if map.slot_moves.is_empty() { Ok(map) } else { Err(moving()) }
}

fn moving() -> ApiError {
    let text = "slots are moving between shard groups: begin the backup when `omma cluster moves` shows none";
    ApiError::new(Reason::SlotsMoved, text)
}

async fn begin_group_backup(
    context: &Context,
    collection: &Collection,
    group: GroupId,
) -> Result<pb::GroupBackup, ApiError> {
    let request = node::BeginGroupBackupRequest { header: Some(collection.header(group)) };
    let begun = call_leader(context.cluster(), group, context.deadline, request).await?;
    let node::BeginGroupBackupResponse { node_id, backup_id, applied_index, image_count } = begun;
    let backup_token = SnapshotToken { node: node_id, group, backup_id }.write();
    Ok(pb::GroupBackup { group_id: group, applied_index, image_count, backup_token })
}

pub(super) async fn read(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::ReadBackupRequest>,
) -> Result<pb::ReadBackupResponse, ApiError> {
    validate::token("backup_token", &request.backup_token)?;
    validate::token("page_token", &request.page_token)?;
    let SnapshotToken { node, group, backup_id } = SnapshotToken::read(&request.backup_token)?;
    let after_key = match request.page_token.as_str() {
        "" => 0,
        token => {
            token.parse().map_err(|_| ApiError::field("page_token", "is not from an earlier page of this snapshot"))?
        }
    };
    let map = context.cluster().map().await?;
    let gone = || {
        ApiError::new(Reason::BackupExpired, "the node with this snapshot is gone: begin the backup of the group again")
    };
    let client = context.cluster().nodes.get(map.address(node).ok_or_else(gone)?)?;
    let header = Some(collection.header(group));
    let request = node::ReadGroupBackupRequest { header, backup_id, after_key };
    let page = client.call(context.deadline, map.for_attempt(&request)).await.map_err(|failed| failed.error)?;
    let last = page.records.last().map(|r| r.key.to_string());
    let next_page_token = if page.done { String::new() } else { last.unwrap_or_default() };
    if page
        .records
        .iter()
        .flat_map(|r| &r.record)
        .flat_map(|r| r.embeddings.keys())
        .any(|id| *id > collection.last_vector_id)
    {
        return Err(ApiError::new(
            Reason::VectorNotFound,
            "the snapshot has a vector that this coordinator does not know yet",
        ));
    }
    let images = page
        .records
        .into_iter()
        .filter_map(|r| r.record)
        .map(|record| image(record, &collection.entry.vectors))
        .collect();
    Ok(pb::ReadBackupResponse { images, next_page_token })
}

/// Leaves out the embeddings of vectors that were dropped since the snapshot.
fn image(record: node::PutRecord, vectors: &[pb::NamedVector]) -> pb::BackupImage {
    let node::PutRecord { id, mut embeddings, attributes, content_digest, thumbnail, create_micros, .. } = record;
    let embedding = embeddings.remove(&FIRST_VECTOR).filter(|_| vectors.first().is_some_and(|v| v.id == FIRST_VECTOR));
    let named = |v: &pb::NamedVector| {
        Some(pb::BackupEmbedding { vector: v.name.clone(), values: embeddings.get(&v.id)?.to_vec() })
    };
    let embeddings = vectors.iter().filter_map(named).collect();
    let [embedding, content_digest, thumbnail] =
        [embedding.unwrap_or_default(), content_digest, thumbnail].map(|bytes| bytes.to_vec());
    // Kept as it is, even if it is no real time.
    let (seconds, nanos) = (create_micros.div_euclid(MICROS), (create_micros.rem_euclid(MICROS) * 1000) as i32);
    let create_time = (create_micros != 0).then_some(Timestamp { seconds, nanos });
    pb::BackupImage { id, embedding, embeddings, attributes, content_digest, thumbnail, create_time }
}

pub(super) async fn restore(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::RestoreImagesRequest>,
) -> Result<pb::RestoreImagesResponse, ApiError> {
    let write = &WriteId::new(&context, &request.collection, &request.request_id)?;
    validate::count("images", request.images.len(), "restored images", MAX_IMAGES)?;
    let (cluster, deadline, limits) = (context.cluster(), context.deadline, &stored(context.coordinator.limits));
    let checked = |(i, image)| record(&format!("images[{i}]"), image, &collection, limits);
    let records = request.images.iter().enumerate().map(checked).collect::<Result<Vec<_>, _>>()?;
    let (collection, records) = (&collection, &records);
    let send = |map: Arc<ClusterMap>| async move {
        let writes = by_group(&map, records.clone(), |record| &record.id).into_iter().map(|(group, records)| {
            let (header, request_id) = (Some(write.header(collection, group)), write.request_id.clone());
            call_leader(cluster, group, deadline, node::ImportRecordsRequest { header, records, request_id })
        });
        // A group that has written its records already repeats its answer. An unknown outcome ends the call.
        match try_join_all(writes).await {
            Err(moved) if moved.reason == Reason::SlotsMoved => Err(moved),
            written => Ok(written),
        }
    };
    repeat_if_moved(&context, 0, send).await??;
    Ok(pb::RestoreImagesResponse { restored_count: request.images.len() as u32 })
}

/// The limits of images that were stored before. Flags do not lower them: the images may be older than the flags.
fn stored(limits: Limits) -> Limits {
    let max_attribute_bytes = MAX_ATTRIBUTE_BYTES + ADDED_ATTRIBUTE_BYTES;
    Limits { max_id_bytes: MAX_ID_BYTES, max_attributes: MAX_ATTRIBUTES, max_attribute_bytes, ..limits }
}

/// The embeddings of an image by the ids of their vectors. They stay unchanged: normalising them again would change their last
/// bits.
fn embeddings(path: &str, image: &pb::BackupImage, collection: &Collection) -> Result<BTreeMap<u32, Bytes>, ApiError> {
    validate::at_most(
        &format!("{path}.embeddings"),
        ["has", "entries"],
        image.embeddings.len(),
        "vectors",
        MAX_VECTORS,
    )?;
    let mut checked = BTreeMap::new();
    let mut check = |field: String, vector: &pb::NamedVector, bytes: &[u8]| {
        let (values, dimension) =
            (vector::from_bytes(bytes).map_err(|e| ApiError::field(&field, e))?, dimension(vector));
        let has_regions = vector.regions || has_views(space_id(vector));
        let fits = |(has_whole, regions)| has_whole != vector.regions && (has_regions || regions == 0);
        let is_valid = |(place, embedding): (Option<_>, &[f32])| {
            let length = embedding.iter().map(|v| v * v).sum::<f32>().sqrt();
            (length - 1.0).abs() <= LENGTH_TOLERANCE && place.is_none_or(|place| boxes::check(place).is_ok())
        };
        if !regions::layout(values.len(), dimension).is_some_and(fits)
            || !regions::embeddings(&values, dimension).all(is_valid)
        {
            let problem = format!(
                "has {} numbers; embeddings of {dimension} with length 1 are needed, and valid boxes",
                values.len()
            );
            return Err(ApiError::bad_field(Reason::InvalidEmbedding, field, problem));
        }
        let earlier = checked.insert(vector.id, Bytes::copy_from_slice(bytes));
        earlier.map_or(Ok(()), |_| Err(ApiError::field(field, "is the second one of its vector")))
    };
    if !image.embedding.is_empty() {
        let field = format!("{path}.embedding");
        check(field.clone(), collection.first_vector(&field)?, &image.embedding)?;
    }
    for (i, named) in image.embeddings.iter().enumerate() {
        let field = format!("{path}.embeddings[{i}].vector");
        validate::collection_name(&field, &named.vector)?;
        check(format!("{path}.embeddings[{i}].values"), collection.vector(&field, &named.vector)?, &named.values)?;
    }
    Ok(checked)
}

fn record(
    path: &str,
    image: &pb::BackupImage,
    collection: &Collection,
    limits: &Limits,
) -> Result<node::PutRecord, ApiError> {
    validate::new_id(&format!("{path}.id"), &image.id, limits)?;
    let (digest, thumbnail) = (image.content_digest.len(), image.thumbnail.len());
    validate::bytes_at_most(&format!("{path}.content_digest"), digest, "digest bytes", blake3::OUT_LEN)?;
    validate::bytes_at_most(&format!("{path}.thumbnail"), thumbnail, "thumbnail bytes", MAX_THUMBNAIL_BYTES)?;
    if (1..blake3::OUT_LEN).contains(&digest) {
        let problem = format!("has {digest} bytes; a digest has {}", blake3::OUT_LEN);
        return Err(ApiError::field(format!("{path}.content_digest"), problem));
    }
    if image.create_time.is_some_and(|time| time.seconds > LAST_SECOND) {
        return Err(ApiError::field(format!("{path}.create_time"), "is after the year 9999"));
    }
    let (field, mut own) = (format!("{path}.attributes"), image.attributes.clone());
    validate::of_file(&field, &omma_common::file_attributes::split(&mut own))?;
    let marked =
        marks::split(&mut own).into_iter().map(|(name, value)| name.len() + prost::Message::encoded_len(&value));
    validate::bytes_at_most(&field, marked.sum(), "bytes about duplicates", marks::MAX_BYTES)?;
    validate::attributes(&field, &own, limits)?;
    Ok(node::PutRecord {
        id: image.id.clone(),
        embeddings: embeddings(path, image, collection)?,
        attributes: image.attributes.clone(),
        content_digest: image.content_digest.clone().into(),
        thumbnail: image.thumbnail.clone().into(),
        create_micros: image
            .create_time
            .map_or(0, |time| time.seconds.saturating_mul(MICROS).saturating_add(i64::from(time.nanos) / 1000).max(0)),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_read_back() {
        let token = SnapshotToken { node: u64::MAX, group: 7, backup_id: 12 };
        assert_eq!(SnapshotToken::read(&token.write()).unwrap(), token);
        for bad in ["", "1-2", "1-2-x", "1-2-3-4", "1-fffffffff-3"] {
            assert!(SnapshotToken::read(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn invalid_images_are_not_restored() {
        let read = |image: &pb::BackupImage| {
            record("images[0]", image, &validate::tests::collection(2), &stored(Limits::default()))
        };
        let image = |values: &[f32]| pb::BackupImage {
            id: "a".into(),
            embedding: vector::to_bytes(values).to_vec(),
            ..Default::default()
        };
        let kept = read(&image(&[0.6, 0.800_01])).unwrap();
        assert_eq!(kept.embeddings[&1], vector::to_bytes(&[0.6, 0.800_01]));
        for bad in [&[0.6, 0.9][..], &[1.0], &[f32::NAN, 1.0], &[0.0, 0.0]] {
            assert_eq!(read(&image(bad)).unwrap_err().reason, Reason::InvalidEmbedding, "{bad:?}");
        }
        let nameless = pb::BackupImage { id: String::new(), ..image(&[0.6, 0.8]) };
        let late =
            pb::BackupImage { create_time: Some(Timestamp { seconds: 1 << 62, nanos: 0 }), ..image(&[0.6, 0.8]) };
        let short_digest = pb::BackupImage { content_digest: vec![1], ..image(&[0.6, 0.8]) };
        assert!([nameless, late, short_digest].iter().all(|image| read(image).is_err()));
        let value = pb::AttributeValue { kind: Some(pb::attribute_value::Kind::BoolValue(true)) };
        let attributes = (0..65).map(|n| (n.to_string(), value.clone())).collect();
        let error = read(&pb::BackupImage { attributes, ..image(&[0.6, 0.8]) }).unwrap_err();
        assert_eq!(error.fields[0].0, "images[0].attributes");
        // Stored before this limit existed.
        let strings = pb::StringList { values: vec!["x".to_owned(); 1_000] };
        let list = pb::AttributeValue { kind: Some(pb::attribute_value::Kind::StringListValue(strings)) };
        read(&pb::BackupImage { attributes: [("tags".to_owned(), list)].into(), ..image(&[0.6, 0.8]) }).unwrap();
    }
}
