//! The step of a job that updates attributes by filter. The filter is also the condition of each update, so an image
//! that has changed since it was found is only updated if it still satisfies it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::error::ApiError;
use omma_proto::internal::v1::{GroupRequestHeader, MatchingUpdate, RecordProblem, UpsertRecord, UpsertRecords};
use omma_proto::v1::WriteEffect;
use omma_proto::v1::attribute_value::Kind;
use prost::Message;

use super::{STEP_TIME, Step};
use crate::replicas::propose::upsert_records;
use crate::runtime::blocking;
use crate::upsert::Upsert;

/// Most images of one command.
const MAX_IMAGES: usize = 512;
/// About the most bytes of attributes that it writes.
const MAX_BYTES: usize = 2 << 20;
/// About the most names and texts that it sets or removes. Each takes its time, however short it is.
const MAX_VALUES: usize = 4096;
/// Time limit for it. One that is given up is applied all the same, is not counted, and is then done again.
const TIMEOUT: Duration = Duration::from_secs(30);

impl Step<'_> {
    pub(super) async fn update(&mut self, MatchingUpdate { update, limits }: MatchingUpdate) -> Result<(), ApiError> {
        let uid = self.uid;
        let mut update = update.unwrap_or_default();
        let filter = Arc::new(
            self.with_current_kept_copies(&update.condition.take().unwrap_or_default())
                .await?,
        );
        let bytes = update.encoded_len() + self.shard.state.mean_bytes(uid).0;
        let texts = update.set.values().map(|value| match &value.kind {
            Some(Kind::StringListValue(list)) => list.values.len(),
            _ => 0,
        });
        let values = update.set.len() + update.remove.len() + texts.sum::<usize>();
        let most = (MAX_BYTES / bytes.max(1))
            .min(MAX_VALUES / values.max(1))
            .clamp(1, MAX_IMAGES);
        let step_begun = Instant::now();
        while step_begun.elapsed() < STEP_TIME {
            let begun = Instant::now();
            self.begin_read().await?;
            let state = self.shard.state.clone();
            let wanted = filter.clone();
            let slots = self.slots.clone();
            let cursor = self.part.cursor;
            let (found, following) = blocking(move || state.next_matching(uid, &wanted, &slots, cursor, most)).await?;
            (self.part.finished, self.part.remaining_count) = (found.is_empty(), (found.len() + following) as u64);
            if self.part.finished {
                break;
            }
            self.node.admission.check_disk_and_memory(self.shard)?;
            let header = &GroupRequestHeader {
                group_id: self.shard.replica.group(),
                ..self.node.cluster.collection_header(uid)?
            };
            let record = |(_, id): &(_, String)| UpsertRecord {
                id: id.clone(),
                update: Some(update.clone()),
                ..UpsertRecord::default()
            };
            let command = UpsertRecords {
                limits,
                ..upsert_records(header, found.iter().map(record).collect())
            };
            let condition = filter.condition.is_some().then(|| filter.clone());
            let passed = self
                .propose_updates(Upsert {
                    header,
                    request_id: "",
                    command,
                    condition,
                })
                .await?;
            self.part.cursor = found
                .iter()
                .take(passed)
                .next_back()
                .ok_or_else(|| self.node.upserter.event_limit_error())?
                .0;
            self.part.remaining_count -= passed as u64;
            // Looking again would never end while new images keep coming.
            (self.has_advanced, self.part.finished) = (true, self.part.remaining_count == 0);
            if self.part.finished {
                break;
            }
            // Requests get the group for at least half of the time.
            tokio::time::sleep(begun.elapsed().min(STEP_TIME)).await;
        }
        Ok(())
    }

    /// Returns how many of the first records are dealt with.
    async fn propose_updates(&mut self, upsert: Upsert<'_>) -> Result<usize, ApiError> {
        let (outcome, index) = self
            .node
            .upserter
            .propose(self.shard, upsert, Deadline::after(TIMEOUT))
            .await?;
        let skipped = outcome
            .remarks
            .values()
            .filter(|remark| remark.problem() != RecordProblem::ConditionNotMet);
        self.part.applied_index = index;
        self.part.skipped_count += skipped.count() as u64;
        self.done_count += outcome
            .effects()
            .filter(|effect| *effect == WriteEffect::Updated)
            .count() as u64;
        Ok(outcome.effects.len())
    }
}
