//! Applies each step to both the cluster and the model, and compares them afterwards.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::mem::take;

use anyhow::{Context, Result};
use futures::future::join_all;
use omma_common::error::Reason;

use super::api::{Api, COLLECTION, SUBSCRIPTION};
use super::checks::{Check, Checker, compare};
use super::coverage::{Disruption, Goal};
use super::erasure::{self, Traces};
use super::feed::{self, Cache};
use super::model::{Backup, Collection, Model};
use super::nodes::{INITIAL_LAYOUT, Layout, Nodes};
use super::report::Report;
use super::restores::{self, restore_command};
use super::step::{Id, Operation, Outcome, READ_REPLICA, Step, User, Victim, Write};
use crate::interactions::{empty_decisions, events, group_duplicates};

/// Older backups are pruned.
const KEPT_BACKUPS: usize = 2;
/// Older deleted collections are purged.
const KEPT_DELETED_COLLECTIONS: usize = 2;
const NO_COLLECTION: &str = "the step needs a collection";

pub(super) struct Run {
    api: Api,
    pub(super) model: Model,
    pub(super) report: Report,
    step_count: usize,
    requested: Layout,
    settled: Layout,
    /// Whether the read replica was replaced since the cluster last settled.
    has_new_read_replica: bool,
    /// The latest erasure.
    erasure_id: u64,
    /// The disruptions of the current step.
    disruptions: Vec<Disruption>,
}

impl Run {
    pub(super) fn new(api: Api) -> Self {
        Self {
            api,
            model: Model {
                live: Some(Collection::default()),
                ..Model::default()
            },
            report: Report::new(),
            step_count: 0,
            requested: INITIAL_LAYOUT,
            settled: INITIAL_LAYOUT,
            has_new_read_replica: false,
            erasure_id: 0,
            disruptions: Vec::new(),
        }
    }

    /// Runs a step, and records its mismatches. Fails only if the run cannot continue.
    pub(super) async fn step(&mut self, nodes: &mut Nodes, step: Step) -> Result<()> {
        self.report.record_step(step);
        self.step_count += 1;
        self.disruptions.clear();

        if matches!(step.operation, Operation::Erase) && Traces::of(&self.model).is_any_deleted_one_on_disk(nodes)? {
            self.report.reached_goals.insert(Goal::DeletedDataOnDisk);
        }
        if let Some(kill) = step.kill {
            tokio::try_join!(nodes.kill(kill), self.apply(step.operation))?;
            self.disruptions.push(match kill.victim {
                Victim::Node(_) => Disruption::NodeKill,
                Victim::AllNodes => Disruption::ClusterKill,
                Victim::Coordinator => Disruption::CoordinatorKill,
            });
        } else {
            self.apply(step.operation).await?;
        }
        match step.operation {
            Operation::Settle => self.settle(nodes).await?,
            Operation::Erase => self.finish_erasure(nodes).await?,
            Operation::ReplaceReadReplica => {
                tokio::task::block_in_place(|| nodes.replace_read_replica())?;
                self.has_new_read_replica = true;
            }
            _ => {}
        }

        if self.model.interrupted_restore.is_some() || matches!(step.operation, Operation::ResumeRestore(_)) {
            let goals = self.disruptions.iter().copied().map(Goal::DisruptedRestoreRace);
            self.report.reached_goals.extend(goals);
        }
        if self.model.interrupted_restore.is_some() {
            return Ok(());
        }
        if self.model.live.is_none() {
            return self.check_deleted_collections().await;
        }
        // Reads show the changes of an unfinished job only in part.
        if !self.model.jobs.is_empty() {
            if self.model.jobs.has_raced {
                let goals = self.disruptions.iter().copied().map(Goal::DisruptedJobRace);
                self.report.reached_goals.extend(goals);
            }
            return Ok(());
        }
        self.check_reads(Check::select(step, self.step_count)).await?;
        self.check_events(step.operation).await?;
        self.check_feed().await
    }

    async fn apply(&mut self, operation: Operation) -> Result<()> {
        match operation {
            Operation::Write(write) => self.write(write).await,
            Operation::Rename { user, from, to } => self.rename(user, from, to).await,
            Operation::Hide(id) => self.hide(id).await,
            Operation::QueueJob(job) => {
                let collection = self.model.live.as_mut().context(NO_COLLECTION)?;
                self.model.jobs.queue(&self.api.operator, collection, job).await
            }
            Operation::ReleaseJobs => self.model.jobs.release(&self.api.operator).await,
            Operation::AwaitJobs => {
                for result in self.model.jobs.finish(&self.api.operator).await? {
                    self.report.record("job", result);
                }
                Ok(())
            }
            Operation::BackUp => self.back_up().await,
            Operation::Restore(position) => self.restore(position).await,
            Operation::InterruptRestore(position) => {
                self.model.interrupted_restore = Some(position);
                restores::interrupt(&self.api, &self.model.backups[position].id).await
            }
            Operation::ResumeRestore(write) => self.resume_restore(write).await,
            Operation::DeleteCollection => self.delete_collection().await,
            Operation::Undelete(position) => self.undelete(position).await,
            Operation::Reshard(groups) => {
                self.requested.groups = groups;
                Ok(self.api.operator.set_group_count(groups as u32).await?)
            }
            Operation::Replicate(factor) => {
                self.requested.replication = factor;
                Ok(self.api.operator.set_replication_factor(factor as u32).await?)
            }
            Operation::Erase => {
                self.erasure_id = self.api.operator.erase_deleted_data().await?;
                Ok(())
            }
            Operation::ReplaceReadReplica | Operation::Settle => Ok(()),
        }
    }

    async fn write(&mut self, write: Write) -> Result<()> {
        let outcome = self.api.write(write).await?;
        self.check_write(write, outcome)
    }

    /// Applies a write to the model, and compares the cluster's response with the model's.
    fn check_write(&mut self, write: Write, mut outcome: Outcome) -> Result<()> {
        let collection = self.model.live.as_mut().context(NO_COLLECTION)?;
        let expected = collection.write(write);
        // A delete also counts an expired image that the cluster has not deleted yet.
        if outcome == Outcome::Deleted && collection.expired.remove(write.id) {
            outcome = Outcome::NotFound;
        }
        self.report.record("write", compare("outcome", outcome, expected));
        self.report.reached_goals.insert(Goal::Write(outcome));
        if !matches!(expected, Outcome::Denied | Outcome::Stale) {
            let races = self.model.jobs.record_write(write);
            self.report.reached_goals.extend(races.into_iter().map(Goal::JobRace));
        }
        Ok(())
    }

    async fn rename(&mut self, user: User, from: Id, to: Id) -> Result<()> {
        let collection = self.model.live.as_mut().context(NO_COLLECTION)?;
        collection.rename(user, from, to);
        self.api.rename(user, from, to, collection.images[to].values).await
    }

    async fn hide(&mut self, id: Id) -> Result<()> {
        let collection = self.model.live.as_mut().context(NO_COLLECTION)?;
        group_duplicates(&self.api.operator, COLLECTION).await?;
        collection.group_duplicates(&self.api.search_by_image(User::Operator).await?);

        if collection.has_kept_copy(id, |_| true) {
            let mut decisions = empty_decisions(COLLECTION);
            decisions.hide.push(id.into());
            self.api.operator.decide_duplicates(decisions).await?;
            collection.mark_as_hidden(id);
        }
        Ok(())
    }

    async fn back_up(&mut self) -> Result<()> {
        let mut collection = self.model.live.clone().context(NO_COLLECTION)?;
        // A backup has the subscriptions, but not their events. The feed reports each restored image.
        collection.cursor.clear();
        collection.cache = Cache::default();

        let arguments = format!("backup -c {COLLECTION} --to backups --keep {KEPT_BACKUPS}");
        let output = self.api.run_command(&arguments).await?;
        let added_count = output["added_images"].as_u64().context("no count of added images")?;
        self.model.backups.push_front(Backup {
            id: output["backup"].as_str().context("no backup ID")?.to_owned(),
            is_incremental: (1..collection.images.len() as u64).contains(&added_count),
            collection,
        });
        self.model.backups.truncate(KEPT_BACKUPS);
        Ok(())
    }

    async fn restore(&mut self, position: usize) -> Result<()> {
        let backup = &self.model.backups[position];
        self.api.run_command(&restore_command(&backup.id)).await?;
        self.model.live = Some(backup.collection.clone());
        if backup.is_incremental {
            self.disruptions.push(Disruption::IncrementalRestore);
        }
        Ok(())
    }

    async fn resume_restore(&mut self, write: Write) -> Result<()> {
        let position = self.model.interrupted_restore.take().context("no restore to resume")?;
        let backup = &self.model.backups[position];
        let raced = restores::resume(&self.api, &backup.id, write).await?;

        let is_in_backup =
            backup.collection.images.contains_key(write.id) || backup.collection.versions.contains_key(write.id);
        if raced.was_refused && is_in_backup {
            self.report.reached_goals.insert(Goal::RestoreRace(write.change.into()));
        }
        self.model.live = Some(backup.collection.clone());
        self.check_write(write, raced.outcome)
    }

    async fn delete_collection(&mut self) -> Result<()> {
        let collection = self.model.live.take().context(NO_COLLECTION)?;
        let uid = self.api.operator.delete_collection(COLLECTION).await?.uid;
        self.model.deleted.push_front((uid, collection));
        if let Some((oldest_uid, _)) = self.model.deleted.remove(KEPT_DELETED_COLLECTIONS) {
            self.api.operator.purge_collection(COLLECTION, Some(oldest_uid)).await?;
        }
        Ok(())
    }

    async fn undelete(&mut self, position: usize) -> Result<()> {
        let (uid, collection) = self.model.deleted.remove(position).context(NO_COLLECTION)?;
        self.api
            .operator
            .undelete_collection(COLLECTION, Some(uid), None)
            .await?;
        self.model.live = Some(collection);
        self.disruptions.push(Disruption::Undelete);
        Ok(())
    }

    async fn settle(&mut self, nodes: &mut Nodes) -> Result<()> {
        nodes.settle(self.requested).await?;
        match self.requested.groups.cmp(&self.settled.groups) {
            Ordering::Greater => self.disruptions.push(Disruption::AddedGroups),
            Ordering::Less => self.disruptions.push(Disruption::RemovedGroups),
            Ordering::Equal => {}
        }
        match self.requested.replication.cmp(&self.settled.replication) {
            Ordering::Greater => self.disruptions.push(Disruption::AddedReplicas),
            Ordering::Less => self.disruptions.push(Disruption::RemovedReplicas),
            Ordering::Equal => {}
        }
        self.settled = self.requested;
        if take(&mut self.has_new_read_replica) {
            self.disruptions.push(Disruption::NewReadReplica);
            if nodes.has_received_segments(READ_REPLICA).await? {
                self.report.reached_goals.insert(Goal::ShippedSegments);
            }
        }

        // With more embeddings than groups, some index has two. It is then an IVF index, which needs the sample.
        let images = self.model.live.iter().flat_map(|collection| collection.images.values());
        let embedding_count = images.filter(|image| image.values.is_near.is_some()).count();
        if embedding_count > self.settled.groups {
            let voters_and_read_replica = self.settled.replication + 1;
            let loaded = nodes.wait_for_query_samples(voters_and_read_replica).await;
            self.report.record("query sample", loaded);
            self.report.reached_goals.insert(Goal::QuerySampleLoaded);
        }
        Ok(())
    }

    async fn finish_erasure(&mut self, nodes: &mut Nodes) -> Result<()> {
        self.settle(nodes).await?;
        erasure::wait_until_done(&self.api.operator, self.erasure_id).await?;
        self.report
            .record("erasure", Traces::of(&self.model).check_disks(nodes));
        let goals = self.disruptions.iter().copied().map(Goal::DisruptedErasure);
        self.report.reached_goals.extend(goals);
        self.disruptions.push(Disruption::Erasure);
        Ok(())
    }

    async fn check_feed(&mut self) -> Result<()> {
        let collection = self.model.live.as_mut().context(NO_COLLECTION)?;
        let kinds = collection.cache.catch_up(&self.api.operator).await?;
        self.report.reached_goals.extend(kinds.into_iter().map(Goal::FeedEvent));
        if self.report.record("feed", feed::check(&self.api, collection)) == Some(true) {
            let goals = self.disruptions.iter().copied().map(Goal::Feed);
            self.report.reached_goals.extend(goals);
        }
        Ok(())
    }

    async fn check_reads(&mut self, checks: Vec<(Check, User)>) -> Result<()> {
        let api = &self.api;
        let expected = self.model.live.as_ref().context(NO_COLLECTION)?;
        let results = join_all(
            checks
                .iter()
                .map(|&(check, user)| Checker { api, expected, user }.run(check)),
        )
        .await;

        for ((check, user), result) in checks.into_iter().zip(results) {
            let is_exercised = self.report.record(&format!("{check:?} as {user:?}"), result);
            if is_exercised == Some(true) {
                let goals = self
                    .disruptions
                    .iter()
                    .map(|disruption| Goal::Check(check, user, *disruption));
                self.report.reached_goals.extend(goals);
            }
        }
        Ok(())
    }

    async fn check_events(&mut self, operation: Operation) -> Result<()> {
        let collection = self.model.live.as_mut().context(NO_COLLECTION)?;
        let mut ids = events(&self.api.operator, COLLECTION, SUBSCRIPTION, &mut collection.cursor).await?;
        if !ids.is_empty() {
            self.report.reached_goals.insert(Goal::SubscriptionEvent);
        }
        let mut expected = take(&mut collection.unread_events);
        // A job reaches its images in no particular order.
        if matches!(operation, Operation::AwaitJobs) {
            ids.sort_unstable();
            expected.sort_unstable();
        }
        self.report.record("subscription", compare("events", ids, expected));
        Ok(())
    }

    async fn check_deleted_collections(&mut self) -> Result<()> {
        let count = self.api.operator.count_images(COLLECTION, None, Vec::new(), 0).await;
        let reason = count.err().and_then(|error| error.reason());
        self.report.record(
            "deletion",
            compare("error of a read", reason, Some(Reason::CollectionNotFound)),
        );

        let deleted = self.api.operator.list_deleted_collections().await?;
        let uids: BTreeSet<u64> = deleted.iter().map(|collection| collection.uid).collect();
        let expected: BTreeSet<u64> = self.model.deleted.iter().map(|(uid, _)| *uid).collect();
        self.report
            .record("deletion", compare("deleted collections", uids, expected));
        Ok(())
    }
}
