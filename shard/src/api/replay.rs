//! Replays the stored results when an upsert or update is retried. Images that an earlier attempt has stored are not
//! embedded again, and are reported as successful even if a quota has been reached since.
//!
//! A retry is recognized by its request ID, together with a *fingerprint* (a digest) of what the client sent for each
//! image. A request contains either images or attribute updates, but not both.
//!
//! A request ID is unique only within its *request scope*, a hash of the caller and of the collection name or alias in
//! the request. If the scope is unset (0), the ID is unique within the collection.

use std::collections::BTreeMap;

use omma_cluster::schema::image::replay_record;
use omma_cluster::uid::HasUid;
use omma_common::deadline::Deadline;
use omma_engine::StateError;
use omma_engine::images::ImageState;
use omma_metadata::deletion::is_listed_as_deleted;
use omma_proto::v1::WriteResult;
use omma_proto_internal::v1::{
    GroupRequestHeader, ImageRejection, ReplayUpsertRequest, ReplayUpsertResponse, UpsertImagesRequest,
    UpsertImagesResponse, UpsertRecord,
};
use omma_raft::group::Barrier;
use omma_server::threads::blocking;
use tonic::Code;

use super::shard_api::{ApiResult, ShardApi};
use super::{update, write_result};
use crate::replicas::propose::rejection_error;

impl ShardApi {
    /// Writes the images that no earlier attempt has written, and replays the results of the others. If an earlier
    /// attempt is still in flight, the state machine deduplicates it when it applies the command.
    pub(super) async fn upsert_idempotently(
        &self,
        mut request: UpsertImagesRequest,
        deadline: Deadline,
    ) -> ApiResult<UpsertImagesResponse> {
        let mut updates = update::take_records(&mut request);
        let item_count = request.images.len() + updates.len();

        let ReplayUpsertResponse {
            results: mut stored_results,
            applied_index,
        } = self.stored_results(&request, &updates).await?;
        if !stored_results.is_empty() {
            remove_replayed(&mut request.images, &stored_results);
            remove_replayed(&mut request.request_fingerprints, &stored_results);
            remove_replayed(&mut updates, &stored_results);
        }

        let mut response = UpsertImagesResponse::default();
        let unwritten_count = item_count - stored_results.len();
        if unwritten_count > 0 {
            let result = if updates.is_empty() {
                self.upsert(request, deadline).await
            } else {
                self.update(request, updates, deadline).await
            };
            match result {
                // An earlier attempt has stored some of the images, so report this error only for the remaining ones.
                // Failing the whole request would imply that nothing was stored.
                Err(error) if error.reason.code() == Code::ResourceExhausted && !stored_results.is_empty() => {
                    response.results = vec![
                        WriteResult {
                            error: Some(error.to_rpc_status()),
                            ..WriteResult::default()
                        };
                        unwritten_count
                    ];
                }
                result => response = result?,
            }
        }

        // Merge the replayed and the new results back into the order of the request.
        let mut new_results = response.results.into_iter();
        let results = (0..item_count as u32)
            .filter_map(|position| stored_results.remove(&position).or_else(|| new_results.next()))
            .collect();
        Ok(UpsertImagesResponse {
            results,
            applied_index: applied_index.max(response.applied_index),
        })
    }

    /// Returns the stored results of earlier attempts of `request`, keyed by position in the request.
    async fn stored_results(
        &self,
        request: &UpsertImagesRequest,
        updates: &[UpsertRecord],
    ) -> ApiResult<ReplayUpsertResponse> {
        // Fingerprints are sent only if the client may retry the request. Without them, there is nothing to look up.
        if request.request_fingerprints.len() != request.images.len() {
            return Ok(ReplayUpsertResponse::default());
        }

        let (replica, header) = self.local_replica(request.header.clone())?;
        replica.raft.check_leader()?;
        // Nearly all requests are new. This fast path saves them the switch to a blocking thread.
        if !replica
            .state
            .has_seen_request(header.request_scope, header.uid(), &request.request_id)?
        {
            return Ok(ReplayUpsertResponse::default());
        }
        self.check_collection_not_replaced(&replica.state, &header, &request.request_id)
            .await?;

        let images = request
            .images
            .iter()
            .zip(&request.request_fingerprints)
            .map(|(image, fingerprint)| replay_record(image, fingerprint));
        let records: Vec<_> = images.chain(updates.iter().map(update::replay_record)).collect();
        let request_id = request.request_id.clone();
        Ok(self
            .node
            .run_blocking_for_client(request.client, move || {
                read_stored_results(&replica.state, &header, &request_id, &records)
            })
            .await?)
    }

    /// Rejects the retry of a write that went to a collection that has since been deleted and replaced. Its stored
    /// results would report images that the new collection does not have. The state machine makes the same check, but
    /// learns of a deletion only when the collection is purged.
    pub(super) async fn check_collection_not_replaced(
        &self,
        state: &ImageState,
        header: &GroupRequestHeader,
        request_id: &str,
    ) -> ApiResult<()> {
        let metadata = self.node.cluster.metadata.current();
        let scope = header.request_scope;
        let uid = header.uid();
        if metadata.deleted_collections.is_empty() || !state.has_seen_request(scope, uid, request_id)? {
            return Ok(());
        }

        let state = state.clone();
        let request_id = request_id.to_owned();
        let look_up = move || state.find_earlier_collections(scope, uid, &request_id);
        for earlier_uid in blocking(look_up).await? {
            if is_listed_as_deleted(&metadata, earlier_uid) {
                return Err(rejection_error(ImageRejection::RequestIdReused, uid));
            }
        }
        Ok(())
    }

    /// Returns the stored results of a request, without writing anything.
    pub(super) async fn replay(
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
        self.check_collection_not_replaced(&read.state, &read.header, &request_id)
            .await?;
        blocking(move || {
            read_stored_results(&read.state, &read.header, &request_id, &records)
                .map_err(|error| read.to_api_error(error))
        })
        .await
    }
}

/// Removes the items whose position has a stored result.
fn remove_replayed<T>(items: &mut Vec<T>, stored_results: &BTreeMap<u32, WriteResult>) {
    let mut position = 0;
    items.retain(|_| {
        let is_new = !stored_results.contains_key(&position);
        position += 1;
        is_new
    });
}

fn read_stored_results(
    state: &ImageState,
    header: &GroupRequestHeader,
    request_id: &str,
    records: &[UpsertRecord],
) -> Result<ReplayUpsertResponse, StateError> {
    let earlier_attempts = state.find_earlier_attempts(header, request_id, records)?;
    // During resharding, the stored results of a request can arrive before this group owns the hash slots of its
    // images. Until those slots are writable here, return `SlotsMoved`, so that the coordinator retries.
    if !earlier_attempts.effects.is_empty() {
        let ids: Vec<String> = records.iter().map(|record| record.id.clone()).collect();
        if !state.are_ids_writable(&ids) {
            return Err(StateError::SlotsMoved);
        }
    }

    // An effect says what an earlier attempt did with the record. It is `None` if no attempt has processed the record.
    let mut results = BTreeMap::new();
    for ((position, record), effect) in (0..).zip(records).zip(earlier_attempts.effects) {
        if let Some(effect) = effect {
            results.insert(
                position,
                write_result::from_effect(header, record, effect, &earlier_attempts.outcome),
            );
        }
    }
    Ok(ReplayUpsertResponse {
        results,
        applied_index: earlier_attempts.index.0,
    })
}
