//! Returns images of one group by id. Lists, counts and deletes those that match a filter.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::*;

use super::search::{ResponseBudget, check_deadline, wait_until_fresh};
use super::{ApiResult, ShardApi, errors};
use crate::images::slots::slot_set;
use crate::images::{Expiry, ImageFields, ListOptions};

/// Most images that one command deletes.
const MAX_DELETES_PER_COMMAND: usize = 1000;
/// Time after which a call starts no further deletions.
const MAX_DELETE_TIME: Duration = Duration::from_secs(2);

impl ShardApi {
    pub(super) async fn get(
        &self,
        request: GetImagesRequest,
        deadline: Deadline,
    ) -> ApiResult<(GetImagesResponse, ResponseBudget)> {
        let (shard, target) = self.shard(request.target)?;
        wait_until_fresh(&shard, &target, request.consistency, request.min_applied_index, deadline).await?;
        self.run_read(request.client, deadline, move |node| {
            let are_still_served = shard.state.serves(&request.ids)?;
            let expiry = Expiry::of(&target);
            let parts = ImageFields { embedding: request.include_embedding, thumbnail: request.include_thumbnail };
            let (mut images, mut budget) = (Vec::new(), ResponseBudget::new(node, request.client));
            for id in &request.ids {
                check_deadline(deadline)?;
                let found = shard.state.get(target.collection_uid, id, parts);
                let Some(image) = found.map_err(|e| node.read_error(target.group_id, e))? else { continue };
                if expiry.as_ref().is_some_and(|expiry| expiry.includes(&image.attributes)) {
                    continue;
                }
                budget.take(&image)?;
                images.push(image);
            }
            if !are_still_served() {
                return Err(errors::slots_moved());
            }
            Ok((GetImagesResponse { images }, budget))
        })
        .await
    }

    pub(super) async fn list(
        &self,
        request: ListGroupRequest,
        deadline: Deadline,
    ) -> ApiResult<(ListGroupResponse, ResponseBudget)> {
        let (shard, target) = self.shard(request.target.clone())?;
        wait_until_fresh(&shard, &target, request.consistency, request.min_applied_index, deadline).await?;
        self.run_read(request.client, deadline, move |node| {
            let (uid, slots) = (target.collection_uid, slot_set(&request.slots));
            let filter = shard.state.without_expired(uid, request.filter, Expiry::of(&target).as_ref());
            let options = ListOptions {
                filter: filter.as_ref(),
                id_prefix: &request.id_prefix,
                order: request.order.as_ref(),
                after: &request.after,
                count: request.count as usize,
                parts: ImageFields { embedding: request.include_embedding, thumbnail: request.include_thumbnail },
                slots: Some(&slots),
            };
            let page = shard.state.list(uid, &options);
            let page = page.map_err(|e| node.read_error(target.group_id, e))?;
            let mut budget = ResponseBudget::new(node, request.client);
            page.images.iter().try_for_each(|image| budget.take(image))?;
            Ok((page, budget))
        })
        .await
    }

    pub(super) async fn count(&self, request: CountGroupRequest, deadline: Deadline) -> ApiResult<CountGroupResponse> {
        let (shard, target) = self.shard(request.target.clone())?;
        wait_until_fresh(&shard, &target, request.consistency, request.min_applied_index, deadline).await?;
        self.run_read(request.client, deadline, move |node| {
            let CountGroupRequest { filter, attributes, slots, .. } = request;
            let uid = target.collection_uid;
            let filter = shard.state.without_expired(uid, filter, Expiry::of(&target).as_ref());
            let counts = shard.state.count(uid, filter.as_ref(), &attributes, Some(&slot_set(&slots)));
            counts.map_err(|e| node.read_error(target.group_id, e))
        })
        .await
    }

    /// Deletes until no image matches or the time is up. The client learns how many images remain, and calls again.
    pub(super) async fn delete_matching(
        &self,
        request: DeleteMatchingRequest,
        deadline: Deadline,
    ) -> ApiResult<DeleteMatchingResponse> {
        let (shard, target) = self.shard(request.target)?;
        shard.replica.check_leader()?;
        let filter = request.filter.filter(|f| f.condition.is_some()).ok_or_else(|| errors::missing("filter"))?;
        let min_time_left = deadline.left().saturating_sub(MAX_DELETE_TIME.min(deadline.left() / 2));
        let mut done = DeleteMatchingResponse { applied_index: shard.replica.status().applied, ..Default::default() };
        loop {
            // This is a linearizable read, so that it finds all acknowledged images.
            wait_until_fresh(&shard, &target, 0, 0, deadline).await?;
            let (state, filter) = (shard.state.clone(), filter.clone());
            let found = self.run_read(request.client, deadline, move |node| {
                let found = state.matching(target.collection_uid, &filter, MAX_DELETES_PER_COMMAND);
                found.map_err(|e| node.read_error(target.group_id, e))
            });
            let found = found.await?;
            if found.ids.is_empty() || deadline.left() < min_time_left {
                return Ok(done);
            }
            let (outcome, index) = shard.propose("", target.collection_uid, Command::Delete(found), deadline).await?;
            done.deleted_count += outcome.deleted_count;
            done.applied_index = index;
        }
    }
}
