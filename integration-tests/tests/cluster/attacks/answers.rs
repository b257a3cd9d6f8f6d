//! Small requests with large answers.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use omma_common::error::{Reason, reason_of};
use omma_integration_tests::client::{Client, by_vector, vector_image};
use omma_proto::v1::*;
use tonic::Code;

/// Puts an image with too many strings, then searches for more than fits into one answer.
pub(crate) async fn large_answers(client: &Client) -> Result<String> {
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
        .put("lists", vec![image(0, vec![String::new(); 32_000])])
        .await
        .err()
        .context("taken")?;
    ensure!(status.code() == Code::InvalidArgument, "{status:?}");
    for first in (0..1_000).step_by(100) {
        let images = (first..first + 100).map(|n| image(n, vec!["x".repeat(250); 256]));
        client.store("lists", images.collect(), Duration::from_secs(10)).await?;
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
    let mut refused = 0;
    let mut at_once = 8;
    while refused == 0 {
        let searches = (0..at_once).map(|_| {
            let mut searches = client.searches();
            let request = request.clone();
            async move { searches.search(request).await }
        });
        for answer in futures::future::join_all(searches).await {
            if answer
                .as_ref()
                .is_ok_and(|page| page.get_ref().truncated && page.get_ref().hits.len() < 64)
            {
                refused += 1;
                continue;
            }
            let status = answer.err().context("an answer was larger than a message may be")?;
            match reason_of(&status) {
                Some(Reason::MessageTooLarge) => refused += 1,
                // On a slow machine, some searches reach their deadline first. If all do, one follows alone.
                Some(Reason::DeadlineExceeded) => {}
                _ => bail!("{status:?}"),
            }
        }
        at_once = 1;
    }
    Ok("`INVALID_ARGUMENT`; the answers truncated, or `MESSAGE_TOO_LARGE`".into())
}

/// Number of concurrent batches, each with an answer of 20 MB.
pub(crate) const BATCHES: usize = 100;

/// Sends [`BATCHES`] batches of searches for the images of [`large_answers`].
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
    let (answered, refused, late) = loop {
        let searches = (0..BATCHES).map(|_| {
            let mut searches = client.searches();
            let batch = batch.clone();
            async move {
                searches
                    .batch_search(batch)
                    .await
                    .map(|answer| answer.into_inner().results.len())
            }
        });
        let mut answered = 0;
        let mut refused = 0;
        let mut late = 0;
        for outcome in futures::future::join_all(searches).await {
            match outcome {
                Ok(16) => answered += 1,
                Err(status) if reason_of(&status) == Some(Reason::Overloaded) => refused += 1,
                // On a slow machine, some batches reach `--max-request-seconds` first. If all others are refused, the
                // attack is repeated.
                Err(status) if reason_of(&status) == Some(Reason::DeadlineExceeded) => late += 1,
                other => bail!("{other:?}"),
            }
        }
        if answered > 0 || late == 0 {
            break (answered, refused, late);
        }
    };
    ensure!(answered > 0 && refused > 0, "{answered} answered, {refused} refused");
    Ok(format!(
        "{answered} answered, {refused} refused with `RESOURCE_EXHAUSTED`, {late} with `DEADLINE_EXCEEDED`"
    ))
}
