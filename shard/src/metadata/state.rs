//! Applies metadata commands. Pure.

use omma_common::ids::{check_collection_name, check_request_id};
use omma_common::limits::{MAX_COLLECTIONS, MAX_DIMENSION};
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::{
    CollectionEntry, CreateCollection, FormCluster, Metadata, MetadataCommand, MetadataOutcome, MetadataRefusal,
    RemoveCollection, UpdateCollection,
};
use omma_proto::v1::{Collection, VectorSpace};

use super::feature_level;
use super::requests::{self, Repeated};
use super::{aliases, groups, moves, nodes};

/// Applies the command at log `index`.
pub(super) fn apply(metadata: &mut Metadata, index: u64, command: MetadataCommand) -> MetadataOutcome {
    let (result, first_command) = match requests::repeat(metadata, &command) {
        Some(Ok(Repeated { first, changed })) => (Ok((first.collection.unwrap_or_default(), changed)), first.command),
        Some(Err(refusal)) => (Err(refusal), None),
        None => {
            let result = execute(metadata, command.command.clone());
            let remember = |(collection, changed)| {
                let remembered = requests::remember(metadata, command, &collection);
                (collection, changed || remembered)
            };
            (result.map(remember), None)
        }
    };
    let outcome = match result {
        Ok((collection, changed)) => {
            if changed {
                metadata.version = index;
            }
            Outcome::Done(collection)
        }
        Err(refusal) => Outcome::Refusal(refusal as i32),
    };
    MetadataOutcome { outcome: Some(outcome), version: metadata.version, first_command }
}

fn execute(metadata: &mut Metadata, command: Option<Command>) -> Applied {
    match command {
        Some(Command::FormCluster(form)) => without_collection(form_cluster(metadata, form)),
        Some(_) if metadata.cluster_id.is_empty() => Err(MetadataRefusal::NoCluster),
        Some(Command::PutNode(put)) => without_collection(nodes::put(metadata, put)),
        Some(Command::CreateCollection(create)) => create_collection(metadata, create),
        Some(Command::MarkCollectionDeleting(mark)) => mark_deleting(metadata, &mark.name),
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
        None => Err(MetadataRefusal::Invalid),
    }
}

/// The command's collection, and whether anything changed.
pub(super) type Applied = Result<(Collection, bool), MetadataRefusal>;

/// Whether a command without a collection changed anything.
pub(super) type Changed = Result<bool, MetadataRefusal>;

fn without_collection(changed: Changed) -> Applied {
    changed.map(|changed| (Collection::default(), changed))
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

/// A collection that is not being deleted.
pub(super) fn live_collection<'a>(
    metadata: &'a mut Metadata,
    name: &str,
) -> Result<&'a mut Collection, MetadataRefusal> {
    let at = position(metadata, name).map_err(|_| MetadataRefusal::CollectionNotFound)?;
    let entry = &mut metadata.collections[at];
    match &mut entry.collection {
        _ if entry.deleting => Err(MetadataRefusal::CollectionDeleting),
        Some(collection) => Ok(collection),
        None => Err(MetadataRefusal::CollectionNotFound),
    }
}

fn create_collection(metadata: &mut Metadata, create: CreateCollection) -> Applied {
    let valid_space = |s: &VectorSpace| !s.id.is_empty() && (1..=MAX_DIMENSION).contains(&s.dimension);
    let space = create.vector_space.filter(valid_space).ok_or(MetadataRefusal::Invalid)?;
    if check_collection_name(&create.name).is_err() || check_request_id(&create.request_id).is_err() {
        return Err(MetadataRefusal::Invalid);
    }
    let at = match position(metadata, &create.name) {
        Err(at) => at,
        Ok(at) => {
            let CollectionEntry { collection, deleting, request_id } = &metadata.collections[at];
            return match collection {
                _ if *deleting => Err(MetadataRefusal::CollectionDeleting),
                // The same request has created it.
                Some(found) if !request_id.is_empty() && *request_id == create.request_id => Ok((found.clone(), false)),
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
        vector_space: Some(space),
        create_time: create.create_time,
        quantization: create.quantization,
        without_thumbnails: create.without_thumbnails,
        picture_url: create.picture_url,
        expiry_attribute: create.expiry_attribute,
        // The coordinator adds counts and digest when it answers.
        ..Collection::default()
    };
    metadata.next_collection_uid += 1;
    let entry =
        CollectionEntry { collection: Some(collection.clone()), deleting: false, request_id: create.request_id };
    metadata.collections.insert(at, entry);
    Ok((collection, true))
}

fn update_collection(metadata: &mut Metadata, update: UpdateCollection) -> Applied {
    let collection = live_collection(metadata, &update.name)?;
    let before = collection.clone();
    if let Some(attribute) = update.expiry_attribute {
        collection.expiry_attribute = attribute;
    }
    if let Some(url) = update.picture_url {
        collection.picture_url = url;
    }
    let changed = *collection != before;
    Ok((collection.clone(), changed))
}

fn mark_deleting(metadata: &mut Metadata, name: &str) -> Applied {
    aliases::check_free(metadata, name)?;
    if metadata.aliases.iter().any(|alias| alias.collection == name) {
        return Err(MetadataRefusal::HasAlias);
    }
    let at = position(metadata, name).map_err(|_| MetadataRefusal::CollectionNotFound)?;
    let entry = &mut metadata.collections[at];
    let changed = !std::mem::replace(&mut entry.deleting, true);
    Ok((entry.collection.clone().unwrap_or_default(), changed))
}

/// Removes a collection once no group has images of it. Groups that are added later take their slots from groups that have
/// dropped it.
fn remove_collection(metadata: &mut Metadata, remove: &RemoveCollection) -> Applied {
    let RemoveCollection { collection_uid: uid, last_group_id: last } = *remove;
    let is_it = |e: &CollectionEntry| e.deleting && e.collection.as_ref().is_some_and(|c| c.uid == uid);
    match metadata.collections.iter().position(is_it) {
        Some(_) if metadata.groups.iter().any(|g| g.group_id > last) => Err(MetadataRefusal::StaleEpoch),
        Some(at) => Ok((metadata.collections.remove(at).collection.unwrap_or_default(), true)),
        // Another deletion has already removed it.
        None => Ok((Collection::default(), false)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use omma_proto::internal::v1::{Group, MarkCollectionDeleting, Node, PutNode, RaiseFeatureLevel};

    fn node(node_id: u64, address: &str) -> Node {
        Node { node_id, address: address.into(), ..Node::default() }
    }

    fn formed() -> Metadata {
        let mut metadata = Metadata::default();
        let form = FormCluster {
            cluster_id: "c".into(),
            nodes: vec![node(2, "b"), node(1, "a")],
            groups: vec![Group { group_id: 1, ..Group::default() }],
            encoder_space: None,
            feature_level: 0,
        };
        let outcome = run(&mut metadata, 1, Command::FormCluster(form.clone()));
        assert!(matches!(outcome, Outcome::Done(_)));
        assert_eq!(run(&mut metadata, 2, Command::FormCluster(form)), refusal(MetadataRefusal::ClusterExists));
        metadata
    }

    fn run(metadata: &mut Metadata, index: u64, command: Command) -> Outcome {
        apply(metadata, index, MetadataCommand { command: Some(command), request: None }).outcome.unwrap()
    }

    fn refusal(why: MetadataRefusal) -> Outcome {
        Outcome::Refusal(why as i32)
    }

    fn create(name: &str, request_id: &str) -> Command {
        Command::CreateCollection(CreateCollection {
            name: name.into(),
            vector_space: Some(VectorSpace { id: "s".into(), dimension: 4 }),
            create_time: None,
            request_id: request_id.into(),
            ..CreateCollection::default()
        })
    }

    fn uid(outcome: Outcome) -> u64 {
        match outcome {
            Outcome::Done(collection) => collection.uid,
            Outcome::Refusal(why) => panic!("refused: {why}"),
        }
    }

    #[test]
    fn names_are_taken_once_and_uids_never_again() {
        let mut m = formed();
        assert_eq!(uid(run(&mut m, 2, create("b", "r1"))), 1);
        assert_eq!(uid(run(&mut m, 3, create("a", ""))), 2);
        assert_eq!(uid(run(&mut m, 4, create("b", "r1"))), 1, "a retry");
        assert_eq!(run(&mut m, 5, create("b", "r2")), refusal(MetadataRefusal::CollectionExists));
        assert_eq!(run(&mut m, 5, create("a", "")), refusal(MetadataRefusal::CollectionExists));
        assert_eq!(m.collections.iter().map(name_of).collect::<Vec<_>>(), ["a", "b"]);

        let mark = || Command::MarkCollectionDeleting(MarkCollectionDeleting { name: "b".into() });
        assert_eq!((uid(run(&mut m, 6, mark())), uid(run(&mut m, 7, mark()))), (1, 1));
        assert_eq!(run(&mut m, 8, create("b", "r1")), refusal(MetadataRefusal::CollectionDeleting));
        let remove = |collection_uid| RemoveCollection { collection_uid, last_group_id: 1 };
        run(&mut m, 9, Command::RemoveCollection(remove(1)));
        run(&mut m, 9, Command::RemoveCollection(remove(2)));
        assert_eq!(m.collections.len(), 1, "only what is marked is removed");
        assert_eq!(uid(run(&mut m, 10, create("b", "r3"))), 3);
    }

    #[test]
    fn a_deletion_ends_once_every_group_has_dropped_the_collection() {
        let mut m = formed();
        run(&mut m, 2, create("a", ""));
        run(&mut m, 3, Command::MarkCollectionDeleting(MarkCollectionDeleting { name: "a".into() }));
        // Added after the other groups dropped the collection.
        m.groups.push(Group { group_id: 2, ..Group::default() });
        let remove = |last_group_id| Command::RemoveCollection(RemoveCollection { collection_uid: 1, last_group_id });
        assert_eq!(run(&mut m, 5, remove(1)), refusal(MetadataRefusal::StaleEpoch));
        assert_eq!(m.collections.len(), 1);
        assert_eq!(uid(run(&mut m, 7, remove(2))), 1);
        assert!(m.collections.is_empty());
        assert_eq!(uid(run(&mut m, 8, remove(1))), 0, "again, late");
    }

    #[test]
    fn the_feature_level_is_never_lowered() {
        let mut m = formed();
        for (index, feature_level) in [(4, 1), (6, 0)] {
            run(&mut m, index, Command::RaiseFeatureLevel(RaiseFeatureLevel { feature_level }));
            assert_eq!((m.feature_level, m.version), (1, 4));
        }
    }

    #[test]
    fn an_update_changes_one_collection_once() {
        let mut m = formed();
        let expiring = |name: &str| match create(name, "") {
            Command::CreateCollection(create) => {
                Command::CreateCollection(CreateCollection { expiry_attribute: "until".into(), ..create })
            }
            other => other,
        };
        let update = || {
            Command::UpdateCollection(UpdateCollection {
                name: "a".into(),
                expiry_attribute: Some("end".into()),
                picture_url: None,
            })
        };
        run(&mut m, 2, expiring("a"));
        run(&mut m, 5, expiring("b"));
        let attributes = |m: &Metadata| {
            m.collections.iter().map(|e| e.collection.clone().unwrap().expiry_attribute).collect::<Vec<_>>()
        };
        run(&mut m, 6, update());
        run(&mut m, 7, update());
        assert_eq!((attributes(&m), m.version), (vec!["end".into(), "until".into()], 6));
    }

    #[test]
    fn the_version_grows_with_changes_only() {
        let mut m = formed();
        run(&mut m, 5, create("a", "r"));
        assert_eq!(m.version, 5);
        run(&mut m, 6, create("a", "r"));
        run(&mut m, 7, Command::PutNode(PutNode { node: Some(node(1, "a")) }));
        assert_eq!((m.version, m.epoch), (5, 1));
        run(&mut m, 8, Command::PutNode(PutNode { node: Some(node(1, "moved")) }));
        run(&mut m, 9, Command::PutNode(PutNode { node: Some(node(3, "c")) }));
        assert_eq!((m.version, m.epoch, m.nodes.len()), (9, 3, 3));
    }

    #[test]
    fn nothing_happens_before_there_is_a_cluster() {
        let mut m = Metadata::default();
        assert_eq!(run(&mut m, 1, create("a", "")), refusal(MetadataRefusal::NoCluster));
        assert_eq!(m, Metadata::default());
    }

    #[test]
    fn invalid_commands_are_refused() {
        let mut m = formed();
        assert_eq!(run(&mut m, 2, create("Not Valid", "")), refusal(MetadataRefusal::Invalid));
        let no_space = CreateCollection { name: "a".into(), ..CreateCollection::default() };
        assert_eq!(run(&mut m, 3, Command::CreateCollection(no_space)), refusal(MetadataRefusal::Invalid));
        assert_eq!(run(&mut m, 4, Command::PutNode(PutNode { node: None })), refusal(MetadataRefusal::Invalid));
    }
}
