//! Gets, lists and counts the images of one shard group.
//!
//! Each handler first waits until the replica is fresh enough for the requested consistency level (the *read barrier*),
//! and then reads on a blocking thread. Each image ID hashes to one of 4,096 *slots*, and each slot belongs to one
//! shard group. List and count requests name the slots to read. Their responses include `missing_counts`: for each
//! field, the number of images that have no value for it yet.

use omma_cluster::schema::stored;
use omma_cluster::slot::slot_set;
use omma_cluster::uid::HasUid;
use omma_common::deadline::Deadline;
use omma_common::filter::{all_of, not};
use omma_engine::images::{CountOptions, Expiry, ListOptions};
use omma_proto::v1::Filter;
use omma_proto_internal::v1::{
    CountGroupRequest, CountGroupResponse, GetImagesRequest, GetImagesResponse, ListGroupRequest, ListGroupResponse,
};
use omma_server::threads::blocking;

use super::masked_fields;
use super::read::{GroupRead, ResponseBudget, barrier_for_consistency};
use super::shard_api::{BudgetedResult, ShardApi};
use crate::jobs::{JobPreview, skip_criteria};

impl ShardApi {
    pub(super) async fn get(
        &self,
        mut request: GetImagesRequest,
        deadline: Deadline,
    ) -> BudgetedResult<GetImagesResponse> {
        let barrier = barrier_for_consistency(request.consistency, request.min_applied_index);
        let read = self
            .begin_read(request.header.take(), Some(barrier), request.client, deadline)
            .await?;
        let preview = if request.include_absent {
            JobPreview::new(&self.node, &read.state, read.header.uid(), deadline).await?
        } else {
            JobPreview::default()
        };
        blocking(move || read.get(request, &preview)).await
    }

    pub(super) async fn list(
        &self,
        mut request: ListGroupRequest,
        deadline: Deadline,
    ) -> BudgetedResult<ListGroupResponse> {
        let barrier = barrier_for_consistency(request.consistency, request.min_applied_index);
        let read = self
            .begin_read(request.header.take(), Some(barrier), request.client, deadline)
            .await?;
        blocking(move || read.list(request)).await
    }

    pub(super) async fn count(
        &self,
        mut request: CountGroupRequest,
        deadline: Deadline,
    ) -> BudgetedResult<CountGroupResponse> {
        let barrier = barrier_for_consistency(request.consistency, request.min_applied_index);
        let read = self
            .begin_read(request.header.take(), Some(barrier), request.client, deadline)
            .await?;
        blocking(move || read.count(request)).await
    }
}

impl GroupRead {
    fn get(&self, request: GetImagesRequest, preview: &JobPreview) -> BudgetedResult<GetImagesResponse> {
        let snapshot = self.state.collection_snapshot(self.header.uid())?;
        let expiry = Expiry::from_header(&self.header);
        let sender_schema = stored::from_header(&self.header);

        let mut images = Vec::new();
        let mut budget = ResponseBudget::new(&self.node.admission.limiters, request.client);
        for id in &request.ids {
            self.check_deadline()?;
            let image = match snapshot.get(id, &request.field_ids, expiry.as_ref(), Some(&sender_schema)) {
                Ok(None) if request.include_absent => snapshot.get_absent(id, &request.field_ids, expiry.as_ref()),
                image => image,
            };
            let Some(image) = image.map_err(|error| self.to_api_error(error))? else {
                continue;
            };
            if let Some(image) = preview.apply(&snapshot, image, &request.field_ids)? {
                budget.reserve(&image)?;
                images.push(image);
            }
        }
        Ok(budget.attach_to(GetImagesResponse { images }))
    }

    /// Extends `filter` to exclude expired images. Usually no image has expired. The filter is then returned unchanged,
    /// because it is faster to evaluate.
    fn without_expired(&self, filter: Option<Filter>) -> Option<Filter> {
        match Expiry::from_header(&self.header) {
            Some(expiry) if self.state.has_expired_images(self.header.uid(), &expiry) => {
                Some(all_of(filter.into_iter().chain([not(expiry.filter())])))
            }
            _ => filter,
        }
    }

    fn list(&self, request: ListGroupRequest) -> BudgetedResult<ListGroupResponse> {
        let filter = self.without_expired(request.filter);
        let slots = slot_set(&request.slots);
        let sender_schema = stored::from_header(&self.header);
        let options = ListOptions {
            filter: filter.as_ref(),
            id_prefix: &request.id_prefix,
            order: request.order.as_ref(),
            truncates_strings: !request.sorts_whole_strings,
            after: &request.after,
            count: request.count as usize,
            fields: &request.field_ids,
            slots: Some(&slots),
            sender_schema: Some(&sender_schema),
        };

        let missing_counts = self.missing_counts(&|_| false)?;
        let page = match &request.skipped_by {
            // List only the images for which a backfill job could not compute its field. The cursor is how far the job
            // has advanced in this group, and is 0 if it has not started.
            Some(job) => {
                let cursor = job.cursors.get(&self.header.group_id).copied().unwrap_or(0);
                self.state
                    .list_skipped(self.header.uid(), &skip_criteria(job.field_id), cursor, &options)
            }
            None => self.state.list(self.header.uid(), &options),
        };
        let page = ListGroupResponse {
            missing_counts,
            ..page.map_err(|error| self.to_api_error(error))?
        };
        masked_fields::check(&self.state, &self.header)?;
        self.respond(request.client, page)
    }

    fn count(&self, request: CountGroupRequest) -> BudgetedResult<CountGroupResponse> {
        let period = request.period();
        let filter = self.without_expired(request.filter);
        let slots = slot_set(&request.slots);

        let missing_counts = self.missing_counts(&|_| true)?;
        let options = CountOptions {
            filter: filter.as_ref(),
            attributes: &request.attributes,
            period,
            max_rarer_values: request.max_rarer_values as usize,
            only_values: &request.only_values,
            include_schema: request.include_schema,
            slots: Some(&slots),
        };
        let counts = self.state.count_values(self.header.uid(), &options);
        let counts = CountGroupResponse {
            missing_counts,
            ..counts.map_err(|error| self.to_api_error(error))?
        };
        masked_fields::check(&self.state, &self.header)?;
        self.respond(request.client, counts)
    }
}
