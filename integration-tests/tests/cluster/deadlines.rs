//! Under load, searches wait as long as their deadlines allow, and batches return the items that finished in time.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures::future::try_join_all;
use omma_client::ClientError;
use omma_common::deadline::Deadline;
use omma_common::error::Reason;
use omma_integration_tests::client::{Client, image_with_content, is_retryable, request_id};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, png};
use omma_proto::RpcStatus;
use omma_proto::v1::query::Target;
use omma_proto::v1::{BatchSearchRequest, NewImage, Query, SearchRequest, UpsertImagesRequest, WriteEffect};
use tonic::transport::Endpoint;
use tonic::{Request, Response, Status};

const TIMEOUT: Duration = Duration::from_secs(300);

/// Starts a node that decodes one image at a time, and creates a client without a default timeout.
async fn start(name: &str) -> Result<(Cluster, Client)> {
    let cluster = Cluster::start(ClusterOptions::single(name).shard_flags(&["--decode-threads", "1"])).await?;
    let client = Client::with_key(
        Endpoint::from_shared(format!("http://{}", cluster.address()?))?.connect_lazy(),
        "none",
    )?;
    client.create("c", None).await?;
    Ok((cluster, client))
}

/// Sends a batch with increasing deadlines until some of its items succeed, and checks that the others are retryable.
/// Returns the number of successful items.
async fn send_until_partial_success<M: Clone, A, F: Future<Output = Result<Response<A>, Status>>>(
    message: &M,
    send: impl Fn(Request<M>) -> F,
    errors: impl Fn(A) -> Vec<Option<RpcStatus>>,
) -> Result<usize> {
    let mut timeout = Duration::from_millis(40);
    while timeout < TIMEOUT {
        timeout = timeout * 5 / 4;
        let errors = match send(Deadline::after(timeout).wrap_request(message.clone())).await {
            Err(status) if is_retryable(status.code()) => continue,
            response => errors(response?.into_inner()),
        };
        let failures: Vec<_> = errors
            .iter()
            .filter_map(|error| ClientError::from_item_status(error.as_ref()))
            .collect();
        ensure!(!failures.is_empty(), "the batch never returned a partial result");
        ensure!(
            failures
                .iter()
                .all(|error| error.reason() == Some(Reason::Overloaded) && error.retry_after().is_some()),
            "{failures:?}"
        );
        if failures.len() < errors.len() {
            return Ok(errors.len() - failures.len());
        }
    }
    bail!("no item ever succeeded")
}

#[tokio::test(flavor = "multi_thread")]
async fn partial_upsert_is_completed_by_its_retry() -> Result<()> {
    let (_cluster, client) = start("partial_put").await?;
    let image = |n: u64| {
        Ok(NewImage {
            find_duplicates: n % 16 == 2,
            ..image_with_content(&n.to_string(), png(&draw(n, 64, 64))?)
        })
    };
    let images = (0..128).map(image).collect::<Result<_>>()?;
    let mut upsert = UpsertImagesRequest {
        collection: "c".into(),
        images,
        request_id: request_id(),
    };
    let send = |request| async { client.images().upsert_images(request).await };
    let succeeded = send_until_partial_success(&upsert, send, |response| {
        response.results.into_iter().map(|result| result.error).collect()
    })
    .await?;
    let stored = client.all_images("c").await?.len();
    ensure!(
        (succeeded..128).contains(&stored),
        "{succeeded} succeeded, and {stored} stored"
    );

    let results = send(Deadline::after(TIMEOUT).wrap_request(upsert.clone()))
        .await?
        .into_inner()
        .results;
    ensure!(
        results.iter().all(|result| result.effect() == WriteEffect::Created),
        "{results:?}"
    );
    ensure!(client.all_images("c").await?.len() == 128);

    upsert.images = vec![image(999)?];
    ensure!(
        send(Request::new(upsert))
            .await
            .is_err_and(|status| status.message().contains("request_id"))
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn search_burst_is_queued_and_batch_returns_partial_results() -> Result<()> {
    let (_cluster, client) = start("queued_searches").await?;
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
    send_until_partial_success(&batch, send, |response| {
        response.results.into_iter().map(|result| result.error).collect()
    })
    .await?;

    let request = SearchRequest {
        collection: "c".into(),
        query: Some(query),
        ..Default::default()
    };
    try_join_all((0..200).map(|_| async {
        client
            .searches()
            .search(Deadline::after(TIMEOUT).wrap_request(request.clone()))
            .await
    }))
    .await?;
    Ok(())
}
