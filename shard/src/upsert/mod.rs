//! Evaluates upserts and attribute updates, and proposes the results. The evaluation checks each write condition, and
//! finds the subscriptions (stored queries) that each image matches. Every match generates an event.
//!
//! Floating-point scores and distances can differ between machines, so the leader evaluates them before the proposal.
//! The command lists the versions of the stored values that the leader read, and is rejected if they have changed
//! (optimistic concurrency control). The leader then retries with an exclusive lock on the collection in this shard
//! group, so that other writes cannot cause conflicts forever.

mod frames;
pub(crate) mod subscriptions;

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_cluster::schema::image::micros_to_timestamp;
use omma_cluster::schema::inheritance::image_after_write;
use omma_cluster::schema::update::apply_update;
use omma_cluster::schema::{Schema, stored, values};
use omma_cluster::uid::HasUid;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_engine::StateError;
use omma_engine::images::{Document, Expiry, ImageState};
use omma_index::attributes::matches;
use omma_metadata::MetadataStateMachine;
use omma_proto::v1::Filter;
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{GroupRequestHeader, ImageOutcome, StoredSchema, UpsertRecords};
use omma_raft::LogIndex;
use omma_server::threads::blocking_with_permit;

use self::subscriptions::{SubscriptionCache, Subscriptions};
use crate::admission::Admission;
use crate::replicas::propose::build_command;
use crate::replicas::{LocalReplica, split};

/// The time limit for evaluating the records of one command. Other writes to the collection may be waiting.
const MAX_EVALUATION_TIME: Duration = Duration::from_secs(5);

/// The version that stands for a field without a stored value.
const MISSING_VALUE_VERSION: u64 = 0;

/// A request to write images or to update their attributes, with one record for each image.
#[derive(Clone)]
pub(crate) struct Upsert<'a> {
    pub(crate) header: &'a GroupRequestHeader,
    pub(crate) request_id: &'a str,
    /// The records, whose conditions have not been evaluated yet.
    pub(crate) command: UpsertRecords,
    /// The default condition, for records that do not specify one.
    pub(crate) condition: Option<Arc<Filter>>,
}

/// Evaluates and proposes upserts.
pub(crate) struct Upserter {
    pub(crate) subscriptions: SubscriptionCache,
    admission: Arc<Admission>,
    /// The maximum number of events that one command may generate.
    max_events: u32,
}

impl Upserter {
    pub(crate) fn new(admission: Arc<Admission>, metadata: MetadataStateMachine, max_events: u32) -> Self {
        Self {
            subscriptions: SubscriptionCache::new(metadata),
            admission,
            max_events,
        }
    }

    /// Proposes an upsert, and returns its outcome and its last log index. If the records would generate too many
    /// events, only the first records are written. The outcome's `effects` has one entry for each processed record, so
    /// the caller can tell where the write stopped.
    pub(crate) async fn propose(
        &self,
        replica: &LocalReplica,
        mut upsert: Upsert<'_>,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, LogIndex), ApiError> {
        let mut remaining_records = std::mem::take(&mut upsert.command.records);
        let mut outcome = ImageOutcome::default();
        let mut last_log_index = LogIndex::ZERO;

        // Split a large upsert into several Raft commands. `is_partial` marks a command that more records will follow.
        let costs = split::record_costs(&upsert.command, &remaining_records);
        for length in replica.plan_command_sizes(upsert.header.uid(), costs).await? {
            let mut part = upsert.clone();
            part.command.records = remaining_records.drain(..length).collect();
            part.command.is_partial |= !remaining_records.is_empty();

            let (part_outcome, part_index) = self.propose_part(replica, part, deadline).await?;
            let is_truncated = part_outcome.effects.len() < length;
            split::merge_outcome(&mut outcome, part_outcome);
            last_log_index = part_index;
            if is_truncated {
                break;
            }
        }
        Ok((outcome, last_log_index))
    }

    /// Evaluates and proposes one command, and retries after conflicts.
    async fn propose_part(
        &self,
        replica: &LocalReplica,
        upsert: Upsert<'_>,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, LogIndex), ApiError> {
        let Upsert {
            header,
            request_id,
            mut command,
            condition,
        } = upsert;
        let has_conditions = condition.is_some()
            || command
                .records
                .iter()
                .flat_map(|record| &record.update)
                .any(|update| update.condition.is_some());
        let uid = header.uid();

        let mut had_conflict = false;
        loop {
            let last_subscription_id = replica
                .state
                .collection(uid)
                .map_or(0, |stored| stored.last_subscription_id);
            let lock = self
                .subscriptions
                .get(uid, last_subscription_id, deadline)
                .await?
                .write_lock(header.group_id);
            // The first attempt shares the lock, and a retry holds it exclusively. The two guards have different types,
            // so they are returned as a pair of options.
            let acquire_lock = async {
                if had_conflict {
                    (Some(lock.write().await), None)
                } else {
                    (None, Some(lock.read().await))
                }
            };
            let _guard = deadline
                .run("waiting for other writes of the same images", acquire_lock)
                .await?;

            // A subscription may have been created while this write waited for the lock.
            let subscriptions = self.subscriptions.get(uid, last_subscription_id, deadline).await?;
            command.last_subscription_id = Some(subscriptions.last_id);
            if subscriptions.is_empty() && !has_conditions {
                return replica
                    .propose_command(build_command(header, request_id, Command::Upsert(command)), deadline)
                    .await;
            }

            // Evaluating an image costs about as much as a search, so it needs a read permit.
            let client = self.admission.accounts.tenant_id_for_collection(uid);
            let permit = self.admission.admit_read(client, deadline).await?;
            let evaluation = EvaluationInputs {
                subscriptions,
                header: header.clone(),
                condition: condition.clone(),
                max_events: self.max_events as usize,
            };
            let state = replica.state.clone();
            let upsert = command.clone();
            let upsert = blocking_with_permit(permit, move || evaluation.run(&state, upsert)).await?;
            if let Some(result) = replica
                .try_propose(build_command(header, request_id, Command::Upsert(upsert)), deadline)
                .await?
            {
                return Ok(result);
            }
            // A stored value has changed since the evaluation read it.
            had_conflict = true;
        }
    }

    /// Returns the error for the records that [`Self::propose`] did not write.
    pub(crate) fn event_limit_error(&self) -> ApiError {
        let limit = self.max_events;
        let message = format!(
            "one upsert may generate at most {limit} events per shard group (--max-upsert-events), and spend at most \
             {MAX_EVALUATION_TIME:?} matching subscriptions: send this image again"
        );
        ApiError::new(Reason::Overloaded, message).with_limit("max-upsert-events", limit)
    }
}

/// Returns the fields that a write condition can test. Within a namespace, those that reveal other images are masked.
///
/// The coordinator cannot mask them in the condition, as it does for reads, because each attempt of a write carries the
/// latest schema. That can have fields that were added after the request was built.
fn schema_for_conditions(header: &GroupRequestHeader) -> StoredSchema {
    let mut schema = stored::from_header(header);
    let has_namespace = !header.namespace_prefix.is_empty();
    for field in Schema::from(header).all_fields() {
        if has_namespace && field.depends_on_other_images() {
            schema.fields.remove(&field.id);
        }
    }
    schema
}

/// The inputs for checking the conditions and matching the subscriptions of one command on a blocking thread.
struct EvaluationInputs {
    subscriptions: Arc<Subscriptions>,
    header: GroupRequestHeader,
    condition: Option<Arc<Filter>>,
    max_events: usize,
}

impl EvaluationInputs {
    /// Evaluates the condition of each record, and adds the subscriptions that it matches. Matching uses the image as
    /// it will be after the write, including the values that it inherits from the stored image.
    ///
    /// Drops the remaining records once the event limit or the time limit is exceeded. Blocks on disk I/O.
    fn run(&self, state: &ImageState, mut upsert: UpsertRecords) -> Result<UpsertRecords, StateError> {
        let snapshot = state.collection_snapshot(self.header.uid())?;
        let schema = stored::from_header(&self.header);
        let condition_schema = schema_for_conditions(&self.header);
        let job_micros = upsert.job.as_ref().and_then(|job| job.create_micros);
        let expiry = Expiry {
            attribute: upsert.expiry_attribute.clone(),
            cutoff: micros_to_timestamp(job_micros.unwrap_or(upsert.write_micros)),
        };
        let all_fields: Vec<_> = schema.fields.keys().copied().collect();
        // An attribute update only has to read the filterable fields, plus the embeddings if there are subscriptions.
        let embedding_fields = schema
            .fields
            .iter()
            .filter(|(_, field)| stored::has_embeddings(field) && !self.subscriptions.is_empty());
        let update_fields: Vec<_> = stored::filterable_field_ids(&schema)
            .chain(embedding_fields.map(|(id, _)| *id))
            .collect();

        let is_from_job = upsert.job.is_some();
        let mut event_count = 0;
        let started_at = Instant::now();
        for (position, record) in upsert.records.iter_mut().enumerate() {
            let record_condition = record.update.as_mut().and_then(|update| update.condition.take());
            // A write with an outdated external version is ignored, so it must not count against the event limit.
            record.is_stale |= snapshot.is_stale(&record.id, record.external_version)?;
            if record.is_stale {
                continue;
            }

            let is_deletion = is_from_job && record.update.is_none();
            let fields = if record.update.is_some() || is_deletion {
                &update_fields
            } else {
                &all_fields
            };
            let stored_image = snapshot.find_document(&record.id, fields.iter().copied())?;
            let version = |field| {
                stored_image
                    .as_ref()
                    .and_then(|stored_image| stored_image.versions.get(field))
                    .copied()
                    .unwrap_or(MISSING_VALUE_VERSION)
            };
            // The evaluation depends on the stored values that the record does not overwrite. List their versions, so
            // that the command is rejected if one of them changes before it is applied.
            let inherited_fields = fields.iter().filter(|field| !record.values.contains_key(field));
            record.expected_versions = inherited_fields.map(|field| (*field, version(field))).collect();

            if let Some(condition) = record_condition.as_ref().or(self.condition.as_deref()) {
                // Treat a missing image like an image without attributes, because both have the same
                // `expected_versions`. A change from one to the other would not be detected as a conflict.
                let attributes = stored_image
                    .as_ref()
                    .map(|stored_image| values::filterable_attributes(&condition_schema, &stored_image.values))
                    .unwrap_or_default();
                record.fails_condition |= !matches(condition, &record.id, &attributes);
            }
            if record.fails_condition || is_deletion || self.subscriptions.is_empty() {
                continue;
            }

            let image_before_write = stored_image
                .as_ref()
                .filter(|stored_image| !expiry.is_expired(&stored_image.values))
                .map(Document::as_image_before_write);
            let new_image = match &record.update {
                Some(update) => image_before_write
                    .and_then(|image| apply_update(image, update, upsert.limits.unwrap_or_default()).ok()),
                None => image_after_write(&schema, image_before_write, record).map(|new_image| new_image.values),
            };
            record.matches = new_image
                .filter(|new_image| !expiry.is_expired(new_image))
                .map(|new_image| {
                    self.subscriptions
                        .matches((&self.header).into(), &schema, &record.id, &new_image)
                })
                .unwrap_or_default();

            event_count += record.matches.len();
            // The first record is exempt from the time limit, so that even a slow upsert makes progress.
            if event_count > self.max_events || (position > 0 && started_at.elapsed() > MAX_EVALUATION_TIME) {
                upsert.is_partial = true;
                upsert.records.truncate(position);
                break;
            }
        }
        Ok(upsert)
    }
}
