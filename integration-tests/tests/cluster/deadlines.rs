//! Under load, searches wait as long as their deadlines allow, and batches keep what is done.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures::future::try_join_all;
use omma_client::ClientError;
use omma_common::deadline::Deadline;
use omma_common::error::Reason;
use omma_integration_tests::client::{Client, image_with_content, is_retryable, request_id};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::pictures::{draw, png};
use omma_proto::RpcStatus;
use omma_proto::v1::query::Target;
use omma_proto::v1::{BatchSearchRequest, NewImage, Query, SearchRequest, UpsertImagesRequest, WriteEffect};
use tonic::transport::Endpoint;
use tonic::{Request, Response, Status};

const PATIENCE: Duration = Duration::from_secs(300);

/// A node that encodes one picture at a time, and a client without a time limit of its own.
async fn started(name: &str) -> Result<(Cluster, Client)> {
    let cluster = Cluster::start(ClusterOptions::single(name).shard_flags(&["--decode-threads", "1"])).await?;
    let client = Client::with_key(
        Endpoint::from_shared(format!("http://{}", cluster.address()?))?.connect_lazy(),
        "none",
    )?;
    client.create("c", None).await?;
    Ok((cluster, client))
}

/// Repeats a batch with more and more time until some of its parts are done, and requires that the others are marked for a retry.
async fn partly<M: Clone, A, F: Future<Output = Result<Response<A>, Status>>>(
    message: &M,
    send: impl Fn(Request<M>) -> F,
    errors: impl Fn(A) -> Vec<Option<RpcStatus>>,
) -> Result<usize> {
    let mut timeout = Duration::from_millis(40);
    while timeout < PATIENCE {
        timeout = timeout * 5 / 4;
        let errors = match send(Deadline::after(timeout).request(message.clone())).await {
            Err(status) if is_retryable(status.code()) => continue,
            answer => errors(answer?.into_inner()),
        };
        let marks: Vec<_> = errors
            .iter()
            .filter_map(|error| ClientError::from_rpc(error.as_ref()))
            .collect();
        ensure!(!marks.is_empty(), "there was no answer until all was done");
        ensure!(
            marks
                .iter()
                .all(|mark| mark.reason() == Some(Reason::Overloaded) && mark.retry_after().is_some()),
            "{marks:?}"
        );
        if marks.len() < errors.len() {
            return Ok(errors.len() - marks.len());
        }
    }
    bail!("nothing was done")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_stores_what_is_done_and_its_retry_stores_the_rest() -> Result<()> {
    let (_cluster, client) = started("partial_put").await?;
    let image = |n: u64| {
        Ok(NewImage {
            find_duplicates: n % 16 == 2,
            ..image_with_content(&n.to_string(), png(&draw(n, 64, 64))?)
        })
    };
    let images = (0..128).map(image).collect::<Result<_>>()?;
    let mut put = UpsertImagesRequest {
        collection: "c".into(),
        images,
        request_id: request_id(),
    };
    let send = |request| async { client.images().upsert_images(request).await };
    let done = partly(&put, send, |answer| {
        answer.results.into_iter().map(|result| result.error).collect()
    })
    .await?;
    let stored = client.all_images("c").await?.len();
    ensure!((done..128).contains(&stored), "{done} are done, and {stored} stored");

    let all = send(Deadline::after(PATIENCE).request(put.clone()))
        .await?
        .into_inner()
        .results;
    ensure!(
        all.iter().all(|result| result.effect() == WriteEffect::Created),
        "{all:?}"
    );
    ensure!(client.all_images("c").await?.len() == 128);
    put.images = vec![image(999)?];
    ensure!(
        send(Request::new(put))
            .await
            .is_err_and(|reused| reused.message().contains("request_id"))
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_of_searches_waits_and_a_batch_answers_what_is_done() -> Result<()> {
    let (_cluster, client) = started("queued_searches").await?;
    let query = Query {
        target: Some(Target::Image(png(&draw(1, 64, 64))?)),
        k: 1,
        ..Query::default()
    };
    let batch = BatchSearchRequest {
        collection: "c".into(),
        queries: vec![query.clone(); 64],
        ..Default::default()
    };
    let send = |request| async { client.searches().batch_search(request).await };
    partly(&batch, send, |answer| {
        answer.results.into_iter().map(|result| result.error).collect()
    })
    .await?;

    let one = SearchRequest {
        collection: "c".into(),
        query: Some(query),
        ..Default::default()
    };
    try_join_all((0..200).map(|_| async {
        client
            .searches()
            .search(Deadline::after(PATIENCE).request(one.clone()))
            .await
    }))
    .await?;
    Ok(())
}
