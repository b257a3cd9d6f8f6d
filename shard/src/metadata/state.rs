//! Applies metadata commands. Pure.

use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::{FormCluster, Metadata, MetadataCommand, MetadataOutcome, MetadataRefusal};
use omma_proto::v1::{Collection, Model};

use super::effect::{Applied, Changed, Effect, done};
use super::{
    aliases, answers, collections, feature_level, fields, groups, jobs, models, moves, nodes, requests, subscriptions,
};

/// Applies the command at log `index`.
pub(super) fn apply(metadata: &mut Metadata, index: u64, command: MetadataCommand) -> MetadataOutcome {
    let (result, first_command) = match requests::repeat(metadata, &command) {
        Some(Ok(first)) => (
            Ok(Effect {
                collection: first.collection.unwrap_or_default(),
                job_id: first.job_id,
                changed: false,
            }),
            first.command,
        ),
        Some(Err(refusal)) => (Err(refusal), None),
        None => {
            let result = execute(metadata, command.command.clone());
            let remember = |effect: Effect| Effect {
                changed: requests::remember(metadata, command, &effect) || effect.changed,
                ..effect
            };
            (result.map(remember), None)
        }
    };
    let (outcome, job_id) = match result {
        Ok(Effect {
            collection,
            job_id,
            changed,
        }) => {
            if changed {
                metadata.version = index;
            }
            (Outcome::Done(collection), job_id)
        }
        Err(refusal) => (Outcome::Refusal(refusal as i32), 0),
    };
    MetadataOutcome {
        outcome: Some(outcome),
        version: metadata.version,
        first_command,
        job_id,
    }
}

fn execute(metadata: &mut Metadata, command: Option<Command>) -> Applied {
    match command {
        Some(Command::FormCluster(form)) => without_collection(form_cluster(metadata, form)),
        Some(_) if metadata.cluster_id.is_empty() => Err(MetadataRefusal::NoCluster),
        Some(Command::PutNode(put)) => without_collection(nodes::put(metadata, put)),
        Some(Command::CreateCollection(create)) => collections::create(metadata, create.collection),
        Some(Command::RestoreCollection(restore)) => collections::restore(metadata, restore),
        Some(Command::MarkCollectionDeleting(mark)) => collections::mark_deleting(metadata, &mark),
        Some(Command::RemoveCollection(remove)) => collections::remove(metadata, &remove),
        Some(Command::SetNodeState(set)) => without_collection(nodes::set_state(metadata, &set)),
        Some(Command::RemoveNode(remove)) => without_collection(nodes::remove(metadata, remove.node_id)),
        Some(Command::SetMovesPaused(set)) => {
            let changed = std::mem::replace(&mut metadata.moves_paused, set.paused) != set.paused;
            without_collection(Ok(changed))
        }
        Some(Command::BeginMove(begin)) => without_collection(moves::begin(metadata, begin)),
        Some(Command::EndMove(end)) => without_collection(moves::end(metadata, &end)),
        Some(Command::PreferLeader(prefer)) => without_collection(moves::prefer_leader(metadata, &prefer)),
        Some(Command::SetGroups(set)) => without_collection(groups::set(metadata, &set)),
        Some(Command::AddGroup(add)) => without_collection(groups::add(metadata, add)),
        Some(Command::BeginSlotMove(begin)) => without_collection(groups::begin_move(metadata, begin)),
        Some(Command::SwitchSlots(switch)) => without_collection(groups::switch(metadata, &switch)),
        Some(Command::EndSlotMove(end)) => without_collection(groups::end_move(metadata, end.move_id)),
        Some(Command::RetireGroup(retire)) => without_collection(groups::retire(metadata, &retire)),
        Some(Command::RaiseFeatureLevel(raise)) => {
            without_collection(Ok(feature_level::raise(metadata, raise.feature_level)))
        }
        Some(Command::SetAlias(set)) => aliases::set(metadata, set),
        Some(Command::DeleteAlias(delete)) => aliases::delete(metadata, &delete),
        Some(Command::UpdateCollection(update)) => collections::update(metadata, update),
        Some(Command::KeepAnswer(answer)) => without_collection(answers::keep(metadata, answer)),
        Some(Command::RememberRequest(_)) => without_collection(Ok(false)),
        Some(Command::PutModel(model)) => without_collection(models::put(metadata, model)),
        Some(Command::DeleteModel(delete)) => without_collection(models::delete(metadata, &delete.name)),
        Some(Command::AddField(add)) => fields::add(metadata, add),
        Some(Command::DropField(drop)) => fields::drop(metadata, &drop),
        Some(Command::StartUpdate(start)) => jobs::start_update(metadata, start),
        Some(Command::StartDeletion(start)) => jobs::start_deletion(metadata, start),
        Some(Command::StartDuplicates(start)) => jobs::start_duplicates(metadata, start),
        Some(Command::CompleteDuplicates(end)) => without_collection(jobs::complete_duplicates(metadata, end)),
        Some(Command::SetJobState(set)) => without_collection(jobs::set_state(metadata, &set)),
        Some(Command::FailJob(fail)) => without_collection(jobs::fail(metadata, fail)),
        Some(Command::ReportJob(report)) => without_collection(jobs::report(metadata, report)),
        Some(Command::CreateSubscription(new)) => without_collection(subscriptions::create(metadata, new)),
        Some(Command::DeleteSubscription(delete)) => without_collection(subscriptions::delete(metadata, &delete)),
        None => Err(MetadataRefusal::Invalid),
    }
}

fn without_collection(changed: Changed) -> Applied {
    done(Collection::default(), changed?)
}

fn form_cluster(metadata: &mut Metadata, form: FormCluster) -> Changed {
    if !metadata.cluster_id.is_empty() {
        return Err(MetadataRefusal::ClusterExists);
    }
    if form.cluster_id.is_empty() || form.nodes.is_empty() || form.groups.is_empty() {
        return Err(MetadataRefusal::Invalid);
    }
    metadata.cluster_id = form.cluster_id;
    metadata.nodes = form.nodes;
    metadata.nodes.sort_by_key(|n| n.node_id);
    metadata.groups = form.groups;
    let default_model = |space| Model {
        name: form.default_model,
        vector_space: Some(space),
        files: Vec::new(),
    };
    metadata.models.extend(form.encoder_space.clone().map(default_model));
    metadata.encoder_space = form.encoder_space;
    metadata.epoch = 1;
    metadata.next_collection_uid = 1;
    feature_level::raise(metadata, form.feature_level);
    Ok(true)
}

#[cfg(test)]
mod tests;
