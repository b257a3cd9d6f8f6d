//! An operation that spans several requests stays on its original collection, even if its alias is switched meanwhile.

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt};
use omma_client::filter::exists;
use omma_client::{IngestOptions, ListOptions, Omma, image_from_embedding};
use omma_integration_tests::cluster::Cluster;
use omma_proto::v1 as pb;
use omma_proto::v1::duplicate_service_client::DuplicateServiceClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Creates the collections `NAME-1` and `NAME-2`, each with the images `a` and `b`. The alias `NAME` points to the
/// first.
async fn prepare(name: &str) -> Result<(Omma, [pb::Collection; 2])> {
    let cluster = Cluster::shared().await?;
    let omma = Omma::connect(cluster.address()?).await?;
    let create = async |number: u8| {
        let collection = cluster.client()?.create(&format!("{name}-{number}"), Some(2)).await?;
        omma.upsert_images(&collection.name, vec![image("a"), image("b")])
            .await?;
        anyhow::Ok(collection)
    };
    let collections = [create(1).await?, create(2).await?];
    omma.set_alias(name, &collections[0].name).await?;
    Ok((omma, collections))
}

fn image(id: &str) -> pb::NewImage {
    let attributes = [("old".to_owned(), omma_client::attributes::strings(["yes"]))].into();
    pb::NewImage {
        attributes,
        ..image_from_embedding(id, vec![1.0, 0.0])
    }
}

async fn ids(omma: &Omma, collection: &pb::Collection) -> Result<String> {
    let page = omma.list_images(&collection.name, &ListOptions::default(), "").await?;
    Ok(page.images.into_iter().map(|image| image.id).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_keeps_its_collection() -> Result<()> {
    let (omma, [first, second]) = prepare("switch-stream").await?;
    let (images, source) = mpsc::channel(1);
    let mut outcomes = omma.ingest("switch-stream", ReceiverStream::new(source), IngestOptions::default());
    let mut store = async |id| {
        images.send(image(id)).await?;
        anyhow::Ok(outcomes.next().await.context("no outcome")??.result?)
    };
    store("c").await?;
    omma.set_alias("switch-stream", &second.name).await?;
    store("d").await?;
    omma.delete_alias("switch-stream").await?;
    store("e").await?;
    ensure!([ids(&omma, &first).await?, ids(&omma, &second).await?] == ["abcde", "ab"]);
    Ok(())
}

/// REST clients and clients in other languages send only the collection's name, without its UID.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_keeps_its_collection_without_a_uid() -> Result<()> {
    let (omma, [first, second]) = prepare("switch-bare").await?;
    let request = |id| pb::IngestImagesRequest {
        collection: "switch-bare".into(),
        images: vec![image(id)],
        ..Default::default()
    };
    let (requests, source) = mpsc::channel(1);
    requests.send(request("c")).await?;

    let mut responses = Cluster::shared()
        .await?
        .client()?
        .images()
        .ingest_images(ReceiverStream::new(source))
        .await?;
    responses.get_mut().message().await?;
    omma.set_alias("switch-bare", &second.name).await?;
    requests.send(request("d")).await?;
    responses.get_mut().message().await?;
    ensure!([ids(&omma, &first).await?, ids(&omma, &second).await?] == ["abcd", "ab"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replayed_stream_keeps_its_collection() -> Result<()> {
    let (omma, [first, second]) = prepare("switch-again").await?;
    let mut client = Cluster::shared().await?.client()?.images();
    let mut send = async |ids: &[&str]| {
        let request = |id: &&str| pb::IngestImagesRequest {
            collection: "switch-again".into(),
            images: vec![image(id)],
            request_id: format!("request-{id}"),
            ..Default::default()
        };
        let requests = futures::stream::iter(ids.iter().map(request).collect::<Vec<_>>());
        let responses = client.ingest_images(requests).await?.into_inner();
        anyhow::Ok(
            responses
                .map_ok(|response| response.collection_uid)
                .try_collect::<Vec<_>>()
                .await?,
        )
    };

    send(&["c", "d"]).await?;
    omma.set_alias("switch-again", &second.name).await?;
    ensure!(send(&["c", "d", "e", "f"]).await? == [first.uid; 4]);
    ensure!(send(&["g"]).await? == [second.uid]);
    ensure!([ids(&omma, &first).await?, ids(&omma, &second).await?] == ["abcdef", "abg"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pages_of_a_list_keep_their_collection() -> Result<()> {
    let (omma, [_, second]) = prepare("switch-list").await?;
    omma.delete_images(&second.name, vec!["b".to_owned()]).await?;
    let options = ListOptions {
        page_size: 1,
        ..ListOptions::default()
    };
    let page = omma.list_images("switch-list", &options, "").await?;
    omma.set_alias("switch-list", &second.name).await?;
    let page = omma.list_images("switch-list", &options, &page.next_page_token).await?;
    ensure!(page.images.first().is_some_and(|image| image.id == "b"), "{page:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn later_requests_of_a_deletion_keep_its_collection() -> Result<()> {
    let (omma, [first, second]) = prepare("switch-delete").await?;
    let mut client = Cluster::shared().await?.client()?.images();
    let collection = "switch-delete".to_owned();
    let by_id = pb::DeleteImagesRequest {
        collection: collection.clone(),
        ids: vec!["a".into()],
        ..Default::default()
    };
    let collection_uid = client.delete_images(by_id).await?.get_ref().collection_uid;
    omma.set_alias(&collection, &second.name).await?;

    let filter = Some(exists("old"));
    let by_filter = pb::DeleteMatchingImagesRequest {
        collection,
        collection_uid,
        filter,
        ..Default::default()
    };
    let response = client.delete_matching_images(by_filter.clone()).await?;
    let job = response.into_inner().job.context("no job")?;
    tokio::time::timeout(crate::home::TIMEOUT, omma.wait_for_job(job.job_id, |_| {})).await??;
    ensure!([ids(&omma, &first).await?, ids(&omma, &second).await?] == ["", "ab"]);

    omma.delete_collection(&first.name).await?;
    let error = client
        .delete_matching_images(by_filter)
        .await
        .err()
        .context("the deletion continued in another collection")?;
    ensure!(
        error.code() == tonic::Code::NotFound && ids(&omma, &second).await? == "ab",
        "{error}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pages_of_a_comparison_keep_both_collections() -> Result<()> {
    let (omma, [first, second]) = prepare("switch-compare").await?;
    omma.delete_images(&second.name, vec!["a".to_owned(), "b".to_owned()])
        .await?;
    let collection = "switch-compare".to_owned();
    let reference = "switch-compare".to_owned();
    let mut request = pb::CompareCollectionsRequest {
        collection,
        reference,
        page_size: 1,
        ..Default::default()
    };
    let mut client = DuplicateServiceClient::new(Cluster::shared().await?.client()?.authenticated_channel());
    request.page_token = client
        .compare_collections(request.clone())
        .await?
        .into_inner()
        .next_page_token;
    omma.set_alias("switch-compare", &second.name).await?;

    let page = client.compare_collections(request.clone()).await?.into_inner();
    ensure!(
        page.images
            .first()
            .is_some_and(|image| image.id == "b" && image.duplicates[0].id == "a"),
        "{page:?}"
    );

    let result = client
        .compare_collections(pb::CompareCollectionsRequest {
            reference: first.name,
            ..request
        })
        .await;
    ensure!(
        result.is_err_and(|status| status.code() == tonic::Code::InvalidArgument),
        "the page token was accepted for another reference collection"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_keeps_its_collection() -> Result<()> {
    let (omma, [_, second]) = prepare("switch-backup").await?;
    omma.upsert_images(&second.name, vec![image("c")]).await?;
    let backup = omma.begin_backup("switch-backup", &[]).await?;
    let mut count = 0;
    omma.set_alias("switch-backup", &second.name).await?;
    for snapshot in backup.group_backups {
        count += omma
            .read_backup("switch-backup", &snapshot.backup_token, "")
            .await?
            .images
            .len();
    }
    ensure!(count == 2, "{count} images");
    Ok(())
}
