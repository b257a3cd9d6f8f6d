//! Reports of which videos and documents a shard group has frames or pages. The coordinator combines the reports to
//! list or count each file once: see [`omma_cluster::file_parts`].

use std::collections::HashSet;

use omma_cluster::file_parts::{earliest_of_each_file, file_key, later_parts};
use omma_cluster::slot::slot_set;
use omma_cluster::uid::HasUid;
use omma_common::deadline::Deadline;
use omma_common::filter::{all_of, exists};
use omma_common::frames::PAGE;
use omma_common::ids::file_of;
use omma_engine::images::Expiry;
use omma_index::attributes::{AttributeIndex, Selection};
use omma_proto_internal::v1::{GetFilePartsRequest, GetFilePartsResponse};
use omma_server::threads::blocking;

use super::read::barrier_for_consistency;
use super::shard_api::{BudgetedResult, ShardApi};

impl ShardApi {
    pub(super) async fn get_file_parts(
        &self,
        mut request: GetFilePartsRequest,
        deadline: Deadline,
    ) -> BudgetedResult<GetFilePartsResponse> {
        let barrier = barrier_for_consistency(request.consistency, request.min_applied_index);
        let read = self
            .begin_read(request.header.take(), Some(barrier), request.client, deadline)
            .await?;
        blocking(move || {
            let filter = all_of([exists(PAGE)].into_iter().chain(request.filter.take()));
            let expiry = Expiry::from_header(&read.header);
            let slots = slot_set(&request.slots);
            let result = read
                .state
                .snapshot_and_select(read.header.uid(), Some(&slots), |evaluator| {
                    let parts = evaluator.select(&filter, expiry.as_ref());
                    describe(evaluator.index, parts, &request.file_keys)
                });
            let (_, response) = result.map_err(|error| read.to_api_error(error))?;
            read.respond(request.client, response)
        })
        .await
    }
}

/// Describes the selected `parts`. See [`GetFilePartsRequest::file_keys`].
fn describe(index: &AttributeIndex, mut parts: Selection, file_keys: &[u64]) -> GetFilePartsResponse {
    if !file_keys.is_empty() {
        let file_keys: HashSet<_> = file_keys.iter().collect();
        let mut earliest_ids = earliest_of_each_file(index.selected_ids(&parts));
        earliest_ids.retain(|id| file_keys.contains(&file_key(file_of(id))));
        return GetFilePartsResponse {
            earliest_ids,
            ..GetFilePartsResponse::default()
        };
    }

    let keys_of = |selection: &Selection| {
        let files: HashSet<_> = index.selected_ids(selection).map(file_of).collect();
        files.into_iter().map(file_key).collect()
    };
    let later = index.select_within(&later_parts(), Some(&parts), None);
    parts.remove_all(&later);
    GetFilePartsResponse {
        with_first_part: keys_of(&parts),
        with_later_part: keys_of(&later),
        earliest_ids: Vec::new(),
    }
}
