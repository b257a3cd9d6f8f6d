//! Tests which tenant a resource is charged to, and who may release it.

use anyhow::{Result, ensure};
use omma_common::error::Reason;
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::client::Client;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::rejection::Rejection;
use omma_proto::v1::backup_service_client::BackupServiceClient;
use omma_proto::v1::*;

use super::calls::{Call, projection};
use super::{TIMEOUT, Tenant};
use crate::undelete::{delete, undelete};

const MODEL: &str = "efficientnet-lite0-512";

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_cannot_charge_or_release_resources_of_others() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("tenant_owners").secured()).await?;
    let [one, two] = Tenant::two(&cluster).await?;
    let admin = cluster.client()?;
    let client = one.client(0);
    let name = one.collection(0);

    let create = CreateCollectionRequest {
        collection: name.clone(),
        tenant: "two".into(),
        ..Default::default()
    };
    Rejection::from_result(client.collections().create_collection(create).await)?
        .check(Reason::PermissionDenied, "")?;
    ensure!(client.create(&name, None).await?.tenant == "one" && admin.create("own", None).await?.tenant == "own");

    let transfer = UpdateCollectionRequest {
        collection: name.clone(),
        tenant: Some("three".into()),
        ..Default::default()
    };
    Rejection::from_result(client.collections().update_collection(transfer.clone()).await)?
        .check(Reason::PermissionDenied, "")?;
    let collection = admin
        .collections()
        .update_collection(transfer)
        .await?
        .into_inner()
        .collection;
    let metadata = Some(BackupMetadata {
        collection,
        ..Default::default()
    });

    for (n, (caller, owner)) in [(&admin, "three"), (two.client(0), "two")].into_iter().enumerate() {
        let restore = RestoreCollectionRequest {
            collection: two.collection(n),
            metadata: metadata.clone(),
            ..Default::default()
        };
        let restored = BackupServiceClient::new(caller.authenticated_channel())
            .restore_collection(restore)
            .await?
            .into_inner();
        ensure!(restored.collection.unwrap_or_default().tenant == owner);
    }

    // All requests use the same field name, so only one can succeed.
    let responses = futures::future::join_all((0..8).map(|n| one.add_field(0, projection(n, 2)))).await;
    let files = std::fs::read_dir(cluster.data_folder(0)?.join("models/files"))?.count();
    ensure!(
        responses.iter().flatten().count() == 1 && files == 1,
        "{files} files after {responses:?}"
    );

    let is_loaded = async |_: &Cluster, _| {
        let response = admin
            .models()
            .load_model(LoadModelRequest {
                model: MODEL.into(),
                files: Vec::new(),
            })
            .await?;
        ensure!(response.into_inner().model.is_some());
        Ok(())
    };
    cluster.wait_until("the model is loaded", TIMEOUT, is_loaded).await?;
    client.add_model(&name, MODEL, false).await?;
    client.drop_field(&name, MODEL).await?;
    client.add_model(&name, MODEL, false).await?;
    client
        .collections()
        .delete_collection(DeleteCollectionRequest {
            collection: name,
            purge: true,
            ..Default::default()
        })
        .await?;
    admin.add_model("own", MODEL, false).await?;
    admin.drop_field("own", MODEL).await?;
    ensure!(
        admin
            .models()
            .list_models(ListModelsRequest {})
            .await?
            .into_inner()
            .models
            .len()
            == 1
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exceeded_quota_on_one_replica_blocks_only_that_tenant() -> Result<()> {
    let cluster = Cluster::start(
        ClusterOptions {
            groups: 1,
            ..ClusterOptions::named("tenant_follower")
        }
        .secured(),
    )
    .await?;
    let status = cluster.wait_converged(TIMEOUT).await?;
    let leader = status
        .groups
        .iter()
        .find(|group| group.group_id == 1)
        .map_or(0, |group| group.leader_node_id);
    let follower = (cluster.node_by_id(&status, leader)? + 1) % cluster.nodes();
    cluster.kill(follower)?;
    cluster
        .shard_process(follower)?
        .start_with(&["--max-tenant-disk-mib", "1"])?;
    cluster.wait_converged(TIMEOUT).await?;

    let [one, two] = Tenant::two(&cluster).await?;
    for tenant in [&one, &two] {
        tenant.client(0).create(&tenant.collection(0), None).await?;
    }
    one.call(Call::Upsert(18, 60_000), 0).await?;
    let is_refused = async |_: &Cluster, _| {
        let error = one.call(Call::Overwrite, 0).await.err();
        ensure!(
            error
                .as_ref()
                .is_some_and(|error| error.to_string().contains("--max-tenant-disk-mib")),
            "{error:?}"
        );
        Ok(())
    };
    cluster.wait_until("the leader knows", TIMEOUT, is_refused).await?;
    two.call(Call::Overwrite, 0).await?;
    one.client(0)
        .delete(&one.collection(0), &["i0", "i1", "i2", "i3", "i4"])
        .await?;
    cluster
        .wait_until("there is room", TIMEOUT, async |_: &Cluster, _| {
            one.call(Call::Overwrite, 0).await.map(drop)
        })
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_can_only_undelete_its_own_collections() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::single("tenant_undelete").secured()).await?;
    let [one, two] = Tenant::two(&cluster).await?;
    let client = one.client(0);
    let own_name = one.collection(0);
    // The tenant has access to this name, but another tenant has used it before.
    let reused_name = one.collection(1);
    for (owner, name) in [(client, &own_name), (&cluster.client()?, &reused_name)] {
        owner.create(name, Some(2)).await?;
        delete(owner, name).await?;
    }

    let response = client
        .collections()
        .list_deleted_collections(ListDeletedCollectionsRequest {})
        .await?;
    ensure!(
        matches!(&response.get_ref().collections[..], [deleted] if deleted.name == own_name),
        "{response:?}"
    );
    Rejection::from_result(undelete(client, &reused_name, "").await)?.check(Reason::DeletedCollectionNotFound, "")?;
    for caller in [client, two.client(0)] {
        Rejection::from_result(undelete(caller, &own_name, &two.collection(0)).await)?
            .check(Reason::PermissionDenied, "")?;
    }
    Ok(undelete(client, &own_name, "").await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reused_name_does_not_expose_a_deleted_collection() -> Result<()> {
    const NAME: &str = "photos";
    let cluster = Cluster::start(ClusterOptions::single("reused_name").secured()).await?;
    let secrets = cluster.secrets()?;
    let mut lines = std::fs::read_to_string(secrets.file("keys"))?;
    let mut add_key = |id, tenant: Option<&str>| {
        let mut key = new_key(id, &[Role::Admin], &[NAME.to_owned()], None)?;
        if let Some(tenant) = tenant {
            key = key.with_tenant(tenant)?;
        }
        lines += &format!("{}\n", key.line);
        Client::with_key(secrets.channel(cluster.address()?)?, &key.key)
    };
    let owner = add_key("first", None)?;
    let rotated_owner = add_key("first", None)?;
    let successor = add_key("second", None)?;
    let namesake = add_key("first", Some("other"))?;
    std::fs::write(secrets.file("keys"), lines)?;

    let list = async |client: &Client| {
        let request = ListDeletedCollectionsRequest {};
        let response = client.collections().list_deleted_collections(request).await?;
        anyhow::Ok(response.into_inner().collections)
    };
    let may_call = async |_: &Cluster, _| list(&namesake).await;
    cluster.wait_until("the keys are valid", TIMEOUT, may_call).await?;
    let uid = owner.create(NAME, Some(2)).await?.uid;
    delete(&owner, NAME).await?;

    for stranger in [&successor, &namesake] {
        ensure!(list(stranger).await?.is_empty());
        Rejection::from_result(undelete(stranger, NAME, "").await)?.check(Reason::DeletedCollectionNotFound, "")?;
        let purge = PurgeCollectionRequest {
            collection: NAME.into(),
            uid,
            ..Default::default()
        };
        Rejection::from_result(stranger.collections().purge_collection(purge).await)?
            .check(Reason::DeletedCollectionNotFound, "")?;
    }

    // The successor's collection of the same name does not make the name ambiguous for the owner.
    successor.create(NAME, Some(2)).await?;
    delete(&successor, NAME).await?;
    ensure!(list(&cluster.client()?).await?.len() == 2);
    undelete(&rotated_owner, NAME, "").await?;
    ensure!(matches!(&list(&successor).await?[..], [deleted] if deleted.uid != uid));
    Ok(())
}
