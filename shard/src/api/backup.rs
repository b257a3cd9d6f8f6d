//! Backup snapshots, and writing records back from backups.

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::*;

use super::{ApiResult, ShardApi};
use crate::group::Barrier;
use crate::images::command::{RECORDS_PER_COMMAND, vector_set};
use crate::node::blocking;

/// Approximate bytes of records in one answer: far below the largest message, so that even one large record fits.
const PAGE_BYTES: usize = 4 << 20;

impl ShardApi {
    /// Takes the snapshot on the leader, whose replica has all acknowledged writes.
    pub(super) async fn begin_group_backup(
        &self,
        request: BeginGroupBackupRequest,
        deadline: Deadline,
    ) -> ApiResult<BeginGroupBackupResponse> {
        let read = self.begin_read(request.header, Some(Barrier::Linearizable), 0, deadline).await?;
        let taken = blocking(move || read.state.backup_snapshot(read.header.collection_uid).map_err(|e| read.error(e)));
        Ok(BeginGroupBackupResponse { node_id: self.node.node_id, ..taken.await? })
    }

    /// This replica need not lead any more: the snapshot does not change.
    pub(super) async fn read_group_backup(
        &self,
        request: ReadGroupBackupRequest,
        deadline: Deadline,
    ) -> ApiResult<ReadGroupBackupResponse> {
        let read = self.begin_read(request.header, None, 0, deadline).await?;
        let (backup, uid, after) = (request.backup_id, read.header.collection_uid, request.after_key);
        blocking(move || read.state.read_group_backup(backup, uid, after, PAGE_BYTES).map_err(|e| read.error(e))).await
    }

    pub(super) async fn import_records(
        &self,
        request: ImportRecordsRequest,
        deadline: Deadline,
    ) -> ApiResult<ImportRecordsResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        self.node.check_can_store(&shard, header.collection_uid, deadline).await?;
        if request.records.len() > RECORDS_PER_COMMAND {
            return Err(ApiError::field("records", format!("must have at most {RECORDS_PER_COMMAND} entries")));
        }
        let (records, put_micros) = (request.records, crate::images::now_micros());
        let (vectors, quantization) = (Some(vector_set(&header.vectors, header.last_vector_id)), header.quantization);
        let records = records.into_iter().map(|record| without_dropped(record, &header)).collect();
        let command = Command::Put(PutRecords { vectors, records, quantization, put_micros, ..Default::default() });
        let command = self.command(&header, request.request_id, command);
        let (_, applied_index) = shard.propose_command(command, deadline).await?;
        Ok(ImportRecordsResponse { applied_index })
    }
}

/// The sender may have learnt since it made the record that one of its vectors is dropped.
fn without_dropped(mut record: PutRecord, header: &GroupRequestHeader) -> PutRecord {
    record.embeddings.retain(|id, _| header.vectors.iter().any(|vector| vector.id == *id));
    record
}
