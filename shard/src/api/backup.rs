//! Backup snapshots, and writing records back from backups.

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{
    BeginGroupBackupRequest, BeginGroupBackupResponse, GroupRequestHeader, ImportRecordsRequest, ImportRecordsResponse,
    ReadGroupBackupRequest, ReadGroupBackupResponse, UpsertMode, UpsertRecord, UpsertRecords,
};

use super::shard_api::{ApiResult, BudgetedResult, ShardApi};
use crate::group::Barrier;
use crate::images::command::RECORDS_PER_COMMAND;
use crate::node::propose::{command_for, put_of};
use crate::node::{blocking, split};

/// Approximate bytes of records in one answer: far below the largest message, so that even one large record fits.
const PAGE_BYTES: usize = 4 << 20;

impl ShardApi {
    /// The client that is charged with the backup of a collection.
    fn owner(&self, header: Option<&GroupRequestHeader>) -> u64 {
        header.map_or(0, |header| self.node.accounts.client_of(header.collection_uid))
    }

    /// Takes the snapshot on the leader, whose replica has all acknowledged writes.
    pub(super) async fn begin_group_backup(
        &self,
        request: BeginGroupBackupRequest,
        deadline: Deadline,
    ) -> ApiResult<BeginGroupBackupResponse> {
        let client = self.owner(request.header.as_ref());
        let read = self
            .begin_read(request.header, Some(Barrier::Linearizable), client, deadline)
            .await?;
        let taken = blocking(move || {
            read.state
                .backup_snapshot(&read.header, client)
                .map_err(|e| read.error(e))
        });
        Ok(BeginGroupBackupResponse {
            node_id: self.node.node_id,
            ..taken.await?
        })
    }

    /// This replica need not lead any more: the snapshot does not change.
    pub(super) async fn read_group_backup(
        &self,
        request: ReadGroupBackupRequest,
        deadline: Deadline,
    ) -> BudgetedResult<ReadGroupBackupResponse> {
        let client = self.owner(request.header.as_ref());
        let read = self.begin_read(request.header, None, client, deadline).await?;
        let backup = request.backup_id;
        let uid = read.header.collection_uid;
        let after = request.after_doc;
        blocking(move || {
            let page = read
                .state
                .read_group_backup(backup, uid, after, PAGE_BYTES)
                .map_err(|e| read.error(e))?;
            read.answer(client, page)
        })
        .await
    }

    pub(super) async fn import_records(
        &self,
        request: ImportRecordsRequest,
        deadline: Deadline,
    ) -> ApiResult<ImportRecordsResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        if request.ignore_tenant_limits {
            self.node
                .check_has_room(&shard, header.collection_uid, deadline)
                .await?;
        } else {
            self.node
                .check_can_store(&shard, header.collection_uid, deadline)
                .await?;
        }
        if request.records.len() > RECORDS_PER_COMMAND {
            return Err(ApiError::field(
                "records",
                format!("must have at most {RECORDS_PER_COMMAND} entries"),
            ));
        }
        let restored = |record| UpsertRecord {
            mode: UpsertMode::Restore.into(),
            ..record
        };
        let mut rest = Vec::from_iter(request.records.into_iter().map(restored));
        let empty = put_of(&header, Vec::new());
        let mut applied_index = 0;
        for length in shard
            .command_lengths(header.collection_uid, split::images_of(&empty, &rest))
            .await?
        {
            let put = UpsertRecords {
                records: rest.drain(..length).collect(),
                is_partial: !rest.is_empty(),
                ..empty.clone()
            };
            let command = command_for(&header, &request.request_id, Command::Upsert(put));
            (_, applied_index) = if request.ignore_tenant_limits {
                shard.propose_ignoring_tenant_limits(command, deadline).await?
            } else {
                shard.propose_command(command, deadline).await?
            };
        }
        Ok(ImportRecordsResponse { applied_index })
    }
}
