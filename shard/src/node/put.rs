//! Proposes the puts and updates of clients and jobs.
//!
//! Scores and distances may differ between machines, so the leader evaluates subscriptions and conditions beforehand. The command names
//! the versions that it has read, and is refused if they have changed (optimistic concurrency control). Its next try has the collection
//! to itself in this group, so that an image which changes all the time cannot starve it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::schema::image::timestamp;
use omma_common::schema::succession::successor;
use omma_common::schema::update::updated;
use omma_common::schema::{stored, values};
use omma_index::attributes::matches;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{GroupRequestHeader, ImageOutcome, UpsertRecords};
use omma_proto::v1::Filter;

use super::propose::command_for;
use super::subscriptions::Watchlist;
use super::{LocalReplica, Node, blocking, split};
use crate::group::state_machine::StateError;
use crate::images::{Document, Expiry, ImageState};

/// After this time, no further record is evaluated. Other writes of the collection may be waiting.
const MAX_EVALUATION: Duration = Duration::from_secs(5);

/// A write that makes events.
#[derive(Clone)]
pub(crate) struct Put<'a> {
    pub(crate) header: &'a GroupRequestHeader,
    pub(crate) request_id: &'a str,
    /// Its updates still have their conditions.
    pub(crate) command: UpsertRecords,
    /// For all updates that have none.
    pub(crate) condition: Option<Arc<Filter>>,
}

impl Node {
    /// Proposes the first records of a put, as far as their events fit. Returns their outcome and the log index.
    pub(crate) async fn propose_upsert(
        &self,
        shard: &LocalReplica,
        mut put: Put<'_>,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, u64), ApiError> {
        let mut rest = std::mem::take(&mut put.command.records);
        let mut outcome = ImageOutcome::default();
        let mut index = 0;
        for length in shard
            .command_lengths(put.header.collection_uid, split::images_of(&put.command, &rest))
            .await?
        {
            let mut part = put.clone();
            part.command.records = rest.drain(..length).collect();
            part.command.is_partial |= !rest.is_empty();
            let applied = self.propose_part(shard, part, deadline).await?;
            let is_cut_short = applied.0.effects.len() < length;
            split::join(&mut outcome, applied.0);
            index = applied.1;
            if is_cut_short {
                break;
            }
        }
        Ok((outcome, index))
    }

    async fn propose_part(
        &self,
        shard: &LocalReplica,
        put: Put<'_>,
        deadline: Deadline,
    ) -> Result<(ImageOutcome, u64), ApiError> {
        let Put {
            header,
            request_id,
            mut command,
            condition,
        } = put;
        let has_conditions = condition.is_some()
            || command
                .records
                .iter()
                .flat_map(|record| &record.update)
                .any(|own| own.condition.is_some());
        let uid = header.collection_uid;
        let mut has_raced = false;
        loop {
            let announced = shard
                .state
                .collection(uid)
                .map_or(0, |stored| stored.last_subscription_id);
            let writers = self.watchlist(uid, announced, deadline).await?.writers(header.group_id);
            let turn = async {
                if has_raced {
                    (Some(writers.write().await), None)
                } else {
                    (None, Some(writers.read().await))
                }
            };
            let _turn = deadline
                .run("waiting for other writes of the same images", turn)
                .await?;
            // A subscription may have come meanwhile.
            let watchlist = self.watchlist(uid, announced, deadline).await?;
            command.last_subscription_id = Some(watchlist.last_id);
            if watchlist.is_empty() && !has_conditions {
                return shard
                    .propose_command(command_for(header, request_id, Command::Upsert(command)), deadline)
                    .await;
            }
            // It costs as much as a search for each image.
            let permit = self.admit_read(self.accounts.client_of(uid), deadline).await?;
            let max_events = self.config.flags.tenants.max_put_events as usize;
            let evaluation = Evaluation {
                watchlist,
                header: header.clone(),
                condition: condition.clone(),
                max_events,
            };
            let state = shard.state.clone();
            let put = command.clone();
            let put = blocking(move || (evaluation.run(&state, put), permit).0).await?;
            if let Some(applied) = shard
                .try_propose(command_for(header, request_id, Command::Upsert(put)), deadline)
                .await?
            {
                return Ok(applied);
            }
            has_raced = true;
        }
    }

    /// The error of the records that [`Node::propose_upsert`] has left out.
    pub(crate) fn too_many_events(&self) -> ApiError {
        let most = self.config.flags.tenants.max_put_events;
        let text = format!(
            "one put may cause {most} events in a shard group (--max-put-events), and be compared with \
             subscriptions for {MAX_EVALUATION:?}: send this image again"
        );
        ApiError::new(Reason::Overloaded, text).with_limit("max-put-events", most)
    }
}

struct Evaluation {
    watchlist: Arc<Watchlist>,
    header: GroupRequestHeader,
    condition: Option<Arc<Filter>>,
    max_events: usize,
}

impl Evaluation {
    /// Decides the conditions of records, and gives them their matches. For those, the image counts that each one will make, with all
    /// that it inherits. Leaves out the last records if there would be too many events, or if they take too long. Blocks.
    fn run(&self, state: &ImageState, mut put: UpsertRecords) -> Result<UpsertRecords, StateError> {
        let snapshot = state.snapshot_of(self.header.collection_uid)?;
        let schema = stored::of(&self.header);
        let expiry = Expiry {
            attribute: put.expiry_attribute.clone(),
            until: timestamp(put.write_micros),
        };
        let all = Vec::from_iter(schema.fields.keys().copied());
        let compared = schema
            .fields
            .iter()
            .filter(|(_, field)| stored::has_embeddings(field) && !self.watchlist.is_empty());
        let for_updates = Vec::from_iter(stored::filterable(&schema).chain(compared.map(|(id, _)| *id)));
        let mut events = 0;
        let begun = Instant::now();
        for (position, record) in put.records.iter_mut().enumerate() {
            let fields = if record.update.is_some() { &for_updates } else { &all };
            let old = snapshot.document(&record.id, fields.iter().copied())?;
            let version = |field| {
                old.as_ref()
                    .and_then(|old| old.versions.get(field))
                    .copied()
                    .unwrap_or(0)
            };
            let inherited = fields.iter().filter(|field| !record.values.contains_key(field));
            record.expected_versions = inherited.map(|field| (*field, version(field))).collect();
            let own = record.update.as_mut().and_then(|update| update.condition.take());
            if let Some(condition) = own.as_ref().or(self.condition.as_deref()) {
                // An absent image has the same versions as one without attributes, so it needs the same verdict.
                let attributes = old
                    .as_ref()
                    .map(|old| values::filterable(&schema, &old.values))
                    .unwrap_or_default();
                record.fails_condition = !matches(condition, &record.id, &attributes);
            }
            if record.fails_condition || self.watchlist.is_empty() {
                continue;
            }
            let live = old
                .as_ref()
                .filter(|old| !expiry.includes(&old.values))
                .map(Document::as_predecessor);
            let next = match &record.update {
                Some(update) => live.and_then(|old| updated(old, update, put.limits.unwrap_or_default()).ok()),
                None => successor(&schema, live, record).map(|next| next.values),
            };
            record.matches = next
                .map(|next| {
                    self.watchlist
                        .matches((&self.header).into(), &schema, &record.id, &next)
                })
                .unwrap_or_default();
            events += record.matches.len();
            if events > self.max_events || position > 0 && begun.elapsed() > MAX_EVALUATION {
                put.is_partial = true;
                put.records.truncate(position);
                break;
            }
        }
        Ok(put)
    }
}
