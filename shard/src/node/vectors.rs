//! Tells shard groups which named vectors their collections have. Every put does that; this is for the time between puts.
//! Also finishes records for these vectors.

use std::time::Duration;

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::ids::{FIRST_VECTOR, VectorId};
use omma_common::projection::source_of;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{CollectionEntry, PutRecord, PutRecords};
use omma_proto::v1::NamedVector;

use super::{LocalReplica, Node, blocking};
use crate::group::Role;
use crate::images::command::vector_set;
use crate::images::sixteen_bits;

const TICK: Duration = Duration::from_secs(1);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Lets the groups that this node leads remove the vectors that the metadata no longer have. Runs as long as the node.
pub(super) async fn remove_dropped(node: &Node) {
    loop {
        tokio::time::sleep(TICK).await;
        let metadata = node.metadata.current();
        for shard in node.local_replicas().iter().filter(|shard| shard.replica.status().role == Role::Leader) {
            for entry in metadata.collections.iter().filter(|entry| entry.last_vector_id > FIRST_VECTOR) {
                let Some(collection) = &entry.collection else { continue };
                let is_dropped =
                    |id: &VectorId| *id <= entry.last_vector_id && collection.vectors.iter().all(|v| v.id != *id);
                if shard.state.collection(collection.uid).is_some_and(|stored| stored.vectors.keys().any(is_dropped))
                    && let Err(reason) = put(shard, entry, Vec::new()).await
                {
                    tracing::debug!(group = shard.replica.group(), %reason, "a dropped vector has to wait");
                }
            }
        }
    }
}

impl Node {
    /// Rounds the embeddings of `records`, and adds their projections. `vectors` are those of their collection.
    pub(crate) async fn finish_records(
        &self,
        mut records: Vec<PutRecord>,
        vectors: &[NamedVector],
    ) -> Result<Vec<PutRecord>, ApiError> {
        records.iter_mut().for_each(|record| sixteen_bits::round(record, vectors));
        for vector in vectors {
            let Some((source, projection)) = source_of(vector, vectors).zip(vector.projection.as_ref()) else {
                continue;
            };
            let (source_id, dimension) = (source.id, source.vector_space.as_ref().map_or(0, |space| space.dimension));
            if records.iter().all(|record| !record.embeddings.contains_key(&source_id)) {
                continue;
            }
            let (matrix, vector) = (self.models.projections.get(projection).await?, [vector.clone()]);
            let project = move |mut record: PutRecord| {
                if let Some(source) = record.embeddings.get(&source_id) {
                    record.embeddings.insert(vector[0].id, matrix.apply(source, dimension as usize)?);
                    sixteen_bits::round(&mut record, &vector);
                }
                Ok(record)
            };
            records = blocking(move || records.into_iter().map(project).collect::<Result<_, ApiError>>()).await?;
        }
        Ok(records)
    }
}

/// Proposes finished `records` together with the vectors of their collection. Returns the effect of each, and the log index.
pub(super) async fn put(
    shard: &LocalReplica,
    entry: &CollectionEntry,
    records: Vec<PutRecord>,
) -> Result<(Vec<i32>, u64), ApiError> {
    let collection = entry.collection.clone().unwrap_or_default();
    let vectors = Some(vector_set(&collection.vectors, entry.last_vector_id));
    let put = PutRecords { vectors, records, quantization: collection.quantization, ..PutRecords::default() };
    let (outcome, index) =
        shard.propose("", collection.uid, Command::Put(put), Deadline::after(PROPOSAL_TIMEOUT)).await?;
    Ok((outcome.effects, index))
}
