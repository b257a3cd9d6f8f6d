use omma_proto::internal::v1::{
    Group, MarkCollectionDeleting, Node, PutNode, RaiseFeatureLevel, RemoveCollection, RequestIdentity,
    UpdateCollection,
};

use super::*;
use crate::metadata::testing;

fn node(node_id: u64, address: &str) -> Node {
    Node {
        node_id,
        address: address.into(),
        ..Node::default()
    }
}

fn formed() -> Metadata {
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
        refusal(MetadataRefusal::ClusterExists)
    );
    metadata
}

fn run(metadata: &mut Metadata, index: u64, command: Command) -> Outcome {
    apply(
        metadata,
        index,
        MetadataCommand {
            command: Some(command),
            request: None,
        },
    )
    .outcome
    .unwrap()
}

fn refusal(why: MetadataRefusal) -> Outcome {
    Outcome::Refusal(why as i32)
}

fn create(name: &str) -> Command {
    testing::create(testing::collection(name))
}

/// Creates a collection for a client, who may retry.
fn request(metadata: &mut Metadata, index: u64, name: &str, request_id: &str) -> Outcome {
    let request = Some(RequestIdentity {
        request_id: request_id.into(),
        ..RequestIdentity::default()
    });
    apply(
        metadata,
        index,
        MetadataCommand {
            command: Some(create(name)),
            request,
        },
    )
    .outcome
    .unwrap()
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
    assert_eq!(uid(request(&mut m, 2, "b", "r1")), 1);
    assert_eq!(uid(run(&mut m, 3, create("a"))), 2);
    assert_eq!(uid(request(&mut m, 4, "b", "r1")), 1, "a retry");
    assert_eq!(
        request(&mut m, 5, "b", "r2"),
        refusal(MetadataRefusal::CollectionExists)
    );
    assert_eq!(run(&mut m, 5, create("a")), refusal(MetadataRefusal::CollectionExists));
    assert_eq!(
        m.collections
            .iter()
            .flat_map(|e| &e.collection)
            .map(|c| &c.name)
            .collect::<Vec<_>>(),
        ["a", "b"]
    );

    let mark = || {
        Command::MarkCollectionDeleting(MarkCollectionDeleting {
            name: "b".into(),
            time: None,
        })
    };
    assert_eq!((uid(run(&mut m, 6, mark())), uid(run(&mut m, 7, mark()))), (1, 1));
    assert_eq!(
        request(&mut m, 8, "b", "r2"),
        refusal(MetadataRefusal::CollectionDeleting)
    );
    let remove = |collection_uid| RemoveCollection {
        collection_uid,
        last_group_id: 1,
    };
    run(&mut m, 9, Command::RemoveCollection(remove(1)));
    run(&mut m, 9, Command::RemoveCollection(remove(2)));
    assert_eq!(m.collections.len(), 1, "only what is marked is removed");
    assert_eq!(uid(request(&mut m, 10, "b", "r3")), 3);
}

#[test]
fn a_deletion_ends_once_every_group_has_dropped_the_collection() {
    let mut m = formed();
    run(&mut m, 2, create("a"));
    run(
        &mut m,
        3,
        Command::MarkCollectionDeleting(MarkCollectionDeleting {
            name: "a".into(),
            time: None,
        }),
    );
    // Added after the other groups dropped the collection.
    m.groups.push(Group {
        group_id: 2,
        ..Group::default()
    });
    let remove = |last_group_id| {
        Command::RemoveCollection(RemoveCollection {
            collection_uid: 1,
            last_group_id,
        })
    };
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
        run(
            &mut m,
            index,
            Command::RaiseFeatureLevel(RaiseFeatureLevel { feature_level }),
        );
        assert_eq!((m.feature_level, m.version), (1, 4));
    }
}

#[test]
fn an_update_changes_one_collection_once() {
    let mut m = formed();
    let expiring = |name| {
        testing::create(Collection {
            expiry_attribute: "until".into(),
            ..testing::collection(name)
        })
    };
    let update = || {
        Command::UpdateCollection(UpdateCollection {
            tenant: None,
            name: "a".into(),
            expiry_attribute: Some("end".into()),
            picture_url: None,
            text_attributes: None,
            target_recall: None,
            keep_gps: false,
            default_field: None,
        })
    };
    run(&mut m, 2, expiring("a"));
    run(&mut m, 5, expiring("b"));
    let attributes = |m: &Metadata| {
        m.collections
            .iter()
            .map(|e| e.collection.clone().unwrap().expiry_attribute)
            .collect::<Vec<_>>()
    };
    run(&mut m, 6, update());
    run(&mut m, 7, update());
    assert_eq!((attributes(&m), m.version), (vec!["end".into(), "until".into()], 6));
}

#[test]
fn the_version_grows_with_changes_only() {
    let mut m = formed();
    request(&mut m, 5, "a", "r");
    assert_eq!(m.version, 5);
    request(&mut m, 6, "a", "r");
    run(
        &mut m,
        7,
        Command::PutNode(PutNode {
            node: Some(node(1, "a")),
        }),
    );
    assert_eq!((m.version, m.epoch), (5, 1));
    run(
        &mut m,
        8,
        Command::PutNode(PutNode {
            node: Some(node(1, "moved")),
        }),
    );
    run(
        &mut m,
        9,
        Command::PutNode(PutNode {
            node: Some(node(3, "c")),
        }),
    );
    assert_eq!((m.version, m.epoch, m.nodes.len()), (9, 3, 3));
}

#[test]
fn nothing_happens_before_there_is_a_cluster() {
    let mut m = Metadata::default();
    assert_eq!(run(&mut m, 1, create("a")), refusal(MetadataRefusal::NoCluster));
    assert_eq!(m, Metadata::default());
}

#[test]
fn invalid_commands_are_refused() {
    let mut m = formed();
    assert_eq!(run(&mut m, 2, create("Not Valid")), refusal(MetadataRefusal::Invalid));
    let no_field = Collection {
        name: "a".into(),
        ..Collection::default()
    };
    assert_eq!(
        run(&mut m, 3, testing::create(no_field)),
        refusal(MetadataRefusal::Invalid)
    );
    let no_space = testing::collection_of(
        "a",
        vec![omma_proto::v1::Field {
            vector_space: None,
            ..testing::supplied("v")
        }],
    );
    assert_eq!(
        run(&mut m, 3, testing::create(no_space)),
        refusal(MetadataRefusal::Invalid)
    );
    assert_eq!(
        run(&mut m, 4, Command::PutNode(PutNode { node: None })),
        refusal(MetadataRefusal::Invalid)
    );
}
