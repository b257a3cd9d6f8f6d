//! The surviving shard replicas are newer than the surviving metadata.

use omma_cluster::schema::group_request_header;
use omma_integration_tests::client::{by_vector, channel, ids};
use omma_proto::v1::{Collection, Embedding, Field, NewImage};
use omma_proto_internal::v1::shard_service_client::ShardServiceClient;
use omma_proto_internal::v1::{GroupRequestHeader, UpsertImagesRequest};

use super::*;

/// Writes directly to the only shard group, with a schema that the metadata does not have.
async fn write_with_schema(cluster: &Cluster, collection: &Collection, image: NewImage) -> Result<()> {
    let last_field_id = collection.fields.last().context("no fields")?.id;
    let request = UpsertImagesRequest {
        header: Some(GroupRequestHeader {
            group_id: 1,
            ..group_request_header(collection, last_field_id)
        }),
        images: vec![image],
        ..Default::default()
    };
    cluster
        .wait_until("the leader accepts the write", TIMEOUT, async |cluster, status| {
            let group = status
                .groups
                .iter()
                .find(|group| group.group_id == 1)
                .context("no group")?;
            let leader = cluster.shard_address(cluster.node_by_id(&status, group.leader_node_id)?)?;
            ShardServiceClient::new(channel(leader)?)
                .upsert_images(request.clone())
                .await?;
            Ok(())
        })
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn collections_and_fields_that_the_metadata_lacks_keep_their_data() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions {
        groups: 1,
        ..ClusterOptions::named("quorum_loss_stale")
    })
    .await?;
    let client = cluster.client()?;
    let mut collection = client.create(COLLECTION, Some(2)).await?;

    let mut image = vector_image("a", vec![1.0, 0.0]);
    let unknown = Collection {
        uid: collection.uid + 1,
        ..collection.clone()
    };
    write_with_schema(&cluster, &unknown, image.clone()).await?;
    let field_id = collection.fields[0].id + 1;
    collection.fields.push(Field {
        id: field_id,
        name: "new".into(),
        ..collection.fields[0].clone()
    });
    image
        .embeddings
        .insert("new".into(), Embedding { values: vec![0.0, 1.0] });
    write_with_schema(&cluster, &collection, image).await?;
    cluster.wait_converged(TIMEOUT).await?;

    destroy(&cluster, &[1, 2])?;
    recover(&cluster, &confirmation(&dry_run(&cluster).await?)).await?;

    let adopted_name = format!("recovered-{}", unknown.uid);
    ensure!(ids(&client.search(&adopted_name, by_vector(&[1.0, 0.0]), 5).await?) == ["a"]);
    ensure!(client.create("next", Some(2)).await?.uid > unknown.uid);

    // A write sends the recovered schema to the shard group, which drops the fields that are not in it.
    write(&cluster, 0..1).await?;
    let image = client.get(COLLECTION, "a").await?.context("the image is lost")?;
    let embedding = image.embeddings.get(&format!("recovered-{field_id}"));
    ensure!(
        embedding.is_some_and(|embedding| embedding.values == [0.0, 1.0]),
        "{image:?}"
    );
    Ok(())
}
