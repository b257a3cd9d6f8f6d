//! Applies metadata commands: deduplicates retries, and dispatches each new command to the module that handles it.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use omma_proto::v1::{Collection, Model};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::metadata_outcome::Outcome;
use omma_proto_internal::v1::{FormCluster, Metadata, MetadataCommand, MetadataOutcome, MetadataRejection};
use omma_raft::LogIndex;

use crate::effect::{ChangeResult, CommandResult, Effect};
use crate::{
    aliases, collections, deletion, erasure, feature_level, fields, groups, jobs, models, moves, nodes, read_replicas,
    recovery, replication, requests, restores, saved_responses, subscriptions,
};

/// The job ID in the outcome of a command that started no job.
const NO_JOB: u64 = 0;

/// Applies the command at log position `index`. If the metadata changes, `index` becomes its version.
///
/// The metadata remembers recent requests by their IDs, and a retry of one of them is not executed again. The retry
/// gets the original outcome, with the command of the first attempt in `first_command`.
pub(crate) fn apply(metadata: &mut Metadata, index: LogIndex, command: MetadataCommand) -> MetadataOutcome {
    let mut first_command = None;
    let result = match requests::find_original(metadata, &command) {
        Ok(Some(original)) => {
            first_command = original.command;
            Ok(Effect {
                collection: original.collection.unwrap_or_default(),
                job_id: original.job_id,
                changed: false,
            })
        }
        Ok(None) => execute_and_remember(metadata, command),
        Err(rejection) => Err(rejection),
    };

    let (outcome, job_id) = match result {
        Ok(effect) => {
            if effect.changed {
                metadata.version = index.0;
            }
            (Outcome::Done(effect.collection), effect.job_id)
        }
        Err(rejection) => (Outcome::Rejection(rejection as i32), NO_JOB),
    };
    MetadataOutcome {
        outcome: Some(outcome),
        version: metadata.version,
        first_command,
        job_id,
    }
}

fn execute_and_remember(metadata: &mut Metadata, command: MetadataCommand) -> CommandResult {
    if let Some(command) = &command.command {
        restores::check_command(metadata, command)?;
    }
    let mut effect = execute(metadata, command.command.clone())?;
    if requests::remember(metadata, command, &effect) {
        effect.changed = true;
    }
    Ok(effect)
}

fn execute(metadata: &mut Metadata, command: Option<Command>) -> CommandResult {
    match command {
        Some(Command::FormCluster(form)) => without_collection(form_cluster(metadata, form)),
        Some(_) if metadata.cluster_id.is_empty() => Err(MetadataRejection::NoCluster),
        Some(Command::PutNode(upsert)) => without_collection(nodes::upsert(metadata, upsert)),
        Some(Command::CreateCollection(create)) => collections::create(metadata, create.collection),
        Some(Command::RestoreCollection(restore)) => restores::begin(metadata, restore),
        Some(Command::FinishRestore(finish)) => restores::finish(metadata, &finish),
        Some(Command::DeleteCollection(delete)) => deletion::delete(metadata, delete),
        Some(Command::UndeleteCollection(undelete)) => deletion::undelete(metadata, undelete),
        Some(Command::PurgeCollection(purge)) => deletion::purge(metadata, purge),
        Some(Command::PurgeExpiredCollections(purge)) => without_collection(deletion::purge_expired(metadata, purge)),
        Some(Command::RemoveCollection(remove)) => deletion::remove(metadata, &remove),
        Some(Command::SetNodeState(set)) => without_collection(nodes::set_state(metadata, &set)),
        Some(Command::RemoveNode(remove)) => without_collection(nodes::remove(metadata, remove.node_id)),
        Some(Command::SetMovesPaused(set)) => {
            let changed = metadata.moves_paused != set.paused;
            metadata.moves_paused = set.paused;
            without_collection(Ok(changed))
        }
        Some(Command::BeginMove(begin)) => without_collection(moves::begin(metadata, begin)),
        Some(Command::EndMove(end)) => without_collection(moves::end(metadata, &end)),
        Some(Command::PreferLeader(prefer)) => without_collection(moves::prefer_leader(metadata, &prefer)),
        Some(Command::SetGroups(set)) => without_collection(groups::set_target_count(metadata, &set)),
        Some(Command::SetReplication(set)) => {
            let active_node_count = nodes::active_count(metadata);
            without_collection(replication::set_factor(metadata, &set, active_node_count))
        }
        Some(Command::PutReadReplica(node)) => without_collection(read_replicas::upsert(metadata, node)),
        Some(Command::OfferReadReplica(offer)) => without_collection(read_replicas::offer(metadata, &offer)),
        Some(Command::RemoveReadReplica(remove)) => {
            let changed = read_replicas::remove_where(metadata, |node| node.node_id == remove.node_id);
            without_collection(Ok(changed))
        }
        Some(Command::AddGroup(add)) => without_collection(groups::add(metadata, add)),
        Some(Command::BeginSlotMove(begin)) => without_collection(groups::begin_slot_move(metadata, begin)),
        Some(Command::SwitchSlots(switch)) => without_collection(groups::switch_slots(metadata, &switch)),
        Some(Command::EndSlotMove(end)) => without_collection(groups::end_slot_move(metadata, end.move_id)),
        Some(Command::RetireGroup(retire)) => without_collection(groups::retire(metadata, &retire)),
        Some(Command::CompleteRecovery(command)) => without_collection(Ok(recovery::complete(metadata, command))),
        Some(Command::RaiseFeatureLevel(raise)) => {
            without_collection(Ok(feature_level::raise(metadata, raise.feature_level)))
        }
        Some(Command::RequestErasure(_)) => {
            erasure::request(metadata);
            without_collection(Ok(true))
        }
        Some(Command::SetAlias(set)) => aliases::set(metadata, set),
        Some(Command::DeleteAlias(delete)) => aliases::delete(metadata, &delete),
        Some(Command::UpdateCollection(update)) => collections::update(metadata, update),
        Some(Command::SaveResponse(response)) => without_collection(saved_responses::store(metadata, response)),
        // This command only exists so that its request ID is remembered. `false` means that it changes nothing else.
        Some(Command::RememberRequest(_)) => without_collection(Ok(false)),
        Some(Command::PutModel(model)) => without_collection(models::upsert(metadata, model)),
        Some(Command::DeleteModel(delete)) => without_collection(models::delete(metadata, &delete.name)),
        Some(Command::AddField(add)) => fields::add(metadata, add),
        Some(Command::DropField(drop)) => fields::drop(metadata, &drop),
        Some(Command::ReplaceMap(replace)) => without_collection(fields::replace_map(metadata, replace)),
        Some(Command::StartUpdate(start)) => jobs::start_update(metadata, start),
        Some(Command::StartDeletion(start)) => jobs::start_deletion(metadata, start),
        Some(Command::StartDuplicates(start)) => jobs::start_duplicates(metadata, start),
        Some(Command::CompleteDuplicates(end)) => without_collection(jobs::complete_duplicates(metadata, end)),
        Some(Command::SetJobState(set)) => without_collection(jobs::set_state(metadata, &set)),
        Some(Command::FailJob(fail)) => without_collection(jobs::fail(metadata, fail)),
        Some(Command::ReportJob(report)) => without_collection(jobs::report(metadata, report)),
        Some(Command::CreateSubscription(new)) => without_collection(subscriptions::create(metadata, new)),
        Some(Command::DeleteSubscription(delete)) => without_collection(subscriptions::delete(metadata, &delete)),
        None => Err(MetadataRejection::Invalid),
    }
}

/// Builds the result of a command that returns no collection or job, and only reports whether it changed the metadata.
fn without_collection(changed: ChangeResult) -> CommandResult {
    Ok(Effect::without_job(Collection::default(), changed?))
}

/// Initializes the metadata of a new cluster. Only the first such command is accepted.
fn form_cluster(metadata: &mut Metadata, form: FormCluster) -> ChangeResult {
    if !metadata.cluster_id.is_empty() {
        return Err(MetadataRejection::ClusterExists);
    }
    if form.cluster_id.is_empty() || form.nodes.is_empty() || form.groups.is_empty() {
        return Err(MetadataRejection::Invalid);
    }

    metadata.cluster_id = form.cluster_id;
    metadata.nodes = form.nodes;
    metadata.nodes.sort_by_key(|node| node.node_id);
    metadata.groups = form.groups;
    // Register the default embedding model, which every node is started with. `encoder_space` is its vector space.
    if let Some(space) = &form.encoder_space {
        metadata.models.push(Model {
            name: form.default_model,
            vector_space: Some(space.clone()),
            files: Vec::new(),
        });
    }
    metadata.encoder_space = form.encoder_space;
    // The epoch increases with each later change of the nodes or groups.
    metadata.epoch = 1;
    metadata.next_collection_uid = 1;
    feature_level::raise(metadata, form.feature_level);
    Ok(true)
}

#[cfg(test)]
mod tests;
