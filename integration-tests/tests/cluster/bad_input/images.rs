//! Invalid images and pictures in puts and ingest streams.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use omma_common::error::Reason;
use omma_common::limits::DEFAULT_MAX_IMAGE_BYTES;
use omma_integration_tests::client::{Client, by_vector, ids, image_with_content, request_id, vector_image};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::pictures::{draw, jpeg, lying_png, png};
use omma_integration_tests::rejection::Rejection;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::query::Target;
use omma_proto::v1::{AttributeValue, IngestImagesRequest, NewImage, WriteEffect, WriteResult};
use tokio_stream::StreamExt;
use tonic::Status;

use super::PATIENCE;

/// An image that must be refused, with the expected reason and the wrong field ("" for the image itself).
struct Bad {
    image: NewImage,
    reason: Reason,
    field: &'static str,
}

fn bad(image: NewImage, reason: Reason, field: &'static str) -> Bad {
    Bad { image, reason, field }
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

/// Invalid images for a collection with dimension 4.
fn bad_images() -> Vec<Bad> {
    use Reason::{InvalidArgument, InvalidEmbedding};
    let vector = |values: &[f32]| vector_image("bad", values.to_vec());
    let id = |id: &str| vector_image(id, vec![1.0, 0.0, 0.0, 0.0]);
    let one = |name: &str, kind| with_attributes([(name.to_owned(), kind)]);
    let mut rows = vec![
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
            one("omma.colors", Some(Kind::BoolValue(true))),
            InvalidArgument,
            ".attributes",
        ),
        bad(id(""), InvalidArgument, ".id"),
        bad(id(&"x".repeat(257)), InvalidArgument, ".id"),
        bad(id(&"é".repeat(129)), InvalidArgument, ".id"),
        bad(one("", Some(Kind::BoolValue(true))), InvalidArgument, ".attributes"),
        bad(one("nothing", None), InvalidArgument, ".attributes"),
        bad(
            one("nan", Some(Kind::FloatValue(f64::NAN))),
            InvalidArgument,
            ".attributes",
        ),
        bad(
            one("large", Some(Kind::StringValue("x".repeat(65 << 10)))),
            InvalidArgument,
            ".attributes",
        ),
        bad(
            with_attributes((0..65).map(|i| (format!("a{i}"), Some(Kind::BoolValue(true))))),
            InvalidArgument,
            ".attributes",
        ),
    ];
    rows.extend(["a\0b", "a\nb", "\u{7f}", "\u{85}"].map(|odd| bad(id(odd), InvalidArgument, ".id")));
    rows
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_image_is_refused_and_nothing_of_it_is_stored() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("bad-images", Some(4)).await?;
    let good = || vector_image("good", vec![0.0, 1.0, 0.0, 0.0]);
    client.store("bad-images", vec![good()], PATIENCE).await?;
    for row in bad_images() {
        let what = format!("{:?}", row.image);
        let what = &what[..what.floor_char_boundary(200)];
        // In one call with a valid image, the whole call fails before anything is written.
        let beside = vector_image("beside", vec![0.0, 0.0, 1.0, 0.0]);
        let outcome = client.put("bad-images", vec![beside, row.image.clone()]).await;
        let rejection = Rejection::of_call(outcome).with_context(|| what.to_owned())?;
        rejection
            .is(row.reason, &format!("images[1]{}", row.field))
            .with_context(|| what.to_owned())?;
        ensure!(!rejection.retry, "a retry cannot help: {rejection:?}");
        // In a stream, only the invalid image fails.
        let (error, next) = in_stream(&client, "bad-images", row.image, good()).await?;
        Rejection::of_part(error.as_ref())?
            .is(row.reason, &format!("image{}", row.field))
            .context(what.to_owned())?;
        ensure!(
            next.error.is_none_or(|e| e.code == 0),
            "{what}: the next image failed too"
        );
    }
    ensure!(client.count("bad-images").await? == 1);
    for id in ["bad", "beside"] {
        ensure!(client.get("bad-images", id).await?.is_none(), "{id} is stored");
    }
    Ok(())
}

/// Sends `bad`, then `good`; returns the error of the first and the result of the second.
async fn in_stream(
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
            image: Some(image),
            request_id: request_id(),
            ..Default::default()
        });
    let answers = client
        .images()
        .ingest_images(tokio_stream::iter(requests))
        .await?
        .into_inner();
    let mut answers: Vec<_> = answers.collect::<Result<_, Status>>().await?;
    answers.sort_by_key(|a| a.sequence);
    let mut results = answers.into_iter().filter_map(|a| a.result);
    let first = results.next().context("no answer")?;
    let second = results.next().context("no second answer")?;
    Ok((first.error, second))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_picture_fails_alone() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("bad-pictures", None).await?;
    let whole = jpeg(&draw(1, 300, 200), 85)?;
    let photoshop = Bytes::from_static(b"8BPS\0\x01");
    let rows = [
        ("truncated JPEG", whole.slice(..whole.len() / 2), Reason::InvalidImage),
        (
            "truncated PNG",
            png(&draw(2, 300, 200))?.slice(..2000),
            Reason::InvalidImage,
        ),
        (
            "text",
            Bytes::from_static(b"this is no picture at all"),
            Reason::InvalidImage,
        ),
        (
            "PNG that claims 50000 x 40000",
            lying_png(50_000, 40_000)?,
            Reason::ImageTooLarge,
        ),
        ("PNG that claims 300 x 300", lying_png(300, 300)?, Reason::InvalidImage),
        ("Photoshop", photoshop, Reason::UnsupportedImage),
    ];
    let bad_ids: Vec<_> = rows.iter().map(|row| format!("bad {}", row.0)).collect();
    for (i, (what, bytes, reason)) in rows.into_iter().enumerate() {
        let good = image_with_content(&format!("good-{i}"), png(&draw(10 + i as u64, 100, 100))?);
        let answer = client
            .put(
                "bad-pictures",
                vec![good, image_with_content(&format!("bad {what}"), bytes.clone())],
            )
            .await?;
        ensure!(answer.results[0].effect() == WriteEffect::Created, "{what}: {answer:?}");
        let rejection = Rejection::of_part(answer.results[1].error.as_ref()).context(what)?;
        rejection.is(reason, "").context(what)?;
        ensure!(
            !rejection.retry && answer.results[1].effect() == WriteEffect::Unspecified,
            "{what}: {answer:?}"
        );
        // The same picture as a query.
        let rejection =
            Rejection::of_call(client.search("bad-pictures", Target::Image(bytes), 1).await).context(what)?;
        rejection.is(reason, "").context(what)?;
    }
    // Too large or empty pictures are noticed without decoding, so the whole call fails.
    let large = Bytes::from(vec![0; DEFAULT_MAX_IMAGE_BYTES + 1]);
    for (bytes, reason) in [(large, Reason::ImageTooLarge), (Bytes::new(), Reason::InvalidImage)] {
        let put = client
            .put("bad-pictures", vec![image_with_content("bad", bytes.clone())])
            .await;
        Rejection::of_call(put)?.is(reason, "images[0].picture")?;
        Rejection::of_call(client.search("bad-pictures", Target::Image(bytes), 1).await)?
            .is(reason, "query.picture")?;
    }
    for id in bad_ids {
        ensure!(client.get("bad-pictures", &id).await?.is_none(), "{id} is stored");
    }
    ensure!(client.count("bad-pictures").await? == 6);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn odd_but_allowed_ids_are_kept_byte_by_byte() -> Result<()> {
    let client = Cluster::shared().await?.client()?;
    client.create("odd-ids", Some(8)).await?;
    // Composed and decomposed é look the same, but are different ids.
    let longest = "x".repeat(256);
    let odd = ["é", "e\u{301}", "👁️‍🗨️", "\u{202e}abc", " ", "a/b\\c", &longest];
    let vector = |i: usize| (0..8).map(|j| if i == j { 1.0 } else { 0.0 }).collect::<Vec<f32>>();
    let images = odd
        .iter()
        .enumerate()
        .map(|(i, id)| vector_image(id, vector(i)))
        .collect();
    client.store("odd-ids", images, PATIENCE).await?;
    for (i, id) in odd.iter().enumerate() {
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
