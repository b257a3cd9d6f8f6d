use omma_cluster::uid::CollectionUid;
use omma_common::filter;
use omma_proto::v1::{JobState, Model, VectorSpace, Weights};
use omma_proto_internal::v1::{StartDeletion, SubscriptionEntry};

use super::*;
use crate::{fields, quotas, testing};

const ANY_UID: u64 = 0;

fn at(seconds: i64) -> Option<Timestamp> {
    Some(Timestamp { seconds, nanos: 0 })
}

fn create(metadata: &mut Metadata) -> Collection {
    collections::create(metadata, Some(testing::collection("c")))
        .unwrap()
        .collection
}

fn delete_until(metadata: &mut Metadata, purge_seconds: i64) {
    let deletion = DeleteCollection {
        name: "c".into(),
        purge_time: at(purge_seconds),
        delete_unused_models: true,
        ..Default::default()
    };
    delete(metadata, deletion).unwrap();
}

fn selector(uid: u64) -> Option<DeletedCollectionSelector> {
    Some(DeletedCollectionSelector {
        name: "c".into(),
        uid,
        tenant: None,
    })
}

/// Undeletes the collection "c", and returns its UID.
fn undelete_as(metadata: &mut Metadata, uid: u64, new_name: &str) -> Result<u64, MetadataRejection> {
    let command = UndeleteCollection {
        selector: selector(uid),
        new_name: new_name.into(),
    };
    undelete(metadata, command).map(|effect| effect.collection.uid)
}

fn expire(metadata: &mut Metadata, seconds: i64) -> bool {
    purge_expired(metadata, PurgeExpiredCollections { time: at(seconds) }).unwrap()
}

fn remove_first(metadata: &mut Metadata) -> bool {
    remove(
        metadata,
        &RemoveCollection {
            collection_uid: 1,
            last_group_id: 0,
        },
    )
    .unwrap()
    .changed
}

/// Returns a cluster with the collection "c", which has a model, weights, a backfill and a subscription.
fn cluster() -> Metadata {
    let mut metadata = testing::empty_cluster();
    let collection = create(&mut metadata);
    jobs::start_backfill(&mut metadata, &collection, collection.fields[0].id, None);
    metadata.subscriptions.push(SubscriptionEntry {
        collection_uid: collection.uid,
        ..Default::default()
    });
    metadata.models.push(Model {
        name: "m".into(),
        vector_space: Some(VectorSpace::default()),
        ..Default::default()
    });

    let field = &mut metadata.collections[0].collection.as_mut().unwrap().fields[0];
    field.model = "m".into();
    field.query_sample = Some(Weights::default());
    metadata
}

#[test]
fn undelete_restores_the_previous_metadata() {
    let mut metadata = cluster();
    delete_until(&mut metadata, 10);
    assert!(metadata.collections.is_empty() && metadata.jobs.is_empty());
    assert_eq!(undelete_as(&mut metadata, ANY_UID, "c"), Ok(1));
    assert_eq!(metadata, cluster());
}

#[test]
fn only_backfills_continue_and_all_jobs_get_the_new_name() {
    let mut metadata = cluster();
    let start = StartDeletion {
        collection_uid: 1,
        filter: Some(filter::exists("a")),
        time: None,
    };
    jobs::start_deletion(&mut metadata, start).unwrap();
    delete_until(&mut metadata, 10);
    undelete_as(&mut metadata, ANY_UID, "d").unwrap();

    let jobs: Vec<_> = metadata
        .jobs
        .iter()
        .map(|job| (job.collection.as_str(), job.state()))
        .collect();
    assert_eq!(jobs, [("d", JobState::Running), ("d", JobState::Cancelled)]);
}

#[test]
fn a_reused_name_needs_a_uid_and_a_new_name() {
    let mut metadata = cluster();
    for _ in 0..2 {
        delete_until(&mut metadata, 10);
        create(&mut metadata);
    }

    let before = metadata.clone();
    for (uid, new_name, rejection) in [
        (ANY_UID, "d", MetadataRejection::AmbiguousName),
        (1, "c", MetadataRejection::CollectionExists),
        (1, "No name", MetadataRejection::Invalid),
        (3, "d", MetadataRejection::CollectionNotFound),
    ] {
        assert_eq!(undelete_as(&mut metadata, uid, new_name), Err(rejection));
    }
    for uid in [ANY_UID, 3] {
        assert!(
            purge(
                &mut metadata,
                PurgeCollection {
                    selector: selector(uid)
                }
            )
            .is_err()
        );
    }
    assert_eq!(metadata, before);

    assert_eq!(undelete_as(&mut metadata, 2, "a"), Ok(2));
    assert_eq!(collection_position(&metadata, "a"), Ok(0));
}

#[test]
fn a_selector_with_a_tenant_does_not_match_other_tenants() {
    let mut metadata = cluster();
    delete_until(&mut metadata, 10);
    let selector = DeletedCollectionSelector {
        tenant: Some("other".into()),
        ..selector(1).unwrap()
    };
    assert_eq!(select(&metadata, &selector), Err(MetadataRejection::CollectionNotFound));
}

#[test]
fn only_the_latest_purge_time_counts_and_a_purge_is_final() {
    let mut metadata = cluster();
    delete_until(&mut metadata, 10);
    undelete_as(&mut metadata, ANY_UID, "c").unwrap();
    delete_until(&mut metadata, 20);
    assert!(!expire(&mut metadata, 19));
    assert!(!remove_first(&mut metadata));

    assert!(expire(&mut metadata, 20));
    assert_eq!(
        undelete_as(&mut metadata, 1, "c"),
        Err(MetadataRejection::CollectionNotFound)
    );
}

#[test]
fn models_weights_and_quotas_are_held_until_the_purge() {
    let mut metadata = cluster();
    delete_until(&mut metadata, 10);
    assert_eq!(models::delete(&mut metadata, "m"), Err(MetadataRejection::ModelInUse));
    assert_eq!(fields::all_weights(&metadata).count(), 1);
    assert!(!quotas::usage_by_tenant(&metadata).is_empty());

    expire(&mut metadata, 10);
    assert!(remove_first(&mut metadata));
    let empty = Metadata {
        next_collection_uid: 2,
        last_job_id: 1,
        ..testing::empty_cluster()
    };
    assert_eq!(metadata, empty);
}

#[test]
fn a_lagging_node_accepts_requests_for_an_undeleted_collection() {
    let mut metadata = cluster();
    metadata.version = 5;
    assert!(!is_deleted_since(&metadata, CollectionUid(1), 4));

    delete_until(&mut metadata, 10);
    assert!(is_deleted_since(&metadata, CollectionUid(1), 4));
    assert!(!is_deleted_since(&metadata, CollectionUid(1), 6));
}
