use omma_common::filter;
use omma_proto::v1::Subscription;
use omma_proto_internal::v1::{
    AddGroup, BeginSlotMove, DeleteCollection, Group, IdempotencyKey, Node, PutNode, RaiseFeatureLevel,
    RemoveCollection, SlotRange, SubscriptionEntry, UpdateCollection,
};
use omma_raft::LogIndex;
use prost::Message;

use super::*;
use crate::testing;

fn node(node_id: u64, address: &str) -> Node {
    Node {
        node_id,
        address: address.into(),
        ..Node::default()
    }
}

fn formed_cluster() -> Metadata {
    let mut metadata = Metadata::default();
    let form = FormCluster {
        cluster_id: "c".into(),
        nodes: vec![node(2, "b"), node(1, "a")],
        groups: vec![Group {
            group_id: 1,
            ..Group::default()
        }],
        encoder_space: None,
        feature_level: 0,
        default_model: "m".into(),
    };
    let outcome = run(&mut metadata, 1, Command::FormCluster(form.clone()));
    assert!(matches!(outcome, Outcome::Done(_)));
    assert_eq!(
        run(&mut metadata, 2, Command::FormCluster(form)),
        rejection(MetadataRejection::ClusterExists)
    );
    metadata
}

fn run(metadata: &mut Metadata, index: u64, command: Command) -> Outcome {
    testing::apply_at(metadata, index, command).outcome.unwrap()
}

fn rejection(reason: MetadataRejection) -> Outcome {
    Outcome::Rejection(reason as i32)
}

fn create(name: &str) -> Command {
    testing::create_collection_command(testing::collection(name))
}

/// Creates a collection with a request ID, so that the command can be retried.
fn create_with_id(metadata: &mut Metadata, index: u64, name: &str, request_id: &str) -> Outcome {
    let request = IdempotencyKey {
        request_id: request_id.into(),
        ..IdempotencyKey::default()
    };
    let command = MetadataCommand {
        command: Some(create(name)),
        request: Some(request),
    };
    apply(metadata, LogIndex(index), command).outcome.unwrap()
}

fn delete_and_purge(name: &str) -> Command {
    Command::DeleteCollection(DeleteCollection {
        name: name.into(),
        ..Default::default()
    })
}

fn upsert_node(node_id: u64, address: &str) -> Command {
    Command::PutNode(PutNode {
        node: Some(node(node_id, address)),
    })
}

fn collections(metadata: &Metadata) -> impl Iterator<Item = &Collection> {
    metadata.collections.iter().flat_map(|entry| &entry.collection)
}

fn uid(outcome: Outcome) -> u64 {
    match outcome {
        Outcome::Done(collection) => collection.uid,
        Outcome::Rejection(reason) => panic!("rejected: {reason}"),
    }
}

#[test]
fn names_are_unique_and_uids_are_never_reused() {
    let mut metadata = formed_cluster();
    assert_eq!(uid(create_with_id(&mut metadata, 2, "b", "r1")), 1);
    assert_eq!(uid(run(&mut metadata, 3, create("a"))), 2);
    assert_eq!(uid(create_with_id(&mut metadata, 4, "b", "r1")), 1, "a retry");
    assert_eq!(
        create_with_id(&mut metadata, 5, "b", "r2"),
        rejection(MetadataRejection::CollectionExists)
    );
    assert_eq!(
        run(&mut metadata, 5, create("a")),
        rejection(MetadataRejection::CollectionExists)
    );
    let names: Vec<&str> = collections(&metadata)
        .map(|collection| collection.name.as_str())
        .collect();
    assert_eq!(names, ["a", "b"]);

    assert_eq!(uid(run(&mut metadata, 6, delete_and_purge("b"))), 1);
    assert_eq!(
        run(&mut metadata, 7, delete_and_purge("b")),
        rejection(MetadataRejection::CollectionNotFound)
    );

    let remove = |collection_uid| RemoveCollection {
        collection_uid,
        last_group_id: 1,
    };
    run(&mut metadata, 9, Command::RemoveCollection(remove(1)));
    run(&mut metadata, 9, Command::RemoveCollection(remove(2)));
    assert_eq!(metadata.collections.len(), 1, "only what is purged is removed");
    assert_eq!(uid(create_with_id(&mut metadata, 10, "b", "r3")), 3);
}

#[test]
fn a_deletion_ends_once_every_group_has_dropped_the_collection() {
    let mut metadata = formed_cluster();
    run(&mut metadata, 2, create("a"));
    run(&mut metadata, 3, delete_and_purge("a"));

    // This group was added after the other groups dropped the collection.
    metadata.groups.push(Group {
        group_id: 2,
        ..Group::default()
    });
    let remove = |last_group_id| {
        Command::RemoveCollection(RemoveCollection {
            collection_uid: 1,
            last_group_id,
        })
    };
    assert_eq!(
        run(&mut metadata, 5, remove(1)),
        rejection(MetadataRejection::StaleEpoch)
    );
    assert_eq!(metadata.deleted_collections.len(), 1);

    assert_eq!(uid(run(&mut metadata, 7, remove(2))), 1);
    assert!(metadata.deleted_collections.is_empty());
    assert_eq!(uid(run(&mut metadata, 8, remove(1))), 0, "a delayed duplicate");
}

#[test]
fn the_feature_level_is_never_lowered() {
    let mut metadata = formed_cluster();
    for (index, feature_level) in [(4, 1), (6, 0)] {
        run(
            &mut metadata,
            index,
            Command::RaiseFeatureLevel(RaiseFeatureLevel { feature_level }),
        );
        assert_eq!((metadata.feature_level, metadata.version), (1, 4));
    }
}

#[test]
fn an_update_is_idempotent_and_affects_only_its_collection() {
    let mut metadata = formed_cluster();
    let expiring = |name| {
        testing::create_collection_command(Collection {
            expiry_attribute: "until".into(),
            ..testing::collection(name)
        })
    };
    let update = || {
        Command::UpdateCollection(UpdateCollection {
            name: "a".into(),
            expiry_attribute: Some("end".into()),
            ..UpdateCollection::default()
        })
    };
    run(&mut metadata, 2, expiring("a"));
    run(&mut metadata, 5, expiring("b"));

    run(&mut metadata, 6, update());
    run(&mut metadata, 7, update());
    let attributes: Vec<&str> = collections(&metadata)
        .map(|collection| collection.expiry_attribute.as_str())
        .collect();
    assert_eq!(attributes, ["end", "until"]);
    assert_eq!(metadata.version, 6);
}

#[test]
fn the_version_increases_only_when_the_metadata_change() {
    let mut metadata = formed_cluster();
    create_with_id(&mut metadata, 5, "a", "r");
    assert_eq!(metadata.version, 5);
    create_with_id(&mut metadata, 6, "a", "r");
    run(&mut metadata, 7, upsert_node(1, "a"));
    assert_eq!((metadata.version, metadata.epoch), (5, 1));
    run(&mut metadata, 8, upsert_node(1, "moved"));
    run(&mut metadata, 9, upsert_node(3, "c"));
    assert_eq!((metadata.version, metadata.epoch, metadata.nodes.len()), (9, 3, 3));
}

#[test]
fn commands_are_rejected_until_the_cluster_is_formed() {
    let mut metadata = Metadata::default();
    assert_eq!(
        run(&mut metadata, 1, create("a")),
        rejection(MetadataRejection::NoCluster)
    );
    assert_eq!(metadata, Metadata::default());
}

#[test]
fn invalid_commands_are_rejected() {
    let mut metadata = formed_cluster();
    assert_eq!(
        run(&mut metadata, 2, create("Not Valid")),
        rejection(MetadataRejection::Invalid)
    );

    let no_field = Collection {
        name: "a".into(),
        ..Collection::default()
    };
    assert_eq!(
        run(&mut metadata, 3, testing::create_collection_command(no_field)),
        rejection(MetadataRejection::Invalid)
    );

    let no_space = testing::collection_with_fields(
        "a",
        vec![omma_proto::v1::Field {
            vector_space: None,
            ..testing::client_supplied_field("v")
        }],
    );
    assert_eq!(
        run(&mut metadata, 3, testing::create_collection_command(no_space)),
        rejection(MetadataRejection::Invalid)
    );
    assert_eq!(
        run(&mut metadata, 4, Command::PutNode(PutNode { node: None })),
        rejection(MetadataRejection::Invalid)
    );
}

#[test]
fn a_command_that_would_overflow_an_id_is_rejected_and_changes_nothing() {
    let create_collection = |name: &str| testing::create_collection_command(testing::collection(name));
    let slots = vec![SlotRange { first: 0, last: 0 }];
    let mut metadata = formed_cluster();
    run(&mut metadata, 3, create_collection("first"));
    metadata.groups[0].replicas = vec![1];
    metadata.groups[0].slots.clone_from(&slots);
    metadata.groups.push(Group {
        group_id: 2,
        replicas: vec![2],
        ..Group::default()
    });

    let mut exhausted = metadata.clone();
    exhausted.next_collection_uid = u64::MAX;
    exhausted.last_group_id = u32::MAX;
    exhausted.last_move_id = u64::MAX;
    exhausted.collections[0].last_subscription_id = u64::MAX;

    let commands = [
        create_collection("second"),
        Command::AddGroup(AddGroup {
            epoch: metadata.epoch,
            replicas: vec![1],
        }),
        Command::BeginSlotMove(BeginSlotMove {
            epoch: metadata.epoch,
            from_group_id: 1,
            to_group_id: 2,
            slots,
            ..BeginSlotMove::default()
        }),
        Command::CreateSubscription(SubscriptionEntry {
            collection_uid: 1,
            subscription: Some(Subscription {
                name: "alerts".into(),
                retention: Some(prost_types::Duration { seconds: 60, nanos: 0 }),
                ..Subscription::default()
            }),
            filter: filter::exists("a").encode_to_vec().into(),
            ..SubscriptionEntry::default()
        }),
    ];
    for command in commands {
        let outcome = run(&mut metadata.clone(), 4, command.clone());
        assert!(matches!(outcome, Outcome::Done(_)), "{command:?}: {outcome:?}");

        let before = exhausted.clone();
        assert_eq!(run(&mut exhausted, 4, command), rejection(MetadataRejection::Invalid));
        assert_eq!(exhausted, before);
    }
}
