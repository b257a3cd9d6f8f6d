//! Creates and reads backup snapshots.

use omma_cluster::uid::HasUid;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_proto_internal::v1::{
    BeginGroupBackupRequest, BeginGroupBackupResponse, GroupRequestHeader, ReadGroupBackupRequest,
    ReadGroupBackupResponse,
};
use omma_raft::group::Barrier;
use omma_server::threads::blocking;

use super::shard_api::{ApiResult, BudgetedResult, ShardApi};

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
            self.node.admission.accounts.tenant_id_for_collection(header.uid())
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
        let uid = read.header.uid();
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
}
