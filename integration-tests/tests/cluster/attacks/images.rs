//! Decompression bombs: small image files that take a lot of memory or time to decode.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use futures::StreamExt;
use omma_integration_tests::client::{Client, image_with_content};
use omma_integration_tests::hostile_profiles::nested_profiles;
use omma_test_support::malformed::TestFile;
use tonic::Code;

use super::COLLECTION;

/// The name, description and file name of each attack.
pub(crate) const BOMBS: [(&str, &str, &str); 5] = [
    (
        "pixel bomb",
        "50 PNGs of about 115 KB that declare 30,000 x 30,000",
        "pixel_bomb.png",
    ),
    (
        "pixel bomb, GIF",
        "50 GIFs of 35 bytes that declare 65,535 x 65,535",
        "bomb.gif",
    ),
    (
        "text bomb",
        "50 PNGs whose zTXt chunk inflates to 64 MiB",
        "text_bomb.png",
    ),
    (
        "profile bomb",
        "50 PNGs whose ICC profile inflates to 96 MiB",
        "profile_bomb.png",
    ),
    ("frame bomb", "50 GIFs of 500 frames", "500_frames.gif"),
];

pub(crate) async fn malformed_files(client: &Client, files: Vec<TestFile>) -> Result<String> {
    let count = files.len();
    let upsert = |file: TestFile| client.upsert(COLLECTION, vec![image_with_content("h", file.bytes.into())]);
    let responses: Vec<_> = futures::stream::iter(files)
        .map(upsert)
        .buffer_unordered(8)
        .collect()
        .await;
    let rejected = responses
        .iter()
        .filter(|result| match result {
            Ok(response) => response
                .results
                .iter()
                .any(|r| r.error.as_ref().is_some_and(|e| e.code != 0)),
            Err(_) => true,
        })
        .count();
    let unexpected_errors = responses
        .iter()
        .filter(|result| result.as_ref().is_err_and(|s| s.code() != Code::InvalidArgument))
        .count();
    ensure!(
        unexpected_errors == 0,
        "{:?}",
        responses
            .iter()
            .filter_map(|result| result.as_ref().err())
            .collect::<Vec<_>>()
    );
    Ok(format!("{rejected} of {count} files rejected individually"))
}

pub(crate) async fn bomb(client: &Client, content: Bytes) -> Result<String> {
    let upsert = |_| client.upsert(COLLECTION, vec![image_with_content("h", content.clone())]);
    let responses: Vec<_> = futures::stream::iter(0..50)
        .map(upsert)
        .buffer_unordered(8)
        .collect()
        .await;
    let mut outcome_counts = BTreeMap::<String, usize>::new();
    for response in responses {
        let error_message = match response {
            Ok(response) => response
                .results
                .into_iter()
                .find_map(|r| r.error.filter(|e| e.code != 0))
                .map(|e| e.message),
            Err(status) => {
                ensure!(status.code() == Code::InvalidArgument, "{status:?}");
                Some(status.message().to_owned())
            }
        };
        *outcome_counts
            .entry(error_message.unwrap_or_else(|| "stored".into()))
            .or_default() += 1;
    }

    Ok(outcome_counts
        .into_iter()
        .map(|(outcome, count)| format!("{count} × {outcome}"))
        .collect::<Vec<_>>()
        .join("; "))
}

pub(crate) async fn nested_color_profiles(client: &Client) -> Result<String> {
    let mut responses = Vec::new();
    for (description, content) in nested_profiles()? {
        let upsert = |_| client.upsert(COLLECTION, vec![image_with_content("n", content.clone())]);
        let mut stored = 0;
        let mut rejected = 0;
        for response in futures::stream::iter(0..4)
            .map(upsert)
            .buffer_unordered(2)
            .collect::<Vec<_>>()
            .await
        {
            match response {
                Ok(response) => {
                    if response
                        .results
                        .iter()
                        .all(|result| result.error.as_ref().is_none_or(|error| error.code == 0))
                    {
                        stored += 1;
                    } else {
                        rejected += 1;
                    }
                }
                Err(status) if status.code() == Code::InvalidArgument => rejected += 1,
                Err(status) => bail!("{description}: {status:?}"),
            }
        }
        responses.push(format!("{description}: {stored} stored, {rejected} rejected"));
    }
    Ok(responses.join("; "))
}
