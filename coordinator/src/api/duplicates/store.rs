//! Writes changes of the duplicate state of images to their shard groups.

use std::sync::Arc;

use futures::future::try_join_all;
use omma_common::error::ApiError;
use omma_common::ids::{GroupId, METADATA_GROUP};
use omma_nodes::cluster_map::{ClusterMap, send_to_leader};
use omma_proto_internal::v1::{ChangeDuplicatesRequest, DuplicateChange};

use crate::api::rpc::request_id::WriteId;
use crate::router::moves::{ANY_EPOCH, partition_by_group, retry_if_moved};
use crate::router::{GroupReader, to_outcome_unknown};

/// Writes `changes` to their shard groups. Returns the entries for the session token, with which the client can read
/// its own writes: the applied log index of each shard group, and the cluster map's epoch (version), which the token
/// stores under the ID of the metadata group.
pub(super) async fn store(
    reader: GroupReader<'_>,
    write_id: &WriteId,
    changes: &[DuplicateChange],
) -> Result<Vec<(GroupId, u64)>, ApiError> {
    let GroupReader {
        context, collection, ..
    } = reader;
    let send = |map: Arc<ClusterMap>| async move {
        let writes = partition_by_group(&map, changes.to_vec(), |change| &change.id)
            .into_iter()
            .map(|(group, changes)| async move {
                let header = Some(write_id.request_header(collection, group));
                let request_id = write_id.request_id.clone();
                let request = ChangeDuplicatesRequest {
                    header,
                    changes,
                    request_id,
                };
                let response = send_to_leader(context.cluster(), group, context.deadline, request).await?;
                Ok::<_, ApiError>((group, response.applied_index))
            });
        let mut log_indexes = try_join_all(writes).await?;
        log_indexes.push((METADATA_GROUP, map.epoch));
        Ok(log_indexes)
    };
    // If one group fails, others may still have applied their changes, so report the outcome as unknown.
    retry_if_moved(context, ANY_EPOCH, send)
        .await
        .map_err(to_outcome_unknown)
}
