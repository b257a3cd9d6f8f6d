//! Applies metadata commands. Pure.

use omma_common::ids::{check_collection_name, check_request_id};
use omma_common::limits::MAX_COLLECTIONS;
use omma_proto::internal::v1::job_entry::Work;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::{
    CollectionEntry, CreateCollection, FormCluster, MarkCollectionDeleting, Metadata, MetadataCommand, MetadataOutcome,
    MetadataRefusal, RemoveCollection, UpdateCollection,
};
use omma_proto::v1::{Collection, JobState, Model, VectorState};

use super::{aliases, feature_level, groups, jobs, models, moves, nodes, requests, subscriptions, vectors};

/// Applies the command at log `index`.
pub(super) fn apply(metadata: &mut Metadata, index: u64, command: MetadataCommand) -> MetadataOutcome {
    let (result, first_command) = match requests::repeat(metadata, &command) {
        Some(Ok(first)) => (
            Ok(Effect { collection: first.collection.unwrap_or_default(), job_id: first.job_id, changed: false }),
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
        Ok(Effect { collection, job_id, changed }) => {
            if changed {
                metadata.version = index;
            }
            (Outcome::Done(collection), job_id)
        }
        Err(refusal) => (Outcome::Refusal(refusal as i32), 0),
    };
    MetadataOutcome { outcome: Some(outcome), version: metadata.version, first_command, job_id }
}

fn execute(metadata: &mut Metadata, command: Option<Command>) -> Applied {
    match command {
        Some(Command::FormCluster(form)) => without_collection(form_cluster(metadata, form)),
        Some(_) if metadata.cluster_id.is_empty() => Err(MetadataRefusal::NoCluster),
        Some(Command::PutNode(put)) => without_collection(nodes::put(metadata, put)),
        Some(Command::CreateCollection(create)) => create_collection(metadata, create),
        Some(Command::MarkCollectionDeleting(mark)) => mark_deleting(metadata, &mark),
        Some(Command::RemoveCollection(remove)) => remove_collection(metadata, &remove),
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
        Some(Command::UpdateCollection(update)) => update_collection(metadata, update),
        Some(Command::RememberRequest(_)) => without_collection(Ok(false)),
        Some(Command::PutModel(model)) => without_collection(models::put(metadata, model)),
        Some(Command::DeleteModel(delete)) => without_collection(models::delete(metadata, &delete.name)),
        Some(Command::AddVector(add)) => vectors::add(metadata, add),
        Some(Command::DropVector(drop)) => vectors::drop(metadata, &drop),
        Some(Command::StartDeletion(start)) => jobs::start_deletion(metadata, start),
        Some(Command::StartDuplicates(start)) => jobs::start_duplicates(metadata, start),
        Some(Command::CompleteDuplicates(end)) => without_collection(jobs::complete_duplicates(metadata, end)),
        Some(Command::SetJobState(set)) => without_collection(jobs::set_state(metadata, &set)),
        Some(Command::ReportJob(report)) => without_collection(jobs::report(metadata, report)),
        Some(Command::CreateSubscription(new)) => without_collection(subscriptions::create(metadata, new)),
        Some(Command::DeleteSubscription(delete)) => without_collection(subscriptions::delete(metadata, &delete)),
        None => Err(MetadataRefusal::Invalid),
    }
}

/// What a command has done.
pub(super) struct Effect {
    /// The collection that it concerns, if any.
    pub(super) collection: Collection,
    /// The job that it has started or found; 0: none.
    pub(super) job_id: u64,
    pub(super) changed: bool,
}

pub(super) type Applied = Result<Effect, MetadataRefusal>;

/// The result of a command that starts no job.
pub(super) fn done(collection: Collection, changed: bool) -> Applied {
    Ok(Effect { collection, job_id: 0, changed })
}

/// Whether a command without a collection changed anything.
pub(super) type Changed = Result<bool, MetadataRefusal>;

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
    let default_model = |space| Model { name: form.default_model, vector_space: Some(space), files: Vec::new() };
    metadata.models.extend(form.encoder_space.clone().map(default_model));
    metadata.encoder_space = form.encoder_space;
    metadata.epoch = 1;
    metadata.next_collection_uid = 1;
    feature_level::raise(metadata, form.feature_level);
    Ok(true)
}

pub(super) fn position(metadata: &Metadata, name: &str) -> Result<usize, usize> {
    metadata.collections.binary_search_by(|e| name_of(e).cmp(name))
}

fn name_of(entry: &CollectionEntry) -> &str {
    entry.collection.as_ref().map_or("", |c| &c.name)
}

/// The entry of a collection that is not being deleted.
pub(super) fn live_entry<'a>(
    metadata: &'a mut Metadata,
    name: &str,
) -> Result<&'a mut CollectionEntry, MetadataRefusal> {
    let at = position(metadata, name).map_err(|_| MetadataRefusal::CollectionNotFound)?;
    Some(&mut metadata.collections[at]).filter(|entry| !entry.deleting).ok_or(MetadataRefusal::CollectionDeleting)
}

/// A collection that is not being deleted.
pub(super) fn live_collection<'a>(
    metadata: &'a mut Metadata,
    name: &str,
) -> Result<&'a mut Collection, MetadataRefusal> {
    live_entry(metadata, name)?.collection.as_mut().ok_or(MetadataRefusal::CollectionNotFound)
}

fn create_collection(metadata: &mut Metadata, create: CreateCollection) -> Applied {
    let default_vector = create.vectors.first().ok_or(MetadataRefusal::Invalid)?.name.clone();
    if check_collection_name(&create.name).is_err() || check_request_id(&create.request_id).is_err() {
        return Err(MetadataRefusal::Invalid);
    }
    let at = match position(metadata, &create.name) {
        Err(at) => at,
        Ok(at) => {
            let CollectionEntry { collection, deleting, request_id, .. } = &metadata.collections[at];
            return match collection {
                _ if *deleting => Err(MetadataRefusal::CollectionDeleting),
                // The same request has created it.
                Some(found) if !request_id.is_empty() && *request_id == create.request_id => done(found.clone(), false),
                _ => Err(MetadataRefusal::CollectionExists),
            };
        }
    };
    aliases::check_free(metadata, &create.name)?;
    if metadata.collections.len() >= MAX_COLLECTIONS {
        return Err(MetadataRefusal::TooManyCollections);
    }
    let collection = Collection {
        name: create.name,
        uid: metadata.next_collection_uid,
        create_time: create.create_time,
        quantization: create.quantization,
        without_thumbnails: create.without_thumbnails,
        keep_places: create.keep_places,
        picture_url: create.picture_url,
        expiry_attribute: create.expiry_attribute,
        // The coordinator adds counts and digest when it answers.
        ..Collection::default()
    };
    let mut entry =
        CollectionEntry { collection: Some(collection), request_id: create.request_id, ..Default::default() };
    for new in create.vectors {
        vectors::insert(&mut entry, &metadata.models, new, VectorState::Ready)?;
    }
    let collection = entry.collection.get_or_insert_default();
    vectors::check_projections(metadata, collection)?;
    vectors::set_default(collection, &default_vector)?;
    let collection = collection.clone();
    let followed: Vec<_> = collection.vectors.iter().filter(|vector| vector.background).collect();
    // Checked first, because a refused command must change nothing.
    jobs::check_room(metadata, followed.len())?;
    for vector in followed {
        jobs::start(metadata, &collection, Work::FillVector(vector.id), create.create_time)?;
    }
    metadata.next_collection_uid += 1;
    metadata.collections.insert(at, entry);
    done(collection, true)
}

fn update_collection(metadata: &mut Metadata, update: UpdateCollection) -> Applied {
    let collection = live_collection(metadata, &update.name)?;
    let before = collection.clone();
    if let Some(name) = update.default_vector {
        vectors::set_default(collection, &name)?;
    }
    if let Some(attribute) = update.expiry_attribute {
        collection.expiry_attribute = attribute;
    }
    if let Some(url) = update.picture_url {
        collection.picture_url = url;
    }
    collection.keep_places |= update.keep_places;
    let changed = *collection != before;
    done(collection.clone(), changed)
}

fn mark_deleting(metadata: &mut Metadata, mark: &MarkCollectionDeleting) -> Applied {
    let name = mark.name.as_str();
    aliases::check_free(metadata, name)?;
    if metadata.aliases.iter().any(|alias| alias.collection == name) {
        return Err(MetadataRefusal::HasAlias);
    }
    let at = position(metadata, name).map_err(|_| MetadataRefusal::CollectionNotFound)?;
    let entry = &mut metadata.collections[at];
    let changed = !std::mem::replace(&mut entry.deleting, true);
    let collection = entry.collection.clone().unwrap_or_default();
    jobs::end_all(metadata, |job| job.collection_uid == collection.uid, JobState::Cancelled, mark.time);
    metadata.subscriptions.retain(|entry| entry.collection_uid != collection.uid);
    done(collection, changed)
}

/// Removes a collection once no group has images of it. Groups that are added later take their slots from groups that have
/// dropped it.
fn remove_collection(metadata: &mut Metadata, remove: &RemoveCollection) -> Applied {
    let RemoveCollection { collection_uid: uid, last_group_id: last } = *remove;
    let is_it = |e: &CollectionEntry| e.deleting && e.collection.as_ref().is_some_and(|c| c.uid == uid);
    match metadata.collections.iter().position(is_it) {
        Some(_) if metadata.groups.iter().any(|g| g.group_id > last) => Err(MetadataRefusal::StaleEpoch),
        Some(at) => {
            let collection = metadata.collections.remove(at).collection.unwrap_or_default();
            // A collection that gets the same name, perhaps with other readers, must not show them.
            metadata.jobs.retain(|job| job.collection_uid != uid);
            collection.vectors.iter().for_each(|vector| models::release(metadata, &vector.model));
            done(collection, true)
        }
        // Another deletion has already removed it.
        None => done(Collection::default(), false),
    }
}

#[cfg(test)]
mod tests;
