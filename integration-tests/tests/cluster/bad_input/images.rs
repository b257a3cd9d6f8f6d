//! Tests invalid images and image files in upserts and ingest streams.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use omma_common::error::Reason;
use omma_common::limits::DEFAULT_MAX_IMAGE_BYTES;
use omma_integration_tests::client::{Client, by_vector, ids, image_with_content, request_id, vector_image};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::images::{draw, jpeg, png, png_with_forged_size};
use omma_integration_tests::rejection::Rejection;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::query::Target;
use omma_proto::v1::{AttributeValue, IngestImagesRequest, NewImage, WriteEffect, WriteResult};
use tokio_stream::StreamExt;
use tonic::Status;

use super::TIMEOUT;

/// An image that must be rejected, with the expected reason and field path ("" for the image itself).
struct InvalidCase {
    image: NewImage,
    reason: Reason,
    field: &'static str,
}

fn bad(image: NewImage, reason: Reason, field: &'static str) -> InvalidCase {
    InvalidCase { image, reason, field }
}

fn with_attributes(attributes: impl IntoIterator<Item = (String, Option<Kind>)>) -> NewImage {
    let attributes = attributes
        .into_iter()
        .map(|(k, kind)| (k, AttributeValue { kind }))
        .collect::<BTreeMap<_, _>>();
    NewImage {
        attributes,
        ..vector_image("bad", vec![1.0, 0.0, 0.0, 0.0])
    }
}

/// Returns invalid images for a collection with dimension 4.
fn bad_images() -> Vec<InvalidCase> {
    use Reason::{InvalidArgument, InvalidEmbedding};
    let vector = |values: &[f32]| vector_image("bad", values.to_vec());
    let id = |id: &str| vector_image(id, vec![1.0, 0.0, 0.0, 0.0]);
    let with_attribute = |name: &str, kind| with_attributes([(name.to_owned(), kind)]);
    let mut cases = vec![
        bad(vector(&[]), InvalidEmbedding, ".embedding"),
        bad(vector(&[1.0, 0.0, 0.0]), InvalidEmbedding, ".embedding"),
        bad(vector(&[1.0, 0.0, 0.0, 0.0, 0.0]), InvalidEmbedding, ".embedding"),
        bad(vector(&[f32::NAN, 0.0, 0.0, 1.0]), InvalidEmbedding, ".embedding"),
        bad(vector(&[f32::INFINITY, 0.0, 0.0, 1.0]), InvalidEmbedding, ".embedding"),
        bad(
            vector(&[1.0, f32::NEG_INFINITY, 0.0, 1.0]),
            InvalidEmbedding,
            ".embedding",
        ),
        bad(vector(&[0.0; 4]), InvalidEmbedding, ".embedding"),
        bad(
            NewImage {
                data: None,
                ..vector(&[])
            },
            InvalidArgument,
            "",
        ),
        bad(
            NewImage {
                update_mask: vec!["default".into()],
                if_absent: true,
                ..id("bad")
            },
            InvalidArgument,
            ".update_mask",
        ),
        bad(
            NewImage {
                rename_token: vec![0xff],
                ..id("bad")
            },
            InvalidArgument,
            ".rename_token",
        ),
        bad(
            with_attribute("omma.colors", Some(Kind::BoolValue(true))),
            InvalidArgument,
            ".attributes",
        ),
        bad(id(""), InvalidArgument, ".id"),
        bad(id(&"x".repeat(257)), InvalidArgument, ".id"),
        bad(id(&"é".repeat(129)), InvalidArgument, ".id"),
        bad(
            with_attribute("", Some(Kind::BoolValue(true))),
            InvalidArgument,
            ".attributes",
        ),
        bad(with_attribute("nothing", None), InvalidArgument, ".attributes"),
        bad(
            with_attribute("nan", Some(Kind::FloatValue(f64::NAN))),
            InvalidArgument,
            ".attributes",
        ),
        bad(
            with_attribute("large", Some(Kind::StringValue("x".repeat(65 << 10)))),
            InvalidArgument,
            ".attributes",
        ),
        bad(
            with_attributes((0..65).map(|i| (format!("a{i}"), Some(Kind::BoolValue(true))))),
            InvalidArgument,
            ".attributes",
        ),
    ];
    cases.extend(["a\0b", "a\nb", "\u{7f}", "\u{85}"].map(|text| bad(id(text), InvalidArgument, ".id")));
    cases
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_image_is_rejected_and_not_stored() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("bad-images", Some(4)).await?;
    let good = || vector_image("good", vec![0.0, 1.0, 0.0, 0.0]);
    client.store("bad-images", vec![good()], TIMEOUT).await?;
    for case in bad_images() {
        let description = format!("{:?}", case.image);
        let description = &description[..description.floor_char_boundary(200)];
        // In a batch with a valid image, the whole request fails before anything is written.
        let valid_image = vector_image("beside", vec![0.0, 0.0, 1.0, 0.0]);
        let outcome = client.upsert("bad-images", vec![valid_image, case.image.clone()]).await;
        let rejection = Rejection::from_result(outcome).with_context(|| description.to_owned())?;
        rejection
            .check(case.reason, &format!("images[1]{}", case.field))
            .with_context(|| description.to_owned())?;
        ensure!(!rejection.has_retry_info, "a retry cannot help: {rejection:?}");
        // In a stream, only the invalid image fails.
        let (error, next) = ingest_pair(&client, "bad-images", case.image, good()).await?;
        Rejection::from_item(error.as_ref())?
            .check(case.reason, &format!("image{}", case.field))
            .context(description.to_owned())?;
        ensure!(
            next.error.is_none_or(|error| error.code == 0),
            "{description}: the next image failed too"
        );
    }
    ensure!(client.count("bad-images").await? == 1);

    for id in ["bad", "beside"] {
        ensure!(client.get("bad-images", id).await?.is_none(), "{id} is stored");
    }
    Ok(())
}

/// Sends `bad`, then `good`; returns the error of the first and the result of the second.
async fn ingest_pair(
    client: &Client,
    collection: &str,
    bad: NewImage,
    good: NewImage,
) -> Result<(Option<omma_proto::RpcStatus>, WriteResult)> {
    let collection = collection.to_owned();
    let requests = [bad, good]
        .into_iter()
        .enumerate()
        .map(move |(i, image)| IngestImagesRequest {
            collection: collection.clone(),
            sequence: i as u64,
            images: vec![image],
            request_id: request_id(),
            ..Default::default()
        });
    let responses = client
        .images()
        .ingest_images(tokio_stream::iter(requests))
        .await?
        .into_inner();

    let mut responses: Vec<_> = responses.collect::<Result<_, Status>>().await?;
    responses.sort_by_key(|response| response.sequence);
    let mut results = responses.into_iter().flat_map(|response| response.results);
    let first = results.next().context("no response")?;
    let second = results.next().context("no second response")?;
    Ok((first.error, second))
}

#[tokio::test(flavor = "multi_thread")]
async fn undecodable_file_fails_only_its_own_image() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("bad-files", None).await?;
    let valid_jpeg = jpeg(&draw(1, 300, 200), 85)?;
    let photoshop = Bytes::from_static(b"8BPS\0\x01");
    let cases = [
        (
            "truncated JPEG",
            valid_jpeg.slice(..valid_jpeg.len() / 2),
            Reason::InvalidImage,
        ),
        (
            "truncated PNG",
            png(&draw(2, 300, 200))?.slice(..2000),
            Reason::InvalidImage,
        ),
        (
            "text",
            Bytes::from_static(b"this is not an image at all"),
            Reason::InvalidImage,
        ),
        (
            "PNG that claims 50000 x 40000",
            png_with_forged_size(50_000, 40_000)?,
            Reason::ImageTooLarge,
        ),
        (
            "PNG that claims 300 x 300",
            png_with_forged_size(300, 300)?,
            Reason::InvalidImage,
        ),
        ("Photoshop", photoshop, Reason::UnsupportedImage),
    ];
    let bad_ids: Vec<_> = cases.iter().map(|case| format!("bad {}", case.0)).collect();
    for (i, (description, bytes, reason)) in cases.into_iter().enumerate() {
        let good = image_with_content(&format!("good-{i}"), png(&draw(10 + i as u64, 100, 100))?);
        let response = client
            .upsert(
                "bad-files",
                vec![good, image_with_content(&format!("bad {description}"), bytes.clone())],
            )
            .await?;
        ensure!(
            response.results[0].effect() == WriteEffect::Created,
            "{description}: {response:?}"
        );
        let rejection = Rejection::from_item(response.results[1].error.as_ref()).context(description)?;
        rejection.check(reason, "").context(description)?;
        ensure!(
            !rejection.has_retry_info && response.results[1].effect() == WriteEffect::Unspecified,
            "{description}: {response:?}"
        );
        // The file must also be rejected as a query.
        let rejection =
            Rejection::from_result(client.search("bad-files", Target::Image(bytes), 1).await).context(description)?;
        rejection.check(reason, "").context(description)?;
    }

    // Oversized and empty files are detected without decoding, so the whole request fails.
    let large = Bytes::from(vec![0; DEFAULT_MAX_IMAGE_BYTES + 1]);
    for (bytes, reason) in [(large, Reason::ImageTooLarge), (Bytes::new(), Reason::InvalidImage)] {
        let upsert = client
            .upsert("bad-files", vec![image_with_content("bad", bytes.clone())])
            .await;
        Rejection::from_result(upsert)?.check(reason, "images[0].content")?;
        Rejection::from_result(client.search("bad-files", Target::Image(bytes), 1).await)?
            .check(reason, "query.image")?;
    }

    for id in bad_ids {
        ensure!(client.get("bad-files", &id).await?.is_none(), "{id} is stored");
    }
    ensure!(client.count("bad-files").await? == 6);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unusual_ids_are_preserved_exactly() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("odd-ids", Some(8)).await?;
    // Composed and decomposed é look the same, but are different IDs.
    let longest = "x".repeat(256);
    let unusual_ids = ["é", "e\u{301}", "👁️‍🗨️", "\u{202e}abc", " ", "a/b\\c", &longest];
    let vector = |i: usize| (0..8).map(|j| if i == j { 1.0 } else { 0.0 }).collect::<Vec<f32>>();
    let images = unusual_ids
        .iter()
        .enumerate()
        .map(|(i, id)| vector_image(id, vector(i)))
        .collect();
    client.store("odd-ids", images, TIMEOUT).await?;
    for (i, id) in unusual_ids.iter().enumerate() {
        ensure!(
            ids(&client.search("odd-ids", by_vector(&vector(i)), 1).await?) == [*id],
            "{id:?}"
        );
        ensure!(client.get("odd-ids", id).await?.context("get")?.id == *id);
    }
    ensure!(client.delete("odd-ids", &["é"]).await?.deleted_count == 1);
    ensure!(client.get("odd-ids", "e\u{301}").await?.is_some());
    Ok(())
}
