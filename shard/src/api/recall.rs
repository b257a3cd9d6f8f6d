//! Answers a repeated put or update from its stored outcome: no picture is encoded again, and no limit refuses what is stored already.

use omma_common::deadline::Deadline;
use omma_common::schema::image::outline;
use omma_proto::internal::v1::{
    GroupRequestHeader, ReplayUpsertRequest, ReplayUpsertResponse, UpsertImagesRequest, UpsertImagesResponse,
    UpsertRecord,
};
use omma_proto::v1::WriteResult;
use tonic::Code;

use super::shard_api::{ApiResult, ShardApi};
use super::update;
use super::write_result::result;
use crate::group::Barrier;
use crate::group::state_machine::StateError;
use crate::images::ImageState;
use crate::node::blocking;

impl ShardApi {
    /// Puts the images that no earlier try has written. Applying the command recognises those of a try that is still under way.
    pub(super) async fn put_once(
        &self,
        mut request: UpsertImagesRequest,
        deadline: Deadline,
    ) -> ApiResult<UpsertImagesResponse> {
        let mut updates = update::records(&mut request);
        let count = request.images.len() + updates.len();
        let ReplayUpsertResponse {
            results: mut known,
            applied_index,
        } = self.known(&request, &updates).await?;
        let mut rest = UpsertImagesResponse::default();
        if !known.is_empty() {
            let all = (0..).zip(request.images.into_iter().zip(request.intents));
            (request.images, request.intents) = all
                .filter(|(at, _)| !known.contains_key(at))
                .map(|(_, new)| new)
                .unzip();
            updates = (0..)
                .zip(updates)
                .filter(|(at, _)| !known.contains_key(at))
                .map(|(_, new)| new)
                .collect();
        }
        if let left @ 1.. = count - known.len() {
            let answer = if updates.is_empty() {
                self.put(request, deadline).await
            } else {
                self.update(request, updates, deadline).await
            };
            match answer {
                // As the error of the whole call, it would say that nothing is stored.
                Err(error) if error.reason.code() == Code::ResourceExhausted && !known.is_empty() => {
                    rest.results = vec![
                        WriteResult {
                            error: Some(error.to_rpc_status()),
                            ..WriteResult::default()
                        };
                        left
                    ];
                }
                answer => rest = answer?,
            }
        }
        let mut new = rest.results.into_iter();
        let results = (0..count as u32)
            .filter_map(|at| known.remove(&at).or_else(|| new.next()))
            .collect();
        Ok(UpsertImagesResponse {
            results,
            applied_index: applied_index.max(rest.applied_index),
        })
    }

    async fn known(&self, request: &UpsertImagesRequest, updates: &[UpsertRecord]) -> ApiResult<ReplayUpsertResponse> {
        if request.intents.len() != request.images.len() {
            return Ok(ReplayUpsertResponse::default());
        }
        let (shard, header) = self.local_replica(request.header.clone())?;
        shard.replica.check_leader()?;
        // Nearly all requests are new, and are spared the way to another thread.
        if !shard
            .state
            .knows_request(header.request_scope, header.collection_uid, &request.request_id)?
        {
            return Ok(ReplayUpsertResponse::default());
        }
        let images = request
            .images
            .iter()
            .zip(&request.intents)
            .map(|(image, intent)| outline(image, intent));
        let records = Vec::from_iter(images.chain(updates.iter().map(update::outline)));
        let request_id = request.request_id.clone();
        Ok(self
            .node
            .compute(request.client, move || {
                recall(&shard.state, &header, &request_id, &records)
            })
            .await?)
    }

    pub(super) async fn recall(
        &self,
        request: ReplayUpsertRequest,
        deadline: Deadline,
    ) -> ApiResult<ReplayUpsertResponse> {
        let ReplayUpsertRequest {
            header,
            records,
            request_id,
            client,
        } = request;
        let read = self
            .begin_read(header, Some(Barrier::Linearizable), client, deadline)
            .await?;
        blocking(move || recall(&read.state, &read.header, &request_id, &records).map_err(|error| read.error(error)))
            .await
    }
}

fn recall(
    state: &ImageState,
    header: &GroupRequestHeader,
    request_id: &str,
    records: &[UpsertRecord],
) -> Result<ReplayUpsertResponse, StateError> {
    let first = state.first_try(header, request_id, records)?;
    // The outcomes of moving slots may be here before reads find their images.
    if !first.effects.is_empty() && !state.may_write(&Vec::from_iter(records.iter().map(|record| record.id.clone()))) {
        return Err(StateError::SlotsMoved);
    }
    let known = (0..).zip(records).zip(first.effects);
    let results =
        known.filter_map(|((at, record), effect)| Some((at, result(header, record, effect?, &first.outcome))));
    Ok(ReplayUpsertResponse {
        results: results.collect(),
        applied_index: first.index,
    })
}
