//! Orders the writes of clients after the updates and deletions by filter that were accepted before them.
//!
//! A job may need hours to reach an image, and a write must not wait for it. The write therefore first applies the
//! unfinished jobs to its own images, oldest first. That moves the images past these jobs, which then skip them
//! (`images/apply/jobs.rs`). The result is the same as if each job had run at the moment when it was accepted.
//!
//! A job is *announced* to every shard group before the client learns that it was accepted. From then on, the group
//! rejects a write whose proposer did not know the job, so a leader with stale metadata cannot break the order.

use std::sync::Arc;

use omma_cluster::duplicates::hidden::mentions_hidden;
use omma_cluster::metadata_records;
use omma_cluster::schema::{stored, values};
use omma_cluster::slot::slot_of;
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_engine::StateError;
use omma_engine::images::{last_job_id, schema_of};
use omma_index::attributes::matches;
use omma_metadata::feature_level::is_upgraded;
use omma_metadata::jobs::{has_ended, has_filter, is_runnable};
use omma_proto_internal::v1::{
    DeleteRecords, DuplicateChange, GetMetadataRequest, GroupRequestHeader, JobEntry, Metadata, UpsertMode,
    UpsertRecord,
};
use omma_raft::group::Barrier;

use super::filter_job::FilterJob;
use super::progress;
use crate::cluster::peers;
use crate::node::Node;
use crate::replicas::LocalReplica;

/// Tells the group of `replica` about the job `job_id`, unless the job has ended.
pub(crate) async fn announce(
    node: &Node,
    replica: &LocalReplica,
    job_id: u64,
    deadline: Deadline,
) -> Result<(), ApiError> {
    let metadata = wait_for_job(node, job_id, deadline).await?;
    let is_announced = |job: &&JobEntry| job.id == job_id && has_filter(job) && !has_ended(job);
    if let Some(job) = metadata.jobs.iter().find(is_announced) {
        FilterJob::decode(job)?
            .propose(node, replica, Vec::new(), deadline)
            .await?;
    }
    Ok(())
}

/// Applies the unfinished jobs to the images of `writes`, and adjusts the writes to that. Returns the header with which
/// to propose them.
pub(crate) async fn order_write(
    node: &Node,
    replica: &LocalReplica,
    header: GroupRequestHeader,
    writes: &mut [UpsertRecord],
    deadline: Deadline,
) -> Result<GroupRequestHeader, ApiError> {
    let earlier_jobs = EarlierJobs::find(node, replica, &header, deadline).await?;
    earlier_jobs.apply(writes).await?;
    Ok(earlier_jobs.into_header(header))
}

/// Like [`order_write`], for a deletion by ID.
pub(crate) async fn order_deletion(
    node: &Node,
    replica: &LocalReplica,
    header: GroupRequestHeader,
    delete: &DeleteRecords,
    deadline: Deadline,
) -> Result<GroupRequestHeader, ApiError> {
    let earlier_jobs = EarlierJobs::find(node, replica, &header, deadline).await?;
    if !earlier_jobs.unfinished.is_empty() {
        // An image that goes missing is not replaced, so a stopped deletion must not take effect on it.
        let mode = if delete.as_missing {
            UpsertMode::Update
        } else {
            UpsertMode::Unspecified
        };
        let to_write = |id: &String| UpsertRecord {
            id: id.clone(),
            mode: mode.into(),
            expected_etag: delete.expected_etags.get(id).cloned(),
            external_version: delete.external_versions.get(id).copied(),
            ..UpsertRecord::default()
        };
        let mut writes: Vec<_> = delete.ids.iter().map(to_write).collect();
        earlier_jobs.apply(&mut writes).await?;
    }
    Ok(earlier_jobs.into_header(header))
}

/// Like [`order_write`], for changes of the duplicate state. They only matter to a job that selects hidden images.
pub(crate) async fn order_duplicate_changes(
    node: &Node,
    replica: &LocalReplica,
    header: GroupRequestHeader,
    changes: &[DuplicateChange],
    deadline: Deadline,
) -> Result<GroupRequestHeader, ApiError> {
    let earlier_jobs = EarlierJobs::find(node, replica, &header, deadline).await?;
    let selects_hidden = |job: &JobEntry| FilterJob::decode(job).is_ok_and(|job| mentions_hidden(&job.filter));
    if earlier_jobs.unfinished.iter().any(selects_hidden) {
        let to_write = |change: &DuplicateChange| UpsertRecord {
            id: change.id.clone(),
            mode: UpsertMode::Update.into(),
            ..UpsertRecord::default()
        };
        let mut writes: Vec<_> = changes.iter().map(to_write).collect();
        earlier_jobs.apply(&mut writes).await?;
    }
    Ok(earlier_jobs.into_header(header))
}

/// The updates and deletions by filter that precede one write in one shard group.
struct EarlierJobs<'a> {
    node: &'a Node,
    replica: &'a LocalReplica,
    deadline: Deadline,
    /// The ID of the newest one, which may have ended.
    last_id: u64,
    /// Oldest first.
    unfinished: Vec<JobEntry>,
}

/// A stored image that a write is about to change, and that is not past a job yet.
struct OutdatedImage {
    /// The position of the write in its request.
    position: usize,
    external_version: Option<u64>,
    /// Whether the job's cursor has passed the image without selecting it.
    is_passed: bool,
    is_selected: bool,
}

impl<'a> EarlierJobs<'a> {
    /// Finds the jobs of the collection in `header`, and makes sure that the group knows all of them.
    async fn find(
        node: &'a Node,
        replica: &'a LocalReplica,
        header: &GroupRequestHeader,
        deadline: Deadline,
    ) -> Result<Self, ApiError> {
        let uid = header.uid();
        let mut last_id = replica.state.collection(uid).as_deref().map_or(0, last_job_id);
        let unfinished = unfinished_jobs(node, uid, last_id, deadline).await?;

        if let Some(newest) = unfinished.last().filter(|job| job.id > last_id) {
            FilterJob::decode(newest)?
                .propose(node, replica, Vec::new(), deadline)
                .await?;
            last_id = newest.id;
        }
        Ok(Self {
            node,
            replica,
            deadline,
            last_id,
            unfinished,
        })
    }

    fn into_header(self, header: GroupRequestHeader) -> GroupRequestHeader {
        GroupRequestHeader {
            last_job_id: Some(self.last_id),
            ..header
        }
    }

    /// Applies each unfinished job to the images of `writes`.
    async fn apply(&self, writes: &mut [UpsertRecord]) -> Result<(), ApiError> {
        let mut latest_metadata = None;
        for entry in &self.unfinished {
            let job = FilterJob::decode(entry)?;
            let mut images = self.find_outdated_images(entry, &job, writes).await?;

            if images.iter().any(|image| image.is_selected) {
                // This node's metadata may be stale, and a job must not change images long after it was canceled.
                let metadata = match &latest_metadata {
                    Some(metadata) => metadata,
                    None => latest_metadata.insert(fetch_latest_metadata(self.node, self.deadline).await?),
                };
                let Some(entry) = metadata.jobs.iter().find(|job| job.id == entry.id && !has_ended(job)) else {
                    continue;
                };
                if job.is_deletion() && !is_runnable(entry) {
                    postpone_deletions(&mut images, writes);
                }
            }
            self.apply_job(job, &images, writes).await?;
        }
        Ok(())
    }

    async fn find_outdated_images(
        &self,
        entry: &JobEntry,
        job: &FilterJob,
        writes: &[UpsertRecord],
    ) -> Result<Vec<OutdatedImage>, StateError> {
        let mut ids = Vec::new();
        for (position, write) in writes.iter().enumerate().filter(|(_, write)| !write.awaits_deletion) {
            ids.push((position, write.id.clone()));
        }
        let state = self.replica.state.clone();
        let group = self.replica.raft.group();
        let entry = entry.clone();
        let filter = job.filter.clone();
        let tenant = self.node.admission.accounts.tenant_id_for_collection(entry.uid());

        let find = move || {
            // A slot move could otherwise bring in an image between this read and the write.
            if !state.are_ids_writable(&ids.iter().map(|(_, id)| id.clone()).collect::<Vec<_>>()) {
                return Err(StateError::SlotsMoved);
            }
            let snapshot = state.collection_snapshot(entry.uid())?;
            let schema = schema_of(snapshot.collection());

            let mut images = Vec::new();
            for (position, id) in ids {
                let image = snapshot.find_document(&id, stored::filterable_field_ids(schema))?;
                let Some(image) = image.filter(|image| image.record.last_job_id < entry.id) else {
                    continue;
                };
                let is_passed = progress::has_passed(&entry.parts, group, slot_of(&id), image.doc);
                images.push(OutdatedImage {
                    position,
                    external_version: image.record.external_version,
                    is_passed,
                    is_selected: !is_passed
                        && matches(&filter, &id, &values::filterable_attributes(schema, &image.values)),
                });
            }
            Ok(images)
        };
        self.node.run_blocking_for_client(tenant, find).await
    }

    /// Applies `job` to `images`. The images that it does not select only move past it.
    async fn apply_job(
        &self,
        mut job: FilterJob,
        images: &[OutdatedImage],
        writes: &mut [UpsertRecord],
    ) -> Result<(), ApiError> {
        // Protecting the last copies takes a request to every shard group, which is only worth it for a selected image.
        let is_any_selected = images.iter().any(|image| image.is_selected);
        let selects_none = !is_any_selected && mentions_hidden(&job.filter);
        if is_any_selected {
            job.protect_last_copies(self.node, self.deadline).await?;
        }

        let batch_size = job.batch_size(self.replica);
        let mut remaining_images = images;
        while !remaining_images.is_empty() {
            let to_record = |image: &OutdatedImage| UpsertRecord {
                fails_condition: image.is_passed || selects_none,
                tracked_etag: tracked_etag(&writes[image.position]),
                ..job.record(&writes[image.position].id)
            };
            let records = remaining_images.iter().take(batch_size).map(to_record).collect();
            let (outcome, _) = job.propose(self.node, self.replica, records, self.deadline).await?;

            let (processed_images, rest) = remaining_images.split_at(outcome.effects.len());
            for image in processed_images {
                let write = &mut writes[image.position];
                if let Some(details) = outcome
                    .details
                    .get(&write.id)
                    .filter(|details| !details.etag.is_empty())
                {
                    write.expected_etag = Some(details.etag.clone());
                }
            }
            remaining_images = rest;
        }
        Ok(())
    }
}

/// Takes the images that a stopped deletion selects out of `images`, unless their writes replace them anyway. These
/// writes fail as they would after the deletion, but the images survive if the job is canceled.
fn postpone_deletions(images: &mut Vec<OutdatedImage>, writes: &mut [UpsertRecord]) {
    for image in images.iter().filter(|image| image.is_selected) {
        let write = &mut writes[image.position];
        let is_partial = write.update.is_some() || write.mode() == UpsertMode::Update;
        let requires_etag = write.expected_etag.as_ref().is_some_and(|etag| !etag.is_empty());
        let is_stale = write.external_version.is_some() && write.external_version <= image.external_version;
        write.awaits_deletion = is_partial || requires_etag || is_stale;
    }
    images.retain(|image| !writes[image.position].awaits_deletion);
}

/// Returns the etag of `write` if it stays valid while jobs are applied for this write, and otherwise an empty string.
///
/// An update of single attributes leaves the other changes of the jobs in place, so it only requires the image that the
/// client has read. A write that replaces all attributes would undo these changes unseen, which its etag must prevent.
fn tracked_etag(write: &UpsertRecord) -> String {
    let keeps_other_attributes = write.update.as_ref().is_some_and(|update| !update.remove_others);
    let etag = write.expected_etag.clone().filter(|_| keeps_other_attributes);
    etag.unwrap_or_default()
}

/// Returns the unfinished updates and deletions by filter of the collection `uid`, oldest first. `last_id` is the
/// newest job that the shard group knows.
pub(super) async fn unfinished_jobs(
    node: &Node,
    uid: CollectionUid,
    last_id: u64,
    deadline: Deadline,
) -> Result<Vec<JobEntry>, ApiError> {
    let metadata = match last_id {
        0 => node.cluster.metadata.current(),
        _ => wait_for_job(node, last_id, deadline).await?,
    };
    if !is_upgraded(&metadata) {
        return Ok(Vec::new());
    }
    let is_unfinished = |job: &&JobEntry| job.uid() == uid && has_filter(job) && !has_ended(job);
    Ok(metadata.jobs.iter().filter(is_unfinished).cloned().collect())
}

/// Waits until this node's metadata is recent enough to have the job `job_id`, and allows its commands.
async fn wait_for_job(node: &Node, job_id: u64, deadline: Deadline) -> Result<Arc<Metadata>, ApiError> {
    let is_recent = |metadata: &Arc<Metadata>| metadata.last_job_id >= job_id && is_upgraded(metadata);
    let mut changes = node.cluster.metadata.watch();
    deadline
        .run("waiting for a new job", async {
            drop(changes.wait_for(is_recent).await)
        })
        .await?;
    Ok(node.cluster.metadata.current())
}

/// Returns metadata whose jobs reflect every change that was acknowledged before the call.
async fn fetch_latest_metadata(node: &Node, deadline: Deadline) -> Result<Arc<Metadata>, ApiError> {
    let unavailable_error = || ApiError::new(Reason::GroupUnavailable, "the metadata group has no leader");
    let replica = node.replicas.metadata();
    let leader = replica.status().leader.ok_or_else(unavailable_error)?;
    if leader == node.cluster.node_id {
        let barrier = replica.read_barrier(Barrier::Linearizable, deadline).await;
        barrier.map_err(|_| unavailable_error())?;
        return Ok(node.cluster.metadata.current());
    }

    let local = node.cluster.metadata.current();
    let address = node.cluster.addresses.get(leader).ok_or_else(unavailable_error)?;
    let request = GetMetadataRequest {
        linearizable: true,
        known_version: local.version,
        known_cluster_id: local.cluster_id.clone(),
        accepts_changes: true,
        ..GetMetadataRequest::default()
    };
    let response = peers::get_metadata(&node.cluster.dialer, &address, request).await;
    let response = response.map_err(|_| unavailable_error())?;
    // The leader only sends its metadata or its changes if they are newer.
    let newer = match response.changes {
        Some(changes) => metadata_records::with_changes(&local, &changes)
            .map_err(|error| ApiError::new(Reason::Internal, format!("cannot decode the metadata: {error}")))?,
        None => response.metadata,
    };
    Ok(newer.map_or(local, Arc::new))
}
