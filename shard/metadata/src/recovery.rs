//! The command that completes a recovery from quorum loss.
//!
//! The surviving metadata may lack acknowledged changes. It must neither reuse the IDs that those changes assigned, nor
//! continue a deletion that they canceled.

use omma_cluster::generation::{append_generation, generation_of};
use omma_cluster::uid::HasUid;
use omma_common::ids::GroupId;
use omma_proto::v1::{JobState, NodeState};
use omma_proto_internal::v1::job_entry::Work;
use omma_proto_internal::v1::{CollectionEntry, CompleteRecovery, JobEntry, Metadata, MetadataRejection, Node};
use prost_types::Timestamp;

use crate::{collections, groups};

/// How far a recovery advances log indexes and the cluster map's epoch, like etcd's `--bump-revision`. Session tokens
/// and event cursors may refer to lost entries, and must not be ahead of the writes that follow the recovery.
pub const INDEX_GAP: u64 = 1_000_000_000;
/// The number of collection UIDs and job IDs that a recovery skips.
const ID_GAP: u64 = 1_000_000;
/// The number of shard group IDs that a recovery skips.
const GROUP_ID_GAP: GroupId = 10_000;
/// The minimum time for which deleted collections are kept after a recovery, in case their undeletion was lost.
const MIN_RETENTION_SECONDS: i64 = 7 * 86_400;

/// Moves the metadata to the command's generation. Returns `false`, and changes nothing, if it is already there.
pub(crate) fn complete(metadata: &mut Metadata, command: CompleteRecovery) -> bool {
    if command.generation <= generation_of(&metadata.cluster_id) {
        return false;
    }

    metadata.cluster_id = append_generation(&command.previous_cluster_id, command.generation);
    metadata.groups = command.groups;
    metadata.slot_moves = command.slot_moves;
    metadata.last_move_id = command.last_move_id;
    // Read replicas may have writes that the survivors lack. They are fenced off, and join again without their data.
    metadata.read_replicas.clear();
    for group in &mut metadata.groups {
        group.read_replicas.clear();
    }
    for node in command.lost_nodes {
        mark_replaced(metadata, node);
    }
    for newer in command.newer_collections {
        merge_collection(metadata, newer);
    }

    metadata.epoch += INDEX_GAP;
    metadata.next_collection_uid = metadata.next_collection_uid.saturating_add(ID_GAP);
    metadata.last_job_id += ID_GAP;
    metadata.last_group_id = groups::highest_group_id(metadata).saturating_add(GROUP_ID_GAP);
    postpone_deletions(metadata, command.time.unwrap_or_default());
    true
}

fn mark_replaced(metadata: &mut Metadata, mut node: Node) {
    node.set_state(NodeState::Replaced);
    match metadata
        .nodes
        .binary_search_by_key(&node.node_id, |entry| entry.node_id)
    {
        Ok(position) => metadata.nodes[position] = node,
        Err(position) => metadata.nodes.insert(position, node),
    }
}

/// Adds the fields of `newer` to the collection with the same UID, or adds the whole collection if there is none.
fn merge_collection(metadata: &mut Metadata, mut newer: CollectionEntry) {
    let Some(collection) = &mut newer.collection else {
        return;
    };
    let deleted_entries = metadata
        .deleted_collections
        .iter_mut()
        .flat_map(|deleted| &mut deleted.entry);
    let has_same_uid = |entry: &&mut CollectionEntry| {
        entry
            .collection
            .as_ref()
            .is_some_and(|known| known.uid() == collection.uid())
    };
    let live_entries = metadata.collections.iter_mut().map(|entry| &mut **entry);
    let mut entries = live_entries.chain(deleted_entries);
    if let Some(entry) = entries.find(has_same_uid) {
        entry.last_field_id = entry.last_field_id.max(newer.last_field_id);
        entry.last_subscription_id = entry.last_subscription_id.max(newer.last_subscription_id);
        entry
            .collection
            .get_or_insert_default()
            .fields
            .append(&mut collection.fields);
        return;
    }

    metadata.next_collection_uid = metadata.next_collection_uid.max(collection.uid().next().0);
    let position = loop {
        match collections::position_for_new_name(metadata, &collection.name) {
            Ok(position) => break position,
            Err(MetadataRejection::Invalid) => return,
            // The name is taken.
            Err(_) => collection.name.push_str("-1"),
        }
    };
    metadata.collections.insert(position, newer);
}

/// Returns whether a recovery pauses `job`. A job that updates or deletes by filter may have ended in a lost change,
/// and would then affect images that were written after its end.
pub fn must_pause(job: &JobEntry) -> bool {
    matches!(job.work, Some(Work::DeleteMatching(_) | Work::UpdateMatching(_)))
        && matches!(job.state(), JobState::Running | JobState::Queued)
}

fn postpone_deletions(metadata: &mut Metadata, now: Timestamp) {
    for job in metadata.jobs.iter_mut().filter(|job| must_pause(job)) {
        job.set_state(JobState::Paused);
        job.blocking_job_id = 0;
    }

    let deletions = metadata
        .deleted_collections
        .iter_mut()
        .flat_map(|deleted| &mut deleted.deletion);
    for purge_time in deletions.flat_map(|deletion| &mut deletion.purge_time) {
        purge_time.seconds = purge_time
            .seconds
            .max(now.seconds.saturating_add(MIN_RETENTION_SECONDS));
    }
}

#[cfg(test)]
mod tests {
    use omma_proto_internal::v1::{DeleteCollection, DeletedCollectionEntry};

    use super::*;
    use crate::deletion::has_expired;
    use crate::testing::empty_cluster;

    #[test]
    fn a_recovery_postpones_deletions_and_takes_effect_once() {
        let mut metadata = empty_cluster();
        for work in [Work::DeleteMatching(Default::default()), Work::Backfill(16)] {
            metadata.jobs.push(JobEntry {
                work: Some(work),
                state: JobState::Running.into(),
                ..Default::default()
            });
        }
        metadata.deleted_collections.push(DeletedCollectionEntry {
            deletion: Some(DeleteCollection {
                purge_time: Some(Timestamp::default()),
                ..Default::default()
            }),
            ..Default::default()
        });
        let now = Timestamp { seconds: 100, nanos: 0 };
        assert!(has_expired(&metadata.deleted_collections[0], now));

        let command = CompleteRecovery {
            previous_cluster_id: metadata.cluster_id.clone(),
            generation: 7,
            time: Some(now),
            ..Default::default()
        };
        assert!(complete(&mut metadata, command.clone()));
        assert_eq!(metadata.cluster_id, "c.7");
        assert_eq!(metadata.jobs[0].state(), JobState::Paused);
        assert_eq!(metadata.jobs[1].state(), JobState::Running);
        assert!(!has_expired(&metadata.deleted_collections[0], now));

        let recovered = metadata.clone();
        assert!(!complete(&mut metadata, command));
        assert_eq!(metadata, recovered);
    }
}
