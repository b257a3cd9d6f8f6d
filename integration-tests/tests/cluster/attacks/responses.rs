//! Amplification attacks: small requests with large responses.

use anyhow::{Context, Result, bail, ensure};
use omma_common::error::{Reason, reason_of};
use omma_integration_tests::client::{Client, by_vector, vector_image};
use omma_proto::v1::*;
use tonic::Code;

/// Upserts an image with too many strings, and then runs searches whose results exceed the message size limit.
pub(crate) async fn large_responses(client: &Client) -> Result<String> {
    let image = |n: usize, values: Vec<String>| {
        let list = attribute_value::Kind::StringListValue(StringList { values });
        let attributes = [("a".to_owned(), AttributeValue { kind: Some(list) })].into();
        NewImage {
            attributes,
            ..vector_image(&format!("l{n}"), vec![1.0, n as f32])
        }
    };
    client.create("lists", Some(2)).await?;

    let status = client
        .upsert("lists", vec![image(0, vec![String::new(); 32_000])])
        .await
        .err()
        .context("the request was accepted")?;
    ensure!(status.code() == Code::InvalidArgument, "{status:?}");

    for first in (0..1_000).step_by(100) {
        let images = (first..first + 100).map(|n| image(n, vec!["x".repeat(250); 256]));
        client.store("lists", images.collect(), crate::home::TIMEOUT).await?;
    }
    let query = Query {
        target: Some(by_vector(&[1.0, 0.5])),
        k: 1_000,
        ..Default::default()
    };
    let request = SearchRequest {
        collection: "lists".into(),
        query: Some(query),
        include_attributes: true,
        ..Default::default()
    };

    let mut rejected = 0;
    let mut concurrency = 8;
    while rejected == 0 {
        let searches = (0..concurrency).map(|_| {
            let mut searches = client.searches();
            let request = request.clone();
            async move { searches.search(request).await }
        });
        for response in futures::future::join_all(searches).await {
            if response
                .as_ref()
                .is_ok_and(|page| page.get_ref().truncated && page.get_ref().hits.len() < 64)
            {
                rejected += 1;
                continue;
            }
            let status = response.err().context("a response exceeded the message size limit")?;
            match reason_of(&status) {
                Some(Reason::MessageTooLarge) => rejected += 1,
                // On a slow machine, some searches time out first. If all of them do, retry with a single search.
                Some(Reason::DeadlineExceeded) => {}
                _ => bail!("{status:?}"),
            }
        }
        concurrency = 1;
    }
    Ok("`INVALID_ARGUMENT`; truncated responses, or `MESSAGE_TOO_LARGE`".into())
}

/// Number of concurrent batches, each with a response of 20 MB.
pub(crate) const BATCHES: usize = 100;

/// Sends [`BATCHES`] batches of searches for the images that [`large_responses`] has stored.
pub(crate) async fn many_batches(client: &Client) -> Result<String> {
    let query = Query {
        target: Some(by_vector(&[1.0, 0.5])),
        k: 20,
        ..Default::default()
    };
    let batch = BatchSearchRequest {
        collection: "lists".into(),
        queries: vec![query; 16],
        include_attributes: true,
        ..Default::default()
    };
    let (succeeded, rejected, timed_out) = loop {
        let searches = (0..BATCHES).map(|_| {
            let mut searches = client.searches();
            let batch = batch.clone();
            async move {
                searches
                    .batch_search(batch)
                    .await
                    .map(|response| response.into_inner().results.len())
            }
        });
        let mut succeeded = 0;
        let mut rejected = 0;
        let mut timed_out = 0;
        for outcome in futures::future::join_all(searches).await {
            match outcome {
                Ok(16) => succeeded += 1,
                Err(status) if reason_of(&status) == Some(Reason::Overloaded) => rejected += 1,
                // On a slow machine, some batches reach `--max-request-seconds` first. If all others are rejected, the
                // attack is repeated.
                Err(status) if reason_of(&status) == Some(Reason::DeadlineExceeded) => timed_out += 1,
                other => bail!("{other:?}"),
            }
        }
        if succeeded > 0 || timed_out == 0 {
            break (succeeded, rejected, timed_out);
        }
    };
    ensure!(
        succeeded > 0 && rejected > 0,
        "{succeeded} succeeded, {rejected} rejected"
    );
    Ok(format!(
        "{succeeded} succeeded, {rejected} rejected with `RESOURCE_EXHAUSTED`, {timed_out} with `DEADLINE_EXCEEDED`"
    ))
}
