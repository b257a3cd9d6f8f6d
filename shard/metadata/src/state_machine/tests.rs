use std::collections::{BTreeMap, HashSet};

use omma_common::limits::{MAX_MODELS, MAX_REMEMBERED_REQUESTS};
use omma_proto::v1::Collection;
use omma_proto_internal::SharedList;
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::metadata_outcome::Outcome;
use omma_proto_internal::v1::{
    DeleteCollection, DeleteSubscription, FormCluster, Group, Node, RaiseFeatureLevel, SavedResponse, SetAlias,
    StartDuplicates, UpdateCollection,
};
use omma_raft::LogIndex;
use omma_raft::format::message_with_checksum;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::feature_level::UnknownFeatureLevel;
use crate::random_commands::{form_cluster, idempotency_key, put_model, random_command, report_job, subscription};
use crate::testing::{collection, create_collection_command};

fn machine() -> (tempfile::TempDir, Store, MetadataStateMachine) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path(), 64 << 20).unwrap();
    let machine = MetadataStateMachine::open(store.clone()).unwrap();
    (dir, store, machine)
}

fn entry(index: u64, command: &MetadataCommand) -> CommittedEntry {
    CommittedEntry {
        index: LogIndex(index),
        command: Some(command.encode_to_vec().into()),
    }
}

/// Returns `command` as the client request with this number.
fn request(number: u64, command: Command) -> MetadataCommand {
    MetadataCommand {
        command: Some(command),
        request: Some(idempotency_key(0, number)),
    }
}

/// Applies a command that must succeed.
fn run(machine: &MetadataStateMachine, command: Command) {
    let index = machine.current().version + 1;
    let outcomes = machine.apply(vec![entry(index, &request(index, command))], Bytes::new());
    let outcome = MetadataOutcome::decode(&outcomes.unwrap()[0][..]).unwrap().outcome;
    assert!(matches!(outcome, Some(Outcome::Done(_))), "{outcome:?}");
}

fn install(machine: &MetadataStateMachine, metadata: &Metadata) {
    let chunk = Bytes::from(metadata.encode_to_vec());
    machine
        .install(Bytes::new(), Box::new(std::iter::once(Ok(chunk))))
        .unwrap();
}

fn stored_values(machine: &MetadataStateMachine) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let items = machine.table.scan_prefix(b"").map(Result::unwrap);
    items.map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

fn poll(reader: &Metadata) -> GetMetadataRequest {
    GetMetadataRequest {
        known_version: reader.version,
        known_cluster_id: reader.cluster_id.clone(),
        accepts_changes: true,
        ..GetMetadataRequest::default()
    }
}

fn first_collection(metadata: &Metadata) -> Collection {
    metadata.collections[0].collection.clone().unwrap()
}

/// Returns a cluster with `count` collections, and as many aliases, jobs, saved responses and subscriptions. The first
/// collection has all subscriptions.
fn cluster_with(count: u64) -> Metadata {
    let mut metadata = Metadata::default();
    let apply = |metadata: &mut Metadata, command| {
        let index = metadata.version + 1;
        let outcome = state::apply(metadata, LogIndex(index), request(index, command)).outcome;
        assert!(matches!(outcome, Some(Outcome::Done(_))), "{outcome:?}");
    };

    apply(&mut metadata, form_cluster());
    for number in 1..=count {
        let name = format!("c{number}");
        apply(&mut metadata, create_collection_command(collection(&name)));
        apply(&mut metadata, set_alias(&format!("a{number}"), &name));
        apply(&mut metadata, start_job(number));
        apply(&mut metadata, save_response(number));
        let entry = subscription(&first_collection(&metadata), &name);
        apply(&mut metadata, Command::CreateSubscription(entry));
        if metadata.models.len() + 1 < MAX_MODELS {
            apply(&mut metadata, put_model(&name));
        }
    }
    metadata
}

fn set_alias(name: &str, collection: &str) -> Command {
    Command::SetAlias(SetAlias {
        name: name.into(),
        collection: collection.into(),
        previous_collection: String::new(),
    })
}

fn start_job(collection_uid: u64) -> Command {
    Command::StartDuplicates(StartDuplicates {
        collection_uid,
        time: None,
    })
}

fn save_response(number: u64) -> Command {
    Command::SaveResponse(SavedResponse {
        request: Some(idempotency_key(0, number)),
        response: vec![1; 100].into(),
    })
}

fn delete_subscription(name: &str) -> Command {
    Command::DeleteSubscription(DeleteSubscription {
        collection_uid: 1,
        name: name.into(),
    })
}

#[test]
fn the_store_and_all_readers_always_have_the_state() {
    let (_dir, store, _) = machine();
    let mut changes_count = 0;
    for seed in 0..6 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut machine = MetadataStateMachine::open(store.clone()).unwrap();
        let mut expected = cluster_with(0);
        install(&machine, &expected);
        let mut readers = vec![Metadata::default(); 3];
        let mut index = expected.version;

        for _ in 0..120 {
            let mut entries = Vec::new();
            for _ in 0..rng.random_range(1..8) {
                index += rng.random_range(1..3);
                let command = random_command(&expected, &mut rng);
                entries.push(entry(index, &command));
                state::apply(&mut expected, LogIndex(index), command);
            }
            match rng.random_range(0..30) {
                0 => install(&machine, &expected),
                _ => drop(machine.apply(entries, Bytes::new()).unwrap()),
            }
            let reopened = MetadataStateMachine::open(store.clone()).unwrap();
            assert!(*machine.current() == expected, "seed {seed}");
            assert!(*reopened.current() == expected, "seed {seed}");
            let digest = blake3::hash(&expected.encode_to_vec());
            assert_eq!(machine.digest().digest, digest.as_bytes()[..16], "seed {seed}");
            if rng.random_bool(0.03) {
                machine = reopened;
            }

            // A response may reach a reader that has advanced since its request.
            let position = rng.random_range(0..readers.len());
            let older = readers
                .iter()
                .filter(|other| other.version <= readers[position].version);
            let request = poll(older.min_by_key(|_| rng.random::<u8>()).unwrap());
            let reader = &mut readers[position];
            match machine.update_for(&request) {
                Update::Unchanged => {}
                Update::Whole(metadata) => *reader = *metadata,
                Update::Changes(changes) => {
                    changes_count += 1;
                    if let Some(updated) = metadata_records::with_changes(reader, &changes).unwrap() {
                        *reader = updated;
                    }
                }
            }
            assert_eq!(*reader, readers::whole(&expected), "seed {seed}");
        }
    }
    assert!(changes_count > 250, "only {changes_count} updates were changes");
}

/// What a command costs.
#[derive(Debug, Clone, Copy)]
struct Cost {
    stored_bytes: usize,
    sent_bytes: usize,
    copied_entries: usize,
}

fn count_copies<T>(old: &SharedList<T>, new: &SharedList<T>) -> usize {
    let addresses: HashSet<*const T> = old.iter().map(std::ptr::from_ref).collect();
    let is_copy = |entry: &&T| !addresses.contains(&std::ptr::from_ref(*entry));
    new.iter().filter(is_copy).count()
}

fn measure(machine: &MetadataStateMachine, command: Command) -> Cost {
    let old = machine.current();
    let old_values = stored_values(machine);
    run(machine, command);

    // Each stored value has the index of the command that wrote it, so none is rewritten unnoticed.
    let mut written = stored_values(machine);
    written.retain(|key, value| old_values.get(key) != Some(value));
    let Update::Changes(changes) = machine.update_for(&poll(&old)) else {
        panic!("a reader must get only the changes");
    };
    let new = machine.current();
    Cost {
        stored_bytes: written.iter().map(|(key, value)| key.len() + value.len()).sum(),
        sent_bytes: changes.encoded_len(),
        copied_entries: count_copies(&old.collections, &new.collections)
            + count_copies(&old.deleted_collections, &new.deleted_collections)
            + count_copies(&old.aliases, &new.aliases)
            + count_copies(&old.jobs, &new.jobs)
            + count_copies(&old.subscriptions, &new.subscriptions)
            + count_copies(&old.recent_requests, &new.recent_requests)
            + count_copies(&old.saved_responses, &new.saved_responses),
    }
}

#[test]
fn a_change_costs_the_same_in_a_small_and_a_large_cluster() {
    let commands = [
        create_collection_command(collection("new")),
        Command::UpdateCollection(UpdateCollection {
            name: "c2".into(),
            keep_gps: true,
            ..UpdateCollection::default()
        }),
        Command::DeleteCollection(DeleteCollection {
            name: "new".into(),
            ..DeleteCollection::default()
        }),
        set_alias("new", "c2"),
        Command::CreateSubscription(subscription(&first_collection(&cluster_with(1)), "new")),
        delete_subscription("c2"),
        start_job(2),
        report_job(2, Some(Default::default()), false),
        put_model("new"),
        save_response(0),
    ];
    let [small, large] = [3, 300].map(|count| {
        let (_dir, _store, machine) = machine();
        let metadata = cluster_with(count);
        assert_eq!(metadata.recent_requests.len() == MAX_REMEMBERED_REQUESTS, count > 3);
        install(&machine, &metadata);
        commands.clone().map(|command| measure(&machine, command))
    });

    // Larger IDs and versions take a few more bytes.
    const TOLERANCE_BYTES: usize = 24;
    for ((command, small), large) in commands.iter().zip(small).zip(large) {
        let context = format!("{command:?}: {small:?}, {large:?}");
        assert!(large.stored_bytes <= small.stored_bytes + TOLERANCE_BYTES, "{context}");
        assert!(large.sent_bytes <= small.sent_bytes + TOLERANCE_BYTES, "{context}");
        assert_eq!(large.copied_entries, small.copied_entries, "{context}");
    }
}

#[test]
fn a_backup_reads_only_its_collection_but_with_the_embeddings() {
    let metadata = cluster_with(20);
    let read = |backup_collection_uid| {
        let request = GetMetadataRequest {
            backup_collection_uid,
            ..GetMetadataRequest::default()
        };
        match readers::update(&metadata, &request, |_| None) {
            Update::Whole(selection) => *selection,
            update => panic!("{update:?}"),
        }
    };

    let expected = Metadata {
        collections: vec![metadata.collections[0].clone().into_inner()].into(),
        subscriptions: metadata.subscriptions.clone(),
        ..metadata_records::without_entries(&metadata)
    };
    assert_eq!(read(1), expected);
    assert_eq!((&expected.nodes, &expected.groups), (&metadata.nodes, &metadata.groups));
    assert!(read(2).encoded_len() < 200, "{:?}", read(2));
    assert!(read(0).subscriptions.iter().all(|entry| entry.embedding.is_empty()));
}

#[test]
fn a_reader_gets_the_whole_metadata_unless_its_version_is_in_the_history() {
    let (_dir, _store, machine) = machine();
    run(&machine, form_cluster());
    let reader = machine.current();
    let later = entry(10, &request(10, put_model("m")));
    machine.apply(vec![later], Bytes::new()).unwrap();
    let gets_whole = |request| matches!(machine.update_for(&request), Update::Whole(_));
    assert!(!gets_whole(poll(&reader)));

    assert!(gets_whole(GetMetadataRequest {
        accepts_changes: false,
        ..poll(&reader)
    }));
    assert!(gets_whole(GetMetadataRequest {
        known_cluster_id: "other".into(),
        ..poll(&reader)
    }));
    // A version that was lost with a quorum.
    assert!(gets_whole(GetMetadataRequest {
        known_version: 5,
        ..poll(&reader)
    }));

    let erasure = MetadataCommand {
        command: Some(Command::RequestErasure(Default::default())),
        request: None,
    };
    let entries = (11..)
        .take(readers::MAX_HISTORY_KEYS)
        .map(|index| entry(index, &erasure));
    machine.apply(entries.collect(), Bytes::new()).unwrap();
    assert!(gets_whole(poll(&reader)), "the history must be bounded");
}

#[test]
fn the_layout_of_the_first_release_is_converted_and_keeps_nothing_that_is_deleted() {
    let (_dir, store, machine) = machine();
    let mut metadata = cluster_with(3);
    const SECRET: &[u8] = b"a secret embedding";
    metadata.subscriptions[0].embedding = SECRET.into();
    metadata.subscriptions[1].embedding = SECRET.into();
    let state = Metadata {
        subscriptions: SharedList::default(),
        ..metadata.clone()
    };
    let subscriptions = Metadata {
        subscriptions: metadata.subscriptions.clone(),
        ..Metadata::default()
    };
    let mut batch = Batch::default();
    batch.insert(storage::WHOLE_STATE_KEY, message_with_checksum(&state));
    batch.insert(storage::WHOLE_SUBSCRIPTIONS_KEY, message_with_checksum(&subscriptions));
    machine.table.apply(batch).unwrap();

    let machine = MetadataStateMachine::open(store).unwrap();
    assert_eq!(*machine.current(), metadata);
    for (name, remaining_count) in [("c1", 1), ("c2", 0)] {
        run(&machine, delete_subscription(name));
        assert!(!storage::is_stored_whole(&machine.table).unwrap());
        assert_eq!(storage::load(&machine.table).unwrap(), *machine.current());
        let bytes = stored_values(&machine).into_values().collect::<Vec<_>>().concat();
        let count = bytes.windows(SECRET.len()).filter(|window| *window == SECRET).count();
        assert_eq!(count, remaining_count);
    }
}

#[test]
fn a_replica_stops_at_an_unknown_feature_level_and_changes_nothing() {
    let (_dir, store, machine) = machine();
    let form = FormCluster {
        cluster_id: "c".into(),
        nodes: vec![Node {
            node_id: 1,
            ..Node::default()
        }],
        groups: vec![Group {
            group_id: 1,
            ..Group::default()
        }],
        encoder_space: None,
        feature_level: 0,
        default_model: "m".into(),
    };

    let apply = |index, command| {
        let command = MetadataCommand {
            command: Some(command),
            request: None,
        };
        let command = Some(command.encode_to_vec().into());
        machine.apply(
            vec![CommittedEntry {
                index: LogIndex(index),
                command,
            }],
            Bytes::new(),
        )
    };
    let is_level_too_new = |error: StateMachineError| match error {
        StateMachineError::Other(error) => error
            .downcast_ref()
            .is_some_and(|UnknownFeatureLevel(level)| *level > feature_level::MAX_FEATURE_LEVEL),
        _ => false,
    };
    let raise_to = |feature_level| Command::RaiseFeatureLevel(RaiseFeatureLevel { feature_level });

    apply(1, Command::FormCluster(form)).unwrap();
    let too_old = Metadata {
        feature_level: feature_level::MIN_FEATURE_LEVEL - 1,
        ..Metadata::default()
    };
    assert!(feature_level::check(&too_old).is_err());

    apply(2, raise_to(feature_level::MAX_FEATURE_LEVEL)).unwrap();
    let before = machine.current();
    assert!(apply(3, raise_to(feature_level::MAX_FEATURE_LEVEL + 1)).is_err_and(is_level_too_new));
    assert_eq!(machine.current(), before);

    // A newer version may also send its metadata in a snapshot, or leave it on the disk.
    let newer_metadata = Metadata {
        feature_level: feature_level::MAX_FEATURE_LEVEL + 1,
        ..(*before).clone()
    };
    let snapshot = Bytes::from(newer_metadata.encode_to_vec());
    assert!(
        machine
            .install(Bytes::new(), Box::new(std::iter::once(Ok(snapshot))))
            .is_err_and(is_level_too_new)
    );
    assert!(MetadataStateMachine::open(store.clone()).is_ok());
    let batch = storage::replace_all(&machine.table, &newer_metadata).unwrap();
    machine.save(batch, &Bytes::new()).unwrap();
    assert!(MetadataStateMachine::open(store).err().is_some_and(is_level_too_new));
}
