//! Tests creating and deleting collections, also through other coordinators.

use std::collections::BTreeSet;

use omma_common::error::{Reason, reason_of};
use omma_proto::v1 as pb;
use tonic::Code;

use crate::clients::{embedding_image, embedding_target, ids, start_with_collection};

#[tokio::test(flavor = "multi_thread")]
async fn collections_can_be_created_listed_and_deleted() {
    let (cluster, mut clients) = start_with_collection().await;
    let create = |name: &str, id: &str| pb::CreateCollectionRequest {
        collection: name.into(),
        request_id: id.into(),
        ..Default::default()
    };
    let first = clients
        .collections
        .create_collection(create("d", "r1"))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        first.collection.as_ref().unwrap().vector_space.as_ref().unwrap().id,
        "omma-enc-test-whole"
    );
    let retry = clients
        .collections
        .create_collection(create("d", "r1"))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(first, retry);
    let error = clients
        .collections
        .create_collection(create("d", "r2"))
        .await
        .unwrap_err();
    assert_eq!(
        (error.code(), reason_of(&error)),
        (Code::AlreadyExists, Some(Reason::CollectionExists))
    );
    clients.create_collection("e").await;

    let mut names = vec![];
    let mut page_token = String::new();
    loop {
        let list = pb::ListCollectionsRequest {
            page_size: 2,
            page_token,
        };
        let page = clients.collections.list_collections(list).await.unwrap().into_inner();
        names.extend(page.collections.into_iter().map(|c| c.name));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            break;
        }
    }
    assert_eq!(names, ["c", "d", "e"]);

    clients.upsert(vec![embedding_image("a", [1.0; 4])]).await.unwrap();
    let delete = |name: &str| pb::DeleteCollectionRequest {
        collection: name.into(),
        ..Default::default()
    };
    clients.collections.delete_collection(delete("c")).await.unwrap();
    assert_eq!(cluster.state.lock().dropped.len(), 0, "the images are retained");
    let error = clients.upsert(vec![embedding_image("a", [1.0; 4])]).await.unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::CollectionNotFound));
    let error = clients.collections.delete_collection(delete("c")).await.unwrap_err();
    assert_eq!(error.code(), Code::NotFound);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alias_resolves_to_its_collection() {
    let (_cluster, mut clients) = start_with_collection().await;
    clients.create_collection("d").await;
    let mut set = async |collection: &str| {
        let request = pb::SetAliasRequest {
            alias: "live".into(),
            collection: collection.into(),
            ..Default::default()
        };
        clients
            .collections
            .set_alias(request)
            .await
            .map(|response| response.into_inner().previous_collection)
    };
    assert_eq!(set("c").await.unwrap(), "");
    assert_eq!(
        reason_of(&set("live").await.unwrap_err()),
        Some(Reason::InvalidArgument)
    );

    let images = vec![embedding_image("a", [1.0; 4])];
    let request = pb::UpsertImagesRequest {
        collection: "live".into(),
        images,
        ..Default::default()
    };
    clients.images.upsert_images(request).await.unwrap();
    let response = clients
        .search(embedding_target([1.0; 4]), |request| request.collection = "live".into())
        .await
        .unwrap();
    assert_eq!(ids(&response), ["a"]);
    let get = pb::GetCollectionRequest {
        collection: "live".into(),
    };
    assert_eq!(
        clients
            .collections
            .get_collection(get)
            .await
            .unwrap()
            .into_inner()
            .collection
            .unwrap()
            .name,
        "c"
    );

    let delete = pb::DeleteCollectionRequest {
        collection: "c".into(),
        ..Default::default()
    };
    let error = clients.collections.delete_collection(delete.clone()).await.unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::CollectionInUse));
    assert!(error.message().contains("\"live\""), "{error:?}");

    let switch = pb::SetAliasRequest {
        alias: "live".into(),
        collection: "d".into(),
        ..Default::default()
    };
    let previous_collection = clients
        .collections
        .set_alias(switch)
        .await
        .unwrap()
        .into_inner()
        .previous_collection;
    assert_eq!(previous_collection, "c");
    let response = clients
        .search(embedding_target([1.0; 4]), |request| request.collection = "live".into())
        .await
        .unwrap();
    assert!(response.hits.is_empty());

    clients.collections.delete_collection(delete).await.unwrap();
    clients
        .collections
        .delete_alias(pb::DeleteAliasRequest {
            alias: "live".into(),
            ..Default::default()
        })
        .await
        .unwrap();
    let error = clients
        .search(embedding_target([1.0; 4]), |request| request.collection = "live".into())
        .await
        .unwrap_err();
    assert_eq!(reason_of(&error), Some(Reason::CollectionNotFound));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_succeeds_if_a_group_has_already_dropped_the_collection() {
    let (cluster, mut clients) = start_with_collection().await;
    cluster.state.lock().dropped.push((1, 1));
    clients
        .collections
        .delete_collection(pb::DeleteCollectionRequest {
            collection: "c".into(),
            purge: true,
            ..Default::default()
        })
        .await
        .unwrap();
    assert!(cluster.state.lock().metadata.deleted_collections.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_added_during_a_purge_also_drops_the_collection() {
    let (cluster, mut clients) = start_with_collection().await;
    cluster.state.lock().add_group_on_drop = true;
    clients
        .collections
        .delete_collection(pb::DeleteCollectionRequest {
            collection: "c".into(),
            purge: true,
            ..Default::default()
        })
        .await
        .unwrap();
    let state = cluster.state.lock();
    let mut dropped: Vec<u32> = state.dropped.iter().map(|(group, _)| *group).collect();
    dropped.sort_unstable();
    assert_eq!(
        dropped,
        [1, 2, 3, 4],
        "each group should drop the collection exactly once"
    );
    assert!(state.metadata.deleted_collections.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn collections_created_by_other_coordinators_are_visible_immediately() {
    let (cluster, mut clients) = start_with_collection().await;
    // Simulate another coordinator that deletes the collection and recreates it with a new UID.
    {
        let mut state = cluster.state.lock();
        state.dropped.extend([(1, 1), (2, 1), (3, 1)]);
        state.metadata.collections[0].collection.as_mut().unwrap().uid = 77;
        let mut other = state.metadata.collections[0].clone();
        other.collection.as_mut().unwrap().name = "other".into();
        other.collection.as_mut().unwrap().uid = 78;
        state.metadata.collections.push(other);
        state.metadata.version += 1;
    }

    clients.upsert(vec![embedding_image("a", [1.0; 4])]).await.unwrap();
    assert_eq!(
        ids(&clients.search(embedding_target([1.0; 4]), |_| {}).await.unwrap()),
        ["a"]
    );
    clients
        .search(embedding_target([1.0; 4]), |request| {
            request.collection = "other".into()
        })
        .await
        .unwrap();
    let uids: BTreeSet<u64> = cluster
        .state
        .lock()
        .records
        .values()
        .flat_map(|r| r.keys().map(|k| k.0))
        .collect();
    assert_eq!(uids, BTreeSet::from([77]));
}
