//! Evaluates the commands that change images, and proposes the results. The evaluation checks each write condition, and
//! finds the subscriptions (stored queries) that each image matches, or stops matching. These get an event.
//!
//! Floating-point scores and distances can differ between machines, so the leader evaluates them before the proposal.
//! The command lists the versions of the stored values that the leader read, and is rejected if they have changed
//! (optimistic concurrency control). The leader then retries with an exclusive lock on the collection in this shard
//! group, so that other writes cannot cause conflicts forever.

mod feeds;
mod files;
mod frames;
pub(crate) mod subscriptions;

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_cluster::schema::inheritance::image_after_write;
use omma_cluster::schema::update::apply_update;
use omma_cluster::schema::{Schema, stored, values};
use omma_cluster::uid::HasUid;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_engine::StateError;
use omma_engine::images::{Document, Expiry, ImageState, ReadSnapshot};
use omma_index::attributes::matches;
use omma_metadata::{MetadataStateMachine, feature_level};
use omma_proto::v1::Filter;
use omma_proto_internal::v1::image_command::Command;
use omma_proto_internal::v1::{
    FeedImage, FeedUpdate, GroupRequestHeader, ImageCommand, ImageOutcome, KeptEntries, StoredSchema, UpsertRecords,
};
use omma_raft::LogIndex;
use omma_server::threads::blocking_with_permit;

use self::subscriptions::{SubscriptionCache, SubscriptionKind, Subscriptions};
use crate::admission::Admission;
use crate::replicas::propose::{TenantLimits, build_command, now_micros};
use crate::replicas::{LocalReplica, split};

/// The time limit for evaluating the records of one command. Other writes to the collection may be waiting.
const MAX_EVALUATION_TIME: Duration = Duration::from_secs(5);

/// The version that stands for a field without a stored value.
const MISSING_VALUE_VERSION: u64 = 0;

/// A request to write images or to update their attributes, with one record for each image.
pub(crate) struct Upsert<'a> {
    pub(crate) header: &'a GroupRequestHeader,
    pub(crate) request_id: &'a str,
    /// The records, whose conditions have not been evaluated yet.
    pub(crate) command: UpsertRecords,
    /// The default condition, for records that do not specify one.
    pub(crate) condition: Option<Arc<Filter>>,
}

/// A request that changes images: an upsert, a deletion, or the values that a job has computed.
#[derive(Clone)]
pub(crate) struct Write<'a> {
    pub(crate) header: &'a GroupRequestHeader,
    /// May be empty.
    pub(crate) request_id: &'a str,
    pub(crate) command: Command,
    pub(crate) tenant_limits: TenantLimits,
}

/// What to do with the remaining images of a request once a command has reached the limit on events.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AtEventLimit {
    Stop,
    Continue,
}

/// A command that was applied.
struct Applied {
    outcome: ImageOutcome,
    log_index: LogIndex,
    /// The number of images that the evaluation left in the command.
    image_count: usize,
}

/// Evaluates and proposes the commands that change images.
pub(crate) struct Upserter {
    pub(crate) subscriptions: SubscriptionCache,
    metadata: MetadataStateMachine,
    admission: Arc<Admission>,
    /// The maximum number of events that one command may generate.
    max_events: u32,
}

impl Upserter {
    pub(crate) fn new(admission: Arc<Admission>, metadata: MetadataStateMachine, max_events: u32) -> Self {
        Self {
            subscriptions: SubscriptionCache::new(metadata.clone()),
            metadata,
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
        upsert: Upsert<'_>,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, LogIndex), ApiError> {
        let write = Write {
            header: upsert.header,
            request_id: upsert.request_id,
            command: Command::Upsert(upsert.command),
            tenant_limits: TenantLimits::Enforce,
        };
        self.propose_parts(replica, write, upsert.condition, AtEventLimit::Stop, deadline)
            .await
    }

    /// Proposes a write whose response cannot report single images as failed, in as many commands as its events need.
    /// Returns its outcome and its last log index.
    pub(crate) async fn propose_all(
        &self,
        replica: &LocalReplica,
        write: Write<'_>,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, LogIndex), ApiError> {
        let condition = None;
        self.propose_parts(replica, write, condition, AtEventLimit::Continue, deadline)
            .await
    }

    /// Splits a large write into several Raft commands, and proposes them in order.
    async fn propose_parts(
        &self,
        replica: &LocalReplica,
        mut write: Write<'_>,
        condition: Option<Arc<Filter>>,
        at_event_limit: AtEventLimit,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, LogIndex), ApiError> {
        let mut outcome = ImageOutcome::default();
        let mut last_log_index = LogIndex::ZERO;

        let mut lengths = replica.plan_command_sizes(write.header.uid(), &write.command).await?;
        lengths.reverse();
        while let Some(length) = lengths.pop() {
            let mut part = write.clone();
            split::keep_first(&mut part.command, length);
            let applied = self.propose_part(replica, part, condition.clone(), deadline).await?;
            split::remove_first(&mut write.command, applied.image_count);
            split::merge_outcome(&mut outcome, applied.outcome);
            last_log_index = applied.log_index;

            if applied.image_count < length {
                if at_event_limit == AtEventLimit::Stop {
                    break;
                }
                lengths.push(length - applied.image_count);
            }
        }
        Ok((outcome, last_log_index))
    }

    /// Evaluates and proposes one command, and retries after conflicts.
    async fn propose_part(
        &self,
        replica: &LocalReplica,
        write: Write<'_>,
        condition: Option<Arc<Filter>>,
        deadline: Deadline,
    ) -> Result<Applied, ApiError> {
        let uid = write.header.uid();
        let group_id = replica.raft.group();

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
                .write_lock(group_id);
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
            let last_subscription_id = subscriptions.last_id;
            let (mut command, images) = self
                .evaluate(replica, &write, subscriptions, condition.clone(), deadline)
                .await?;
            if let Command::Upsert(upsert) = &mut command {
                upsert.last_subscription_id = Some(last_subscription_id);
            }

            let image_count = split::image_count(&command);
            let feed_update = FeedUpdate {
                last_subscription_id,
                group_id,
                write_micros: now_micros(),
                images,
            };
            let command = ImageCommand {
                feed_update: feature_level::is_upgraded(&self.metadata.current()).then_some(feed_update),
                ..build_command(write.header, write.request_id, command)
            };
            if let Some((outcome, log_index)) = replica.try_propose(command, write.tenant_limits, deadline).await? {
                return Ok(Applied {
                    outcome,
                    log_index,
                    image_count,
                });
            }
            // A stored value has changed since the evaluation read it.
            had_conflict = true;
        }
    }

    /// Returns the evaluated command of `write`, and its events for change feeds. See [`EvaluationInputs::run`].
    async fn evaluate(
        &self,
        replica: &LocalReplica,
        write: &Write<'_>,
        subscriptions: Arc<Subscriptions>,
        condition: Option<Arc<Filter>>,
        deadline: Deadline,
    ) -> Result<(Command, Vec<FeedImage>), ApiError> {
        let command = write.command.clone();
        let has_conditions_or_alerts = match &command {
            // A restore has no conditions, and raises no alerts.
            Command::Upsert(upsert) if upsert.kept_entries() == KeptEntries::Unspecified => {
                let mut updates = upsert.records.iter().flat_map(|record| &record.update);
                condition.is_some()
                    || updates.any(|update| update.condition.is_some())
                    || subscriptions.has_any(SubscriptionKind::Alert)
            }
            _ => false,
        };
        let pass_count = u32::from(has_conditions_or_alerts) + u32::from(subscriptions.has_any(SubscriptionKind::Feed));
        if pass_count == 0 {
            return Ok((command, Vec::new()));
        }

        // Evaluating an image costs about as much as a search, so it needs a read permit.
        let client = self.admission.accounts.tenant_id_for_collection(write.header.uid());
        let permit = self.admission.admit_read(client, deadline).await?;
        let inputs = EvaluationInputs {
            subscriptions,
            header: write.header.clone(),
            condition,
            has_conditions_or_alerts,
            limits: EvaluationLimits {
                max_events: self.max_events as usize,
                max_time: MAX_EVALUATION_TIME.min(deadline.remaining() / 2) / pass_count,
            },
        };
        let state = replica.state.clone();
        blocking_with_permit(permit, move || inputs.run(&state, command)).await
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

/// Bounds one pass over the images of a command. Conditions and alerts take one pass, and change feeds another.
#[derive(Clone, Copy)]
struct EvaluationLimits {
    max_events: usize,
    max_time: Duration,
}

impl EvaluationLimits {
    /// Whether the command must end before the image at `position`, with which it would have `event_count` events. The
    /// first image is exempt, so that even a slow write makes progress.
    fn excludes(self, position: usize, event_count: usize, started_at: Instant) -> bool {
        position > 0 && (event_count > self.max_events || started_at.elapsed() > self.max_time)
    }
}

/// The inputs for checking the conditions and matching the subscriptions of one command on a blocking thread.
struct EvaluationInputs {
    subscriptions: Arc<Subscriptions>,
    header: GroupRequestHeader,
    condition: Option<Arc<Filter>>,
    has_conditions_or_alerts: bool,
    limits: EvaluationLimits,
}

impl EvaluationInputs {
    /// Returns the evaluated `command`, and its events for change feeds. Drops the remaining images once a limit is
    /// exceeded. Blocks on disk I/O.
    fn run(&self, state: &ImageState, mut command: Command) -> Result<(Command, Vec<FeedImage>), ApiError> {
        let snapshot = state.collection_snapshot(self.header.uid())?;
        if let Command::Upsert(upsert) = &mut command
            && self.has_conditions_or_alerts
        {
            self.evaluate_records(&snapshot, upsert)?;
        }
        let images = feeds::find_events(&snapshot, &self.header, &self.subscriptions, self.limits, &mut command)?;
        Ok((command, images))
    }

    /// Evaluates the condition of each record, and adds the alerts that it matches. Matching uses the image as it will
    /// be after the write, including the values that it inherits from the stored image.
    fn evaluate_records(&self, snapshot: &ReadSnapshot, upsert: &mut UpsertRecords) -> Result<(), StateError> {
        let has_alerts = self.subscriptions.has_any(SubscriptionKind::Alert);
        let schema = stored::from_header(&self.header);
        let condition_schema = schema_for_conditions(&self.header);
        let expiry = Expiry::from_upsert(upsert);
        let all_fields: Vec<_> = schema.fields.keys().copied().collect();
        // An attribute update only has to read the filterable fields, plus the embeddings if there are alerts.
        let embedding_fields = schema
            .fields
            .iter()
            .filter(|(_, field)| stored::has_embeddings(field) && has_alerts);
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
            if record.fails_condition || is_deletion || !has_alerts {
                continue;
            }

            let live_image = stored_image
                .as_ref()
                .filter(|stored_image| !expiry.is_expired(&stored_image.values));
            let image_before_write = live_image.map(Document::as_image_before_write);
            let new_image = match &record.update {
                Some(update) => image_before_write
                    .and_then(|image| apply_update(image, update, upsert.limits.unwrap_or_default()).ok()),
                None => image_after_write(&schema, image_before_write, record).map(|new_image| new_image.values),
            };
            record.matches = new_image
                .filter(|new_image| !expiry.is_expired(new_image))
                .map(|new_image| {
                    let fields = Schema::from(&self.header);
                    files::find_alerts(&self.subscriptions, fields, &schema, record, live_image, &new_image)
                })
                .unwrap_or_default();

            event_count += record.matches.len();
            if self.limits.excludes(position, event_count, started_at) {
                upsert.is_partial = true;
                upsert.records.truncate(position);
                break;
            }
        }
        Ok(())
    }
}
