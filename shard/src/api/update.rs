//! Updates of attributes. They are records of a put, so retries, moves and events treat both alike.

use bytes::Bytes;
use omma_common::deadline::Deadline;
use omma_common::file_attributes::retain_kept;
use omma_proto::internal::v1::{UpsertImagesRequest, UpsertImagesResponse, UpsertRecord, UpsertRecords};
use omma_proto::v1::AttributeUpdate;
use prost::Message;

use super::shard_api::{ApiResult, ShardApi};
use super::write_result::{failure, result};
use crate::node::propose::put_of;
use crate::node::put::Put;

/// Takes the updates out of a request.
pub(super) fn records(request: &mut UpsertImagesRequest) -> Vec<UpsertRecord> {
    let keep_gps = request.header.as_ref().is_some_and(|header| header.keep_gps);
    let record = |mut update: AttributeUpdate| {
        let intent = Bytes::copy_from_slice(&blake3::hash(&update.encode_to_vec()).as_bytes()[..16]);
        retain_kept(&mut update.file_attributes, keep_gps);
        let id = std::mem::take(&mut update.id);
        let etag = std::mem::take(&mut update.if_match);
        let expected_etag = (!etag.is_empty()).then_some(etag);
        UpsertRecord {
            id,
            intent,
            expected_etag,
            update: Some(update),
            ..UpsertRecord::default()
        }
    };
    request.updates.drain(..).map(record).collect()
}

/// As much of a record as it takes to recognise a retry, and to answer it.
pub(super) fn outline(
    UpsertRecord {
        id,
        intent,
        expected_etag,
        ..
    }: &UpsertRecord,
) -> UpsertRecord {
    UpsertRecord {
        id: id.clone(),
        intent: intent.clone(),
        expected_etag: expected_etag.clone(),
        ..UpsertRecord::default()
    }
}

impl ShardApi {
    pub(super) async fn update(
        &self,
        request: UpsertImagesRequest,
        records: Vec<UpsertRecord>,
        deadline: Deadline,
    ) -> ApiResult<UpsertImagesResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        self.node.check_has_space(&shard)?;
        let outlines = Vec::from_iter(records.iter().map(outline));
        let command = UpsertRecords {
            limits: request.limits,
            ..put_of(&header, records)
        };
        let put = Put {
            header: &header,
            request_id: &request.request_id,
            command,
            condition: None,
        };
        let (outcome, applied_index) = self.node.propose_upsert(&shard, put, deadline).await?;
        let results = outlines
            .into_iter()
            .enumerate()
            .map(|(at, record)| match outcome.effects.get(at) {
                Some(effect) => result(&header, &record, *effect, &outcome),
                None => failure(record.id, &self.node.too_many_events()),
            });
        Ok(UpsertImagesResponse {
            results: results.collect(),
            applied_index,
        })
    }
}
