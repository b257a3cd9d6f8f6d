//! Returns images of one group by id. Lists and counts those that match a filter.

use omma_common::deadline::Deadline;
use omma_proto::internal::v1::*;

use super::search::{GroupRead, ResponseBudget, barrier};
use super::{ApiResult, BudgetedResult, ShardApi};
use crate::group::state_machine::StateError;
use crate::images::slots::slot_set;
use crate::images::{Expiry, ImageFields, ListOptions};
use crate::node::blocking;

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
}

impl GroupRead {
    fn fields(&self, embedding: bool, thumbnail: bool, marks: bool) -> ImageFields<'_> {
        ImageFields { embedding, thumbnail, marks, names: &self.header.vectors }
    }

    fn get(&self, request: GetImagesRequest) -> BudgetedResult<GetImagesResponse> {
        let are_still_served = self.state.serves(&request.ids)?;
        let expiry = Expiry::of(&self.header);
        let parts = self.fields(request.include_embedding, request.include_thumbnail, request.include_marks);
        let (mut images, mut budget) = (Vec::new(), ResponseBudget::new(&self.node, request.client));
        for id in &request.ids {
            self.check_deadline()?;
            let found = self.state.get(self.header.collection_uid, id, parts).map_err(|e| self.error(e))?;
            if let Some(image) =
                found.filter(|image| !expiry.as_ref().is_some_and(|expiry| expiry.includes(&image.attributes)))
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
            parts: self.fields(request.include_embedding, request.include_thumbnail, request.include_marks),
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
