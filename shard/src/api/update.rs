//! Handles attribute updates. An update is replicated as a special upsert record, so updates and upserts share the code
//! for retries, resharding and subscription events.
//!
//! A *subscription* is a stored query, which generates an *event* for each written image that matches it.

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::file_attributes::apply_gps_setting;
use omma_proto::v1::AttributeUpdate;
use omma_proto_internal::v1::{UpsertImagesRequest, UpsertImagesResponse, UpsertRecord, UpsertRecords};
use prost::Message;

use super::shard_api::{ApiResult, ShardApi};
use super::write_result;
use crate::jobs;
use crate::replicas::propose::build_upsert;
use crate::upsert::Upsert;

/// The length of an update's fingerprint: a truncated hash by which a retry of the same update is recognized.
const FINGERPRINT_BYTES: usize = 16;

/// Removes the updates from a request, and converts them into records.
pub(super) fn take_records(request: &mut UpsertImagesRequest) -> Vec<UpsertRecord> {
    if request.updates.is_empty() {
        return Vec::new();
    }

    let mut fingerprints = std::mem::take(&mut request.request_fingerprints).into_iter();
    let keep_gps = request.header.as_ref().is_some_and(|header| header.keep_gps);
    let record = |mut update: AttributeUpdate| {
        // A request without fingerprints is only retried by the coordinator, which sends the same update again.
        let request_fingerprint = fingerprints.next().unwrap_or_else(|| {
            let digest = blake3::hash(&update.encode_to_vec());
            Bytes::copy_from_slice(&digest.as_bytes()[..FINGERPRINT_BYTES])
        });
        // Remove GPS coordinates, unless the collection is configured to store them.
        apply_gps_setting(&mut update.file_attributes, keep_gps);
        let id = std::mem::take(&mut update.id);
        let etag = std::mem::take(&mut update.if_match);
        let expected_etag = (!etag.is_empty()).then_some(etag);
        UpsertRecord {
            id,
            request_fingerprint,
            expected_etag,
            external_version: update.external_version.take(),
            update: Some(update),
            ..UpsertRecord::default()
        }
    };
    request.updates.drain(..).map(record).collect()
}

/// Returns a copy of `record` with only the fields that are needed to recognize a retry and to build its result.
pub(super) fn replay_record(record: &UpsertRecord) -> UpsertRecord {
    UpsertRecord {
        id: record.id.clone(),
        request_fingerprint: record.request_fingerprint.clone(),
        expected_etag: record.expected_etag.clone(),
        ..UpsertRecord::default()
    }
}

impl ShardApi {
    pub(super) async fn update(
        &self,
        request: UpsertImagesRequest,
        mut records: Vec<UpsertRecord>,
        deadline: Deadline,
    ) -> ApiResult<UpsertImagesResponse> {
        let (replica, header) = self.writable_replica(request.header)?;
        self.node.admission.check_disk_and_memory(&replica)?;
        let header = jobs::order_write(&self.node, &replica, header, &mut records, deadline).await?;

        let replay_records: Vec<_> = records.iter().map(replay_record).collect();
        let command = UpsertRecords {
            limits: request.limits,
            ..build_upsert(&header, records)
        };
        let upsert = Upsert {
            header: &header,
            request_id: &request.request_id,
            command,
            condition: None,
        };
        let (outcome, applied_index) = self.node.upserter.propose(&replica, upsert, deadline).await?;

        // `outcome.effects` says what happened to each proposed record. If the request reached the limit on
        // subscription events, its last records were not proposed. They have no entry, and get an error.
        let results =
            replay_records
                .into_iter()
                .enumerate()
                .map(|(position, record)| match outcome.effects.get(position) {
                    Some(effect) => write_result::from_effect(&header, &record, *effect, &outcome),
                    None => write_result::from_error(record.id, &self.node.upserter.event_limit_error()),
                });
        Ok(UpsertImagesResponse {
            results: results.collect(),
            applied_index: applied_index.0,
        })
    }
}
