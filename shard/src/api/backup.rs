//! Creates and reads backup snapshots, and restores records from backups.

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{
    BeginGroupBackupRequest, BeginGroupBackupResponse, GroupRequestHeader, ImportRecordsRequest, ImportRecordsResponse,
    ReadGroupBackupRequest, ReadGroupBackupResponse, UpsertMode, UpsertRecord, UpsertRecords,
};

use super::shard_api::{ApiResult, BudgetedResult, ShardApi};
use crate::group::Barrier;
use crate::images::command::MAX_RECORDS_PER_COMMAND;
use crate::replicas::propose::{build_command, build_upsert};
use crate::replicas::split;
use crate::runtime::blocking;

/// The target size of the records in one response. The last record of a page may overshoot this target, so it is far
/// below the message size limit.
const PAGE_BYTES: usize = 4 << 20;
/// The size of the records that one request for digests reads and hashes.
const DIGEST_PAGE_BYTES: usize = 16 << 20;

impl ShardApi {
    /// Returns the client ID of the tenant that owns the collection. Fair queuing and memory accounting treat a backup
    /// as a request of this client. Returns 0 if the header is missing, in which case `begin_read` rejects the request.
    fn backup_client_id(&self, header: Option<&GroupRequestHeader>) -> u64 {
        header.map_or(0, |header| {
            self.node
                .admission
                .accounts
                .tenant_id_for_collection(header.collection_uid)
        })
    }

    /// Takes a snapshot on the leader, whose replica contains all acknowledged writes.
    pub(super) async fn begin_group_backup(
        &self,
        request: BeginGroupBackupRequest,
        deadline: Deadline,
    ) -> ApiResult<BeginGroupBackupResponse> {
        let client = self.backup_client_id(request.header.as_ref());
        let read = self
            .begin_read(request.header, Some(Barrier::Linearizable), client, deadline)
            .await?;

        let snapshot = blocking(move || {
            read.state
                .begin_backup(&read.header, client)
                .map_err(|error| read.to_api_error(error))
        });
        Ok(BeginGroupBackupResponse {
            node_id: self.node.cluster.node_id,
            ..snapshot.await?
        })
    }

    /// Reads one page of a snapshot. This replica need not be the leader anymore, because snapshots are immutable.
    pub(super) async fn read_group_backup(
        &self,
        request: ReadGroupBackupRequest,
        deadline: Deadline,
    ) -> BudgetedResult<ReadGroupBackupResponse> {
        let client = self.backup_client_id(request.header.as_ref());
        let read = self.begin_read(request.header, None, client, deadline).await?;

        let backup_id = request.backup_id;
        let uid = read.header.collection_uid;
        let after_doc_id = request.after_doc;
        let digests_only = request.digests_only;
        let keys = request.keys;
        blocking(move || {
            let state = &read.state;
            let page = if !keys.is_empty() {
                state.read_backup_images(backup_id, uid, &keys, PAGE_BYTES)
            } else if digests_only {
                state
                    .read_backup_digests(backup_id, uid, after_doc_id, DIGEST_PAGE_BYTES)
                    .map(Some)
            } else {
                state
                    .read_group_backup(backup_id, uid, after_doc_id, PAGE_BYTES)
                    .map(Some)
            };
            let page = page
                .map_err(|error| read.to_api_error(error))?
                .ok_or_else(|| ApiError::invalid_field("keys", "must come from the pages of this snapshot"))?;
            read.respond(client, page)
        })
        .await
    }

    /// Stores image records from a backup. Each record completely replaces any stored image with the same ID.
    pub(super) async fn import_records(
        &self,
        request: ImportRecordsRequest,
        deadline: Deadline,
    ) -> ApiResult<ImportRecordsResponse> {
        let (replica, header) = self.local_replica(request.header)?;
        self.check_collection_not_replaced(&replica.state, &header, &request.request_id)
            .await?;
        // Both checks cover disk space, memory and the indexing backlog. `check_can_store` adds the tenant's limits.
        if request.ignore_tenant_limits {
            self.node
                .admission
                .check_capacity(&replica, header.collection_uid, deadline)
                .await?;
        } else {
            self.node
                .admission
                .check_can_store(&replica, header.collection_uid, deadline)
                .await?;
        }
        if request.records.len() > MAX_RECORDS_PER_COMMAND {
            return Err(ApiError::invalid_field(
                "records",
                format!("must have at most {MAX_RECORDS_PER_COMMAND} entries"),
            ));
        }

        let with_restore_mode = |record| UpsertRecord {
            mode: UpsertMode::Restore.into(),
            ..record
        };
        let mut remaining_records: Vec<_> = request.records.into_iter().map(with_restore_mode).collect();
        let template = build_upsert(&header, Vec::new());

        // The records may be too large for one Raft command, so split them into several. All commands except the last
        // are marked as partial, which tells the state machine that more records of the same request follow.
        let mut applied_index = 0;
        let costs = split::record_costs(&template, &remaining_records);
        for record_count in replica.plan_command_sizes(header.collection_uid, costs).await? {
            let upsert = UpsertRecords {
                records: remaining_records.drain(..record_count).collect(),
                is_partial: !remaining_records.is_empty(),
                ..template.clone()
            };
            let command = build_command(&header, &request.request_id, Command::Upsert(upsert));
            (_, applied_index) = if request.ignore_tenant_limits {
                replica.propose_ignoring_tenant_limits(command, deadline).await?
            } else {
                replica.propose_command(command, deadline).await?
            };
        }
        Ok(ImportRecordsResponse { applied_index })
    }
}
