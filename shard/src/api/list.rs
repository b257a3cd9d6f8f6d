//! Returns images of one group by id. Lists, counts and deletes those that match a filter.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::*;

use super::search::{GroupRead, ResponseBudget, barrier};
use super::{ApiResult, BudgetedResult, ShardApi, errors};
use crate::group::Barrier;
use crate::group::state_machine::StateError;
use crate::images::slots::slot_set;
use crate::images::{Expiry, ImageFields, ListOptions};
use crate::node::blocking;

/// Time after which a call starts no further deletions.
const MAX_DELETE_TIME: Duration = Duration::from_secs(2);

impl ShardApi {
    pub(super) async fn get(
        &self,
        mut request: GetImagesRequest,
        deadline: Deadline,
    ) -> BudgetedResult<GetImagesResponse> {
        let barrier = barrier(request.consistency, request.min_applied_index);
        let read = self.begin_read(request.header.take(), Some(barrier), request.client, deadline).await?;
        blocking(move || read.get(request)).await
    }

    pub(super) async fn list(
        &self,
        mut request: ListGroupRequest,
        deadline: Deadline,
    ) -> BudgetedResult<ListGroupResponse> {
        let barrier = barrier(request.consistency, request.min_applied_index);
        let read = self.begin_read(request.header.take(), Some(barrier), request.client, deadline).await?;
        blocking(move || read.list(request)).await
    }

    pub(super) async fn count(
        &self,
        mut request: CountGroupRequest,
        deadline: Deadline,
    ) -> ApiResult<CountGroupResponse> {
        let barrier = barrier(request.consistency, request.min_applied_index);
        let read = self.begin_read(request.header.take(), Some(barrier), request.client, deadline).await?;
        blocking(move || read.count(request)).await
    }

    /// Deletes until no image matches or the time is up. The client learns how many images remain, and calls again.
    pub(super) async fn delete_matching(
        &self,
        request: DeleteMatchingRequest,
        deadline: Deadline,
    ) -> ApiResult<DeleteMatchingResponse> {
        let (shard, header) = self.local_replica(request.header)?;
        shard.replica.check_leader()?;
        let filter = request.filter.filter(|f| f.condition.is_some()).ok_or_else(|| errors::missing("filter"))?;
        let min_time_left = deadline.left().saturating_sub(MAX_DELETE_TIME.min(deadline.left() / 2));
        let mut done = DeleteMatchingResponse { applied_index: shard.replica.status().applied, ..Default::default() };
        loop {
            // This is a linearizable read, so that it finds all acknowledged images.
            let read = self.begin_read(Some(header.clone()), Some(Barrier::Linearizable), request.client, deadline);
            let (read, filter) = (read.await?, filter.clone());
            if request.dry_run {
                return Ok(DeleteMatchingResponse { applied_index: shard.replica.status().applied, ..done });
            }
            let found =
                blocking(move || read.state.matching(header.collection_uid, &filter).map_err(|e| read.error(e)))
                    .await?;
            if found.ids.is_empty() || deadline.left() < min_time_left {
                return Ok(done);
            }
            let (outcome, index) = shard.propose("", header.collection_uid, Command::Delete(found), deadline).await?;
            done.deleted_count += outcome.deleted_count;
            done.applied_index = index;
        }
    }
}

impl GroupRead {
    fn get(&self, request: GetImagesRequest) -> BudgetedResult<GetImagesResponse> {
        let are_still_served = self.state.serves(&request.ids)?;
        let expiry = Expiry::of(&self.header);
        let parts = ImageFields { embedding: request.include_embedding, thumbnail: request.include_thumbnail };
        let (mut images, mut budget) = (Vec::new(), ResponseBudget::new(&self.node, request.client));
        for id in &request.ids {
            self.check_deadline()?;
            let found = self.state.get(self.header.collection_uid, id, parts).map_err(|e| self.error(e))?;
            if let Some(image) = found.filter(|i| !expiry.as_ref().is_some_and(|expiry| expiry.includes(&i.attributes)))
            {
                budget.take(&image)?;
                images.push(image);
            }
        }
        if are_still_served() {
            Ok(budget.attach_to(GetImagesResponse { images }))
        } else {
            Err(StateError::SlotsMoved.into())
        }
    }

    fn list(&self, request: ListGroupRequest) -> BudgetedResult<ListGroupResponse> {
        let (filter, slots) = (self.without_expired(request.filter), slot_set(&request.slots));
        let options = ListOptions {
            filter: filter.as_ref(),
            id_prefix: &request.id_prefix,
            order: request.order.as_ref(),
            after: &request.after,
            count: request.count as usize,
            parts: ImageFields { embedding: request.include_embedding, thumbnail: request.include_thumbnail },
            slots: Some(&slots),
        };
        let page = self.state.list(self.header.collection_uid, &options).map_err(|e| self.error(e))?;
        let mut budget = ResponseBudget::new(&self.node, request.client);
        page.images.iter().try_for_each(|image| budget.take(image))?;
        Ok(budget.attach_to(page))
    }

    fn count(&self, request: CountGroupRequest) -> ApiResult<CountGroupResponse> {
        let (filter, slots) = (self.without_expired(request.filter), slot_set(&request.slots));
        let counts = self.state.count(self.header.collection_uid, filter.as_ref(), &request.attributes, Some(&slots));
        counts.map_err(|e| self.error(e))
    }
}
