//! Tests writes, reads, deletions and searches through the public API.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use image::imageops;
use omma_common::error::Reason;
use omma_integration_tests::client::{Client, by_vector, ids, image_with_content, request_id, vector_image};
use omma_integration_tests::cluster::Cluster;
use omma_integration_tests::images::{crop, draw, jpeg, png};
use omma_integration_tests::rejection::Rejection;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::query::Target;
use omma_proto::v1::*;
use tokio_stream::StreamExt;

const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn client() -> Result<Client> {
    Cluster::shared().await?.client()
}

fn effects(response: &UpsertImagesResponse) -> Vec<WriteEffect> {
    response.results.iter().map(WriteResult::effect).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn altered_copies_find_their_original() -> Result<()> {
    let client = client().await?;
    client.create("altered", None).await?;
    let originals: Vec<_> = (0..24).map(|i| draw(i, 320, 240)).collect();
    let images = originals
        .iter()
        .enumerate()
        .map(|(i, p)| Ok(image_with_content(&format!("p{i}"), jpeg(p, 92)?)));
    let response = client.store("altered", images.collect::<Result<_>>()?, TIMEOUT).await?;
    ensure!(
        effects(&response).iter().all(|&e| e == WriteEffect::Created),
        "{response:?}"
    );
    ensure!(client.count("altered").await? == 24);

    // The model confuses a few strongly altered drawings. `quality.rs` measures photos.
    let mut copies_sent = 0;
    let mut first = 0;
    for (i, original) in originals.iter().enumerate() {
        let copies = [
            ("itself", jpeg(original, 92)?),
            ("recompressed", jpeg(original, 60)?),
            ("cropped", png(&crop(original, 0.9))?),
            ("flipped", png(&imageops::flip_horizontal(original))?),
            (
                "smaller",
                png(&imageops::resize(original, 280, 210, imageops::FilterType::Triangle))?,
            ),
        ];
        for (alteration, copy) in copies {
            let search_response = client.search("altered", Target::Image(copy), 3).await?;
            let is_first = ids(&search_response).first() == Some(&format!("p{i}").as_str());
            ensure!(
                is_first || alteration != "itself",
                "{alteration} p{i}: {search_response:?}"
            );
            copies_sent += 1;
            first += usize::from(is_first);
            ensure!(
                search_response.hits.len() == 3 && search_response.hits.windows(2).all(|w| w[0].score >= w[1].score),
                "{search_response:?}"
            );
            ensure!(
                alteration != "itself" || search_response.hits[0].score > 0.999,
                "{search_response:?}"
            );
            let timings = search_response.timings.context("timings")?;
            ensure!(timings.total.is_some() && timings.inference.is_some(), "{timings:?}");
        }
    }
    ensure!(
        first * 10 >= copies_sent * 8,
        "only {first} of {copies_sent} copies found their original first"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_by_id_excludes_the_query_image() -> Result<()> {
    let client = client().await?;
    client.create("by-id", None).await?;
    let pixels = draw(100, 256, 256);
    let mut images = vec![
        image_with_content("a", png(&pixels)?),
        image_with_content("copy", jpeg(&pixels, 60)?),
    ];
    for i in 0..6 {
        images.push(image_with_content(
            &format!("other-{i}"),
            png(&draw(200 + i, 256, 256))?,
        ));
    }
    client.store("by-id", images, TIMEOUT).await?;
    let search_response = client.search("by-id", Target::ImageId("a".to_owned()), 10).await?;
    ensure!(
        ids(&search_response)[0] == "copy" && search_response.hits.len() == 7,
        "{search_response:?}"
    );
    ensure!(!ids(&search_response).contains(&"a"), "{search_response:?}");

    // The stored embedding finds its image.
    let stored = client.get("by-id", "a").await?.context("a")?;
    let values = stored.embeddings.into_values().next().context("embedding")?.values;
    let length: f32 = values.iter().map(|x| x * x).sum();
    ensure!((length - 1.0).abs() < 1e-4, "of length {length}");
    ensure!(stored.content_digest.len() == 32, "{:?}", stored.content_digest);
    ensure!(ids(&client.search("by-id", by_vector(&values), 1).await?) == ["a"]);

    let rejection = Rejection::from_result(client.search("by-id", Target::ImageId("nobody".to_owned()), 1).await)?;
    rejection.check(Reason::ImageNotFound, "")
}

#[tokio::test(flavor = "multi_thread")]
async fn attributes_come_back_as_they_were_sent() -> Result<()> {
    let client = client().await?;
    client.create("attributes", Some(4)).await?;
    let kinds = [
        ("string", Kind::StringValue("Ωmma \"quoted\"".to_owned())),
        ("integer", Kind::IntegerValue(i64::MIN)),
        ("float", Kind::FloatValue(-0.1)),
        ("bool", Kind::BoolValue(false)),
        (
            "timestamp",
            Kind::TimestampValue(prost_types::Timestamp {
                seconds: 1_700_000_000,
                nanos: 7,
            }),
        ),
        (
            "list",
            Kind::StringListValue(StringList {
                values: vec!["a".to_owned(), String::new()],
            }),
        ),
    ];
    let attributes: std::collections::BTreeMap<_, _> = kinds
        .into_iter()
        .map(|(k, v)| (k.to_owned(), AttributeValue { kind: Some(v) }))
        .collect();
    let image = NewImage {
        attributes: attributes.clone(),
        ..vector_image("a", vec![1.0, 0.0, 0.0, 0.0])
    };
    client
        .store(
            "attributes",
            vec![image, vector_image("b", vec![0.0, 1.0, 0.0, 0.0])],
            TIMEOUT,
        )
        .await?;

    ensure!(client.get("attributes", "a").await?.context("a")?.attributes == attributes);

    let search_response = client.search("attributes", by_vector(&[1.0, 0.1, 0.0, 0.0]), 2).await?;
    ensure!(
        ids(&search_response) == ["a", "b"] && search_response.hits[0].attributes == attributes,
        "{search_response:?}"
    );
    ensure!(search_response.hits[1].attributes.is_empty(), "{search_response:?}");

    // An upsert replaces them.
    client
        .store("attributes", vec![vector_image("a", vec![1.0, 0.0, 0.0, 0.0])], TIMEOUT)
        .await?;
    ensure!(client.get("attributes", "a").await?.context("a")?.attributes.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_and_replaced_embeddings_are_not_found() -> Result<()> {
    let client = client().await?;
    client.create("gone", Some(3)).await?;
    let x = vec![1.0, 0.0, 0.0];
    let y = vec![0.0, 1.0, 0.0];
    let z = vec![0.0, 0.0, 1.0];
    let response = client
        .store(
            "gone",
            vec![vector_image("a", x.clone()), vector_image("b", y.clone())],
            TIMEOUT,
        )
        .await?;
    ensure!(effects(&response) == [WriteEffect::Created; 2]);

    let response = client
        .store("gone", vec![vector_image("a", z.clone())], TIMEOUT)
        .await?;
    ensure!(effects(&response) == [WriteEffect::Updated]);

    let near_x = client.search("gone", by_vector(&x), 10).await?;
    ensure!(
        near_x.hits.iter().all(|h| h.score < 0.01),
        "the replaced embedding is found: {near_x:?}"
    );
    ensure!(ids(&client.search("gone", by_vector(&z), 1).await?) == ["a"]);
    ensure!(client.count("gone").await? == 2);

    ensure!(client.delete("gone", &["a", "never-was"]).await?.deleted_count == 1);
    ensure!(ids(&client.search("gone", by_vector(&z), 10).await?) == ["b"]);
    ensure!(client.get("gone", "a").await?.is_none());
    ensure!(client.delete("gone", &["a"]).await?.deleted_count == 0);
    ensure!(client.count("gone").await? == 1);

    // A deleted ID can be used again.
    let response = client
        .store("gone", vec![vector_image("a", x.clone())], TIMEOUT)
        .await?;
    ensure!(effects(&response) == [WriteEffect::Created]);
    ensure!(ids(&client.search("gone", by_vector(&x), 1).await?) == ["a"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unchanged_image_is_not_written_again() -> Result<()> {
    let client = client().await?;
    client.create("unchanged", None).await?;
    let image_file = png(&draw(300, 200, 200))?;
    let upsert = || vec![image_with_content("a", image_file.clone())];
    ensure!(effects(&client.store("unchanged", upsert(), TIMEOUT).await?) == [WriteEffect::Created]);
    ensure!(effects(&client.store("unchanged", upsert(), TIMEOUT).await?) == [WriteEffect::Unchanged]);

    let other = vec![image_with_content("a", png(&draw(301, 200, 200))?)];
    ensure!(effects(&client.store("unchanged", other, TIMEOUT).await?) == [WriteEffect::Updated]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_returns_the_original_response() -> Result<()> {
    let client = client().await?;
    client.create("retries", Some(2)).await?;
    let upsert = |id: &str, request_id: &str| UpsertImagesRequest {
        collection: "retries".to_owned(),
        images: vec![vector_image(id, vec![1.0, 0.0]), vector_image("second", vec![0.0, 1.0])],
        request_id: request_id.to_owned(),
    };

    let request = upsert("a", &request_id());
    let first = client.images().upsert_images(request.clone()).await?.into_inner();
    ensure!(effects(&first) == [WriteEffect::Created; 2]);

    let retry = client.images().upsert_images(request.clone()).await?.into_inner();
    ensure!(retry.results == first.results, "{retry:?}\n{first:?}");

    // A late retry must not restore an image that was deleted since.
    client.delete("retries", &["a", "second"]).await?;
    let late = client.images().upsert_images(request.clone()).await?.into_inner();
    ensure!(late.results == first.results, "{late:?}");
    ensure!(
        client.get("retries", "a").await?.is_none(),
        "the retry took effect a second time"
    );

    // Another write with the same request ID is rejected.
    let other = vec![
        vector_image("a", vec![0.0, -1.0]),
        vector_image("second", vec![-1.0, 0.0]),
    ];
    let result = client
        .images()
        .upsert_images(UpsertImagesRequest {
            images: other,
            ..request
        })
        .await;
    let rejection = Rejection::from_status(&result.err().context("another write under the same request id")?)?;
    ensure!(
        rejection.reason == Reason::InvalidArgument.name() && rejection.fields == ["request_id"],
        "{rejection:?}"
    );
    ensure!(client.get("retries", "a").await?.is_none());

    let delete = |request_id: &str| DeleteImagesRequest {
        collection: "retries".to_owned(),
        ids: vec!["b".to_owned()],
        request_id: request_id.to_owned(),
        ..Default::default()
    };
    client
        .store("retries", vec![vector_image("b", vec![1.0, 1.0])], TIMEOUT)
        .await?;
    let request = delete(&request_id());
    for _ in 0..2 {
        let response = client.images().delete_images(request.clone()).await?.into_inner();
        ensure!(response.deleted_count == 1, "{response:?}");
    }

    let create = CreateCollectionRequest {
        collection: "created-twice".to_owned(),
        vector_space: Some(VectorSpace {
            id: "mine".to_owned(),
            dimension: 2,
        }),
        request_id: request_id(),
        ..CreateCollectionRequest::default()
    };

    let first = client
        .collections()
        .create_collection(create.clone())
        .await?
        .into_inner();
    let retry = client.collections().create_collection(create).await?.into_inner();
    ensure!(first == retry, "{first:?} {retry:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ingest_stream_responds_to_every_image_and_survives_invalid_ones() -> Result<()> {
    let client = client().await?;
    client.create("stream", None).await?;
    let valid_count: u64 = 30;
    let mut requests = Vec::new();
    for i in 0..valid_count {
        // Only the first message names the collection.
        let collection = if i == 0 { "stream".to_owned() } else { String::new() };
        let image = image_with_content(&format!("s{i}"), jpeg(&draw(400 + i, 240, 180), 85)?);
        requests.push(IngestImagesRequest {
            collection,
            sequence: i,
            images: vec![image],
            request_id: request_id(),
            ..Default::default()
        });
        if i % 10 == 5 {
            let bad = image_with_content(&format!("bad{i}"), bytes::Bytes::from_static(b"this is no picture"));
            let request = IngestImagesRequest {
                sequence: 1000 + i,
                images: vec![bad],
                ..Default::default()
            };
            requests.push(request);
        }
    }

    let sent = requests.len();
    let mut responses = client
        .images()
        .ingest_images(tokio_stream::iter(requests))
        .await?
        .into_inner();
    let mut sequences = Vec::new();
    let mut tokens = Vec::new();
    while let Some(response) = responses.next().await {
        let response = response?;
        let result = response.results.first().context("a response without a result")?;
        if response.sequence >= 1000 {
            Rejection::from_item(result.error.as_ref())?.check(Reason::InvalidImage, "")?;
        } else {
            ensure!(result.id == format!("s{}", response.sequence), "{result:?}");
            ensure!(result.error.as_ref().is_none_or(|e| e.code == 0), "{result:?}");
            tokens.extend(response.session_token);
        }
        sequences.push(response.sequence);
    }
    sequences.sort_unstable();
    sequences.dedup();
    ensure!(
        sequences.len() == sent,
        "{} of {sent} answered: {sequences:?}",
        sequences.len()
    );
    ensure!(client.count("stream").await? == valid_count);

    // A read at CONSISTENCY_SESSION sees every write whose token it sends.
    let request = BatchGetImagesRequest {
        collection: "stream".to_owned(),
        ids: (0..valid_count)
            .map(|i| format!("s{i}"))
            .chain(["bad5".to_owned()])
            .collect(),
        consistency: Consistency::Session.into(),
        session_tokens: tokens,
        ..Default::default()
    };

    let images = client.images().batch_get_images(request).await?.into_inner().images;
    let returned_ids: Vec<_> = images.iter().map(|i| i.id.clone()).collect();
    ensure!(
        returned_ids == (0..valid_count).map(|i| format!("s{i}")).collect::<Vec<_>>(),
        "{returned_ids:?}"
    );
    ensure!(images.iter().all(|i| i.embeddings.is_empty()));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_reads_its_own_writes_every_time() -> Result<()> {
    let client = client().await?;
    let seed = seed("a_session_reads_its_own_writes_every_time");
    let mut rng = generator(seed, 0);
    client.create("session", Some(16)).await?;
    for i in 0..150 {
        let id = format!("i{i}");
        let vector = unit_vector(&mut rng, 16);
        let stored = client
            .store("session", vec![vector_image(&id, vector.clone())], TIMEOUT)
            .await?;
        let request = SearchRequest {
            collection: "session".to_owned(),
            query: Some(Query {
                target: Some(by_vector(&vector)),
                k: 1,
                ..Default::default()
            }),
            consistency: Consistency::Session.into(),
            session_tokens: stored.session_token.into_iter().collect(),
            ..Default::default()
        };
        let search_response = client.searches().search(request).await?.into_inner();
        ensure!(ids(&search_response) == [id.as_str()], "image {i}: {search_response:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_are_exact_ordered_and_cover_all_groups() -> Result<()> {
    let client = client().await?;
    let seed = seed("answers_are_exact_ordered_and_cover_all_groups");
    let mut rng = generator(seed, 0);
    client.create("exact", Some(24)).await?;
    let stored: Vec<_> = (0..400).map(|i| (format!("v{i}"), unit_vector(&mut rng, 24))).collect();
    for batch in stored.chunks(100) {
        let images = batch.iter().map(|(id, v)| vector_image(id, v.clone())).collect();
        client.store("exact", images, TIMEOUT).await?;
    }

    let queries: Vec<_> = (0..20).map(|_| unit_vector(&mut rng, 24)).collect();
    let mut correct_count = 0;
    let mut expected_count = 0;
    for query in &queries {
        let search_response = client.search("exact", by_vector(query), 10).await?;
        let coverage = search_response.coverage.clone().context("coverage")?;
        ensure!(
            (coverage.total_groups, coverage.successful_groups) == (3, 3),
            "{coverage:?}"
        );
        let best = best_by_brute_force(&stored, query, 10);
        correct_count += ids(&search_response)
            .iter()
            .filter(|id| best.iter().any(|(b, _)| b == *id))
            .count();
        expected_count += best.len();
        for hit in &search_response.hits {
            let expected = score_of(&stored, query, &hit.id)?;
            ensure!((hit.score - expected).abs() < 2e-3, "{hit:?}: {expected}");
        }
    }

    let recall = correct_count as f64 / f64::from(expected_count as u32);
    ensure!(recall >= 0.99, "recall@10 is {recall}");

    // The same queries in one request have the same responses, and an invalid one fails alone.
    let mut batch: Vec<_> = queries
        .iter()
        .map(|q| Query {
            target: Some(by_vector(q)),
            k: 10,
            ..Default::default()
        })
        .collect();
    batch.push(Query {
        target: Some(by_vector(&[1.0; 3])),
        k: 10,
        ..Default::default()
    });

    let request = BatchSearchRequest {
        collection: "exact".to_owned(),
        queries: batch,
        ..Default::default()
    };

    let responses = client.searches().batch_search(request).await?.into_inner().results;
    ensure!(responses.len() == queries.len() + 1);

    for (query, response) in queries.iter().zip(&responses) {
        let single_response = client.search("exact", by_vector(query), 10).await?;
        ensure!(
            ids(&single_response) == ids(response.response.as_ref().context("response")?),
            "{response:?}"
        );
    }

    let last = responses.last().context("last")?;
    ensure!(last.response.is_none());
    Rejection::from_item(last.error.as_ref())?.check(Reason::InvalidEmbedding, "embedding")
}

fn score_of(stored: &[(String, Vec<f32>)], query: &[f32], id: &str) -> Result<f32> {
    let (_, v) = stored
        .iter()
        .find(|(i, _)| i == id)
        .with_context(|| format!("{id} was never stored"))?;
    Ok(v.iter().zip(query).map(|(a, b)| a * b).sum())
}

fn best_by_brute_force(stored: &[(String, Vec<f32>)], query: &[f32], k: usize) -> Vec<(String, f32)> {
    let mut all: Vec<_> = stored
        .iter()
        .map(|(id, v)| (id.clone(), v.iter().zip(query).map(|(a, b)| a * b).sum::<f32>()))
        .collect();
    all.sort_by(|a, b| b.1.total_cmp(&a.1));
    all.truncate(k);
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn hits_below_min_score_are_omitted() -> Result<()> {
    let client = client().await?;
    client.create("scores", Some(2)).await?;
    let images = [("near", [1.0, 0.1]), ("far", [0.1, 1.0]), ("opposite", [-1.0, 0.0])];
    let images = images.map(|(id, v)| vector_image(id, v.to_vec())).to_vec();
    client.store("scores", images, TIMEOUT).await?;
    for (min_score, expected) in [(Some(0.9), 1), (Some(0.0), 2), (Some(-1.0), 3), (None, 3)] {
        let request = SearchRequest {
            collection: "scores".to_owned(),
            query: Some(Query {
                target: Some(by_vector(&[1.0, 0.0])),
                k: 0,
                min_score,
                ..Default::default()
            }),
            ..Default::default()
        };
        let search_response = client.searches().search(request).await?.into_inner();
        ensure!(
            search_response.hits.len() == expected,
            "{min_score:?}: {search_response:?}"
        );
        ensure!(search_response.hits.iter().all(|h| h.attributes.is_empty()));
    }
    Ok(())
}
