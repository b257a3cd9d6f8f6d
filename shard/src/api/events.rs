//! Tells a group of a new subscription, and returns its events.

use omma_common::deadline::Deadline;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{
    AnnounceRequest, AnnounceResponse, ListGroupEventsRequest, ListGroupEventsResponse, PollEventsRequest,
    PollEventsResponse, UpsertRecords,
};

use super::errors;
use super::read::ResponseBudget;
use super::shard_api::{ApiResult, BudgetedResult, ShardApi};
use crate::group::Barrier;
use crate::node::blocking;
use crate::node::propose::put_of;

impl ShardApi {
    pub(super) async fn announce(&self, request: AnnounceRequest, deadline: Deadline) -> ApiResult<AnnounceResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        let uid = header.collection_uid;
        // A group that knows of more than the metadata would refuse all puts.
        let watchlist = self.node.watchlist(uid, request.subscription_id, deadline).await?;
        let put = UpsertRecords {
            last_subscription_id: Some(watchlist.last_id),
            ..put_of(&header, Vec::new())
        };
        shard.propose("", uid, Command::Upsert(put), deadline).await?;
        Ok(AnnounceResponse {})
    }

    /// Takes no turn among the reads: it reads nothing from the store, and serves all clients of a coordinator.
    pub(super) async fn poll(&self, request: PollEventsRequest, deadline: Deadline) -> ApiResult<PollEventsResponse> {
        let (shard, _) = self.local_replica(request.header)?;
        shard.replica.read_barrier(Barrier::Linearizable, deadline).await?;
        Ok(shard.state.poll_events(request.after_index))
    }

    pub(super) async fn events(
        &self,
        request: ListGroupEventsRequest,
        deadline: Deadline,
    ) -> BudgetedResult<ListGroupEventsResponse> {
        let ListGroupEventsRequest {
            header,
            after,
            count,
            client,
        } = request;
        let after = after.ok_or_else(|| errors::missing("after"))?;
        let read = self
            .begin_read(header, Some(Barrier::Linearizable), client, deadline)
            .await?;
        blocking(move || {
            let found = read.state.events(&after, count as usize)?;
            let mut budget = ResponseBudget::new(&read.node, client);
            budget.take(&found)?;
            Ok(budget.attach_to(found))
        })
        .await
    }
}
