//! The step of a job that fills a named vector: all nodes encode some thumbnails, and one command stores the embeddings. For a projection,
//! this node derives them from stored ones.
//!
//! Each embedding names the record that it was computed from, so that an image that has changed meanwhile does not get it. The
//! new record of such an image lies beyond the cursor.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_common::ids::VectorId;
use omma_common::limits::{MAX_MESSAGE_BYTES, MAX_REGIONS};
use omma_common::projection::source_of;
use omma_proto::internal::v1::{CollectionEntry, EncodePictureRequest, PutRecord};
use omma_proto::v1::{NamedVector, PutEffect};

use super::{STEP_TIME, Step};
use crate::group::state_machine::StateError;
use crate::images::{FillInput, Lacking};
use crate::node::encoders::request_for;
use crate::node::{blocking, vectors};
use crate::runtime::cores;

/// Most pictures of a step.
const MAX_PICTURES: usize = 512;
/// Most numbers in the embeddings of a step, even if each picture has all the regions that it can have: half of a message.
const MAX_NUMBERS: usize = MAX_MESSAGE_BYTES / 2 / size_of::<f32>();
/// Pictures in flight for each node with a GPU, which needs full batches.
const IN_FLIGHT_ON_GPU: usize = 32;
/// Time limit for one picture. It only gets the processor time that requests leave.
const ENCODE_TIMEOUT: Duration = Duration::from_secs(60);

impl Step<'_> {
    pub(super) async fn fill(&mut self, vector: VectorId) -> Result<(), ApiError> {
        let (uid, (entry, filled)) = (self.uid, self.collection(vector)?);
        if self.shard.state.collection(uid).is_none_or(|stored| stored.last_vector_id < vector) {
            // From now on, the group refuses puts that were prepared without the vector.
            vectors::put(self.shard, &entry, Vec::new()).await?;
        }
        let still_owns = self.begin_read().await?;
        let in_step_time = (self.part.images_per_second * STEP_TIME.as_secs_f64()) as usize;
        let dimension = filled.vector_space.as_ref().map_or(1, |space| space.dimension as usize);
        let that_fit = MAX_PICTURES.min(MAX_NUMBERS / (dimension * (MAX_REGIONS + 1)));
        // The first step only counts, so that people see at once how much there is to do.
        let most = self.part.report_time.map_or(0, |_| in_step_time.max(self.in_flight()).min(that_fit));
        let (state, slots, cursor) = (self.shard.state.clone(), self.slots.clone(), self.part.cursor);
        let lacking = blocking(move || state.lacking(uid, vector, &slots, cursor, most)).await?;
        still_owns()?;
        let Lacking { inputs, passed_over, cursor, is_end, total } = lacking;
        let mut unusable = 0;
        if !inputs.is_empty() {
            // These hold if the step fails.
            (self.part.finished, self.part.remaining_count) = (false, total.saturating_sub(self.part.skipped_count));
            self.node.check_can_store(self.shard, uid, Deadline::after(Duration::ZERO)).await?;
            let turn = self.turns.fills.acquire().await;
            let embeddings =
                match source_of(&filled, entry.collection.as_ref().map_or(&[], |collection| &collection.vectors)) {
                    Some(source) => self.project(&inputs, source, &filled).await?,
                    None => self.encode(&inputs, &filled).await,
                };
            drop(turn);
            unusable = self.store(vector, &inputs, embeddings).await?;
        }
        let left = total.saturating_sub(inputs.len() as u64) + unusable;
        let part = &mut *self.part;
        part.skipped_count = if is_end { left } else { left.min(part.skipped_count + passed_over + unusable) };
        // An image that was replaced meanwhile may lack the vector again. Only a further step can tell.
        let is_certain = self.done_count + unusable == inputs.len() as u64;
        (part.cursor, part.finished, part.remaining_count) = (cursor, is_end && is_certain, left - part.skipped_count);
        Ok(())
    }

    /// The collection as this node knows it now, and its vector.
    fn collection(&self, vector: VectorId) -> Result<(CollectionEntry, NamedVector), ApiError> {
        let metadata = self.node.metadata.current();
        let found = metadata.collections.iter().find_map(|entry| {
            let collection = entry.collection.as_ref().filter(|collection| collection.uid == self.uid)?;
            Some((entry.clone(), collection.vectors.iter().find(|known| known.id == vector)?.clone()))
        });
        Ok(found.ok_or(StateError::VectorDropped)?)
    }

    /// How many pictures keep all nodes busy, if they are like this one.
    fn in_flight(&self) -> usize {
        let is_cpu = self.node.encoder.default_model().info().device == "cpu";
        self.node.metadata.current().nodes.len().max(1) * if is_cpu { 2 * cores() } else { IN_FLIGHT_ON_GPU }
    }

    /// The embedding of each thumbnail, or its error.
    async fn encode(&self, inputs: &[FillInput], vector: &NamedVector) -> Vec<Result<Bytes, ApiError>> {
        // All end by the same deadline, so that the step does.
        let deadline = Deadline::after(ENCODE_TIMEOUT);
        let encode = |(position, thumbnail): (usize, &FillInput)| {
            let request = request_for(vector, thumbnail.bytes.clone(), thumbnail.boxes.clone());
            let request = EncodePictureRequest { background: true, ..request };
            async move { (position, self.node.encode_anywhere(request, deadline).await) }
        };
        let calls: Vec<_> = inputs.iter().enumerate().map(encode).collect();
        let by_position: BTreeMap<_, _> =
            futures::stream::iter(calls).buffer_unordered(self.in_flight()).collect().await;
        by_position.into_values().collect()
    }

    /// The projection of each input.
    async fn project(
        &self,
        inputs: &[FillInput],
        source: &NamedVector,
        vector: &NamedVector,
    ) -> Result<Vec<Result<Bytes, ApiError>>, ApiError> {
        let matrix = self.node.models.projections.get(&vector.projection.clone().unwrap_or_default()).await?;
        let (inputs, dimension) =
            (inputs.to_vec(), source.vector_space.as_ref().map_or(0, |space| space.dimension as usize));
        Ok(blocking(move || inputs.iter().map(|input| matrix.apply(&input.bytes, dimension)).collect()).await)
    }

    /// Stores the embeddings that there are. Returns the number of unusable thumbnails, or the first other error.
    async fn store(
        &mut self,
        vector: VectorId,
        inputs: &[FillInput],
        embeddings: Vec<Result<Bytes, ApiError>>,
    ) -> Result<u64, ApiError> {
        let (mut records, mut unusable, mut failure) = (Vec::new(), 0, None);
        for (FillInput { id, key, .. }, embedding) in inputs.iter().zip(embeddings) {
            match embedding {
                Ok(embedding) => {
                    let (id, embeddings) = (id.clone(), [(vector, embedding)].into());
                    records.push(PutRecord {
                        id,
                        embeddings,
                        amends: true,
                        computed_from: *key,
                        ..PutRecord::default()
                    });
                }
                Err(error) if error.reason.code() == tonic::Code::InvalidArgument => unusable += 1,
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        if !records.is_empty() {
            let (entry, _) = self.collection(vector)?;
            let records =
                self.node.finish_records(records, &entry.collection.clone().unwrap_or_default().vectors).await?;
            let (effects, index) = vectors::put(self.shard, &entry, records).await?;
            self.done_count = effects.iter().filter(|effect| **effect == PutEffect::Replaced as i32).count() as u64;
            self.part.applied_index = index;
        }
        failure.map_or(Ok(unusable), Err)
    }
}
