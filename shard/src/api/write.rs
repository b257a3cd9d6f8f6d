//! Writes. The images of a put become records, and the records become one command in the Raft log. Only the leader has
//! the pictures encoded, so that all replicas store the same values.

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_encoder::Flow;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{
    DeleteImagesRequest, DeleteImagesResponse, DeleteRecords, DropCollectionRequest, DropCollectionResponse,
    DropRecords, ImageOutcome, ImageRejection, UpsertImagesRequest, UpsertImagesResponse, UpsertRecord, UpsertRecords,
};
use omma_proto::v1::new_image::Data;

use super::batch::Batch;
use super::shard_api::{ApiResult, ShardApi};
use super::{group_commit, write_result};
use crate::features::on_write::RecordBuilder;
use crate::group::GroupError;
use crate::group::state_machine::StateError;
use crate::images::command::RECORDS_PER_COMMAND;
use crate::images::schema_of;
use crate::node::propose::{command_for, put_of, rejection};
use crate::node::put::Put;

impl ShardApi {
    pub(super) async fn put(
        &self,
        request: UpsertImagesRequest,
        deadline: Deadline,
    ) -> ApiResult<UpsertImagesResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        self.node
            .check_can_store(&shard, header.collection_uid, deadline)
            .await?;
        if request.images.len() > RECORDS_PER_COMMAND {
            return Err(ApiError::field(
                "images",
                format!("must have at most {RECORDS_PER_COMMAND} entries"),
            ));
        }
        let ids: Vec<String> = request.images.iter().map(|i| i.id.clone()).collect();
        if !shard.state.may_write(&ids) {
            return Err(StateError::SlotsMoved.into());
        }
        // The command would be refused, too, but only after its pictures are encoded.
        if shard
            .state
            .collection(header.collection_uid)
            .is_some_and(|c| schema_of(&c).last_id > header.last_field_id)
        {
            return Err(rejection(ImageRejection::StaleSchema, header.collection_uid));
        }
        let flow = Flow {
            client: request.client,
            urgent: false,
        };
        let encodes = request.images.iter().any(|i| matches!(i.data, Some(Data::Content(_))));
        let builder = RecordBuilder {
            node: &self.node,
            state: &shard.state,
            header: &header,
            flow,
            deadline: deadline.for_parts(),
        };
        let batch = Batch::prepare(&builder, request.images).await?;
        let is_partial = batch.unfinished().is_some();
        let Batch {
            records: prepared,
            duplicates,
        } = batch;
        if encodes {
            group_commit::delay(self.node.encoder.backlog(flow), builder.deadline).await;
        }
        let mut intents = request.intents.into_iter();
        let records = Vec::from_iter(prepared.iter().zip(duplicates).filter_map(|(record, found)| {
            let intent = intents.next().unwrap_or_default();
            Some(UpsertRecord {
                intent,
                duplicates: found.duplicates,
                duplicates_incomplete: found.incomplete,
                ..record.as_ref().ok()?.clone()
            })
        }));
        let (outcome, applied_index) = match records.is_empty() {
            true => (ImageOutcome::default(), shard.replica.status().applied),
            false => {
                let command = UpsertRecords {
                    is_partial,
                    ..put_of(&header, records)
                };
                let put = Put {
                    header: &header,
                    request_id: &request.request_id,
                    command,
                    condition: None,
                };
                self.node.propose_upsert(&shard, put, deadline).await?
            }
        };
        let mut effects = outcome.effects.iter().copied();
        let with_effect = prepared
            .into_iter()
            .map(|record| ApiResult::Ok((record?, effects.next().ok_or_else(|| self.node.too_many_events())?)));
        let results = ids.into_iter().zip(with_effect).map(|(id, prepared)| match prepared {
            Ok((record, effect)) => write_result::result(&header, &record, effect, &outcome),
            Err(error) => write_result::failure(id, &error),
        });
        Ok(UpsertImagesResponse {
            results: results.collect(),
            applied_index,
        })
    }

    pub(super) async fn delete(
        &self,
        request: DeleteImagesRequest,
        deadline: Deadline,
    ) -> ApiResult<DeleteImagesResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        self.node.config.disk_space.check_for_log().map_err(GroupError::from)?;
        let command = Command::Delete(DeleteRecords {
            ids: request.ids,
            expected_etags: request.if_match,
            ..Default::default()
        });
        let (outcome, applied_index) = shard
            .propose_command(command_for(&header, &request.request_id, command), deadline)
            .await?;
        let ImageOutcome {
            deleted_count,
            collection_uid,
            ..
        } = outcome;
        Ok(DeleteImagesResponse {
            deleted_count,
            applied_index,
            collection_uid,
        })
    }

    pub(super) async fn drop_collection(
        &self,
        request: DropCollectionRequest,
        deadline: Deadline,
    ) -> ApiResult<DropCollectionResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        shard
            .propose("", header.collection_uid, Command::Drop(DropRecords {}), deadline)
            .await?;
        Ok(DropCollectionResponse {})
    }
}
