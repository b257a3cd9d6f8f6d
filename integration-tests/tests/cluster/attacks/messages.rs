//! Attacks with messages that are incomplete, oversized, too deeply nested, or replayed.

use std::io::ErrorKind;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::StreamExt;
use http_body::Frame;
use http_body_util::StreamBody;
use omma_common::error::{Reason, error_metadata, reason_of};
use omma_integration_tests::client::{Client, channel, image_with_content, vector_image};
use omma_integration_tests::cluster::Cluster;
use omma_proto::v1::cluster_service_client::ClusterServiceClient;
use omma_proto::v1::*;
use prost::Message;
use tonic::body::Body;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tower::{Service, ServiceExt};

use super::{COLLECTION, REQUEST_MEMORY_MIB, REQUEST_TIMEOUT};
use crate::raw::RawCodec;

/// Starts 100 requests of 16 MiB, and sends only the first byte of each.
pub(crate) async fn endless_messages(cluster: &Cluster) -> Result<String> {
    const REQUESTS: usize = 100;
    // The key of the first field.
    let first_byte = [0x0A];
    let rejected = send_unfinished(cluster, "SearchService/Search", REQUESTS, 16 << 20, &first_byte).await?;

    // Memory is reserved for the announced length, and one client gets half of it.
    let admitted = REQUESTS - rejected;
    ensure!(
        (1..=REQUEST_MEMORY_MIB / 2 / 16 + 1).contains(&admitted),
        "{admitted} requests were admitted"
    );
    Ok(format!(
        "{rejected} rejected, {admitted} ended after {REQUEST_TIMEOUT:?}, the limit here"
    ))
}

/// Starts 20 requests of 30 MiB, and sends only 8 MiB of each.
pub(crate) async fn incomplete_messages(cluster: &Cluster) -> Result<String> {
    const REQUESTS: usize = 20;
    // The first field is a string of 29 MiB.
    let mut prefix = vec![0x0A];
    prost::encoding::encode_varint(29 << 20, &mut prefix);
    prefix.resize(8 << 20, 0);
    let rejected = send_unfinished(cluster, "ImageService/UpsertImages", REQUESTS, 30 << 20, &prefix).await?;

    // One client gets half of the memory.
    ensure!(
        rejected >= REQUESTS - REQUEST_MEMORY_MIB / 2 / 8,
        "only {rejected} requests were rejected"
    );

    Ok(format!(
        "{rejected} rejected with `RESOURCE_EXHAUSTED`, to stay within {} MiB",
        REQUEST_MEMORY_MIB / 2
    ))
}

/// Sends `count` concurrent requests, each on its own connection. Each announces a message of `length` bytes, but stops
/// after `prefix`. Returns the number of requests that were rejected for lack of memory. All others must time out at
/// the server.
async fn send_unfinished(cluster: &Cluster, method: &str, count: usize, length: u32, prefix: &[u8]) -> Result<usize> {
    let address = cluster.address()?;
    let bytes = Bytes::from([&[0][..], &length.to_be_bytes(), prefix].concat());

    let send = async |_| {
        let frame = Ok::<_, Status>(Frame::data(bytes.clone()));
        let body = StreamBody::new(tokio_stream::iter([frame]).chain(tokio_stream::pending()));
        let request = http::Request::post(format!("http://{address}/omma.v1.{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(Body::new(body))?;
        let response = channel(address)?.ready().await?.call(request).await?;
        Status::from_header_map(response.headers()).context("the response has no status")
    };

    let mut rejected = 0;
    for status in futures::future::try_join_all((0..count).map(send)).await? {
        match status.code() {
            Code::ResourceExhausted => rejected += 1,
            Code::DeadlineExceeded => {}
            _ => bail!("{status:?}"),
        }
    }
    Ok(rejected)
}

/// Sends 40 complete messages of 15 MiB at once, as one client.
pub(crate) async fn concurrent_upserts(client: &Client) -> Result<String> {
    let requests = (0..40).map(|n| {
        let image = image_with_content(&format!("w{n}"), vec![7; 15 << 20].into());
        async move { client.upsert(COLLECTION, vec![image]).await }
    });
    let mut succeeded = 0;
    let mut rejected = 0;
    for result in futures::future::join_all(requests).await {
        match result {
            // The bytes are not an image, so the result is an error.
            Ok(response) => succeeded += response.results.len(),
            Err(status) => {
                let limit = error_metadata(&status, "limit_name");
                // The coordinator admits more bytes per client than a node's encoder does, so either may reject the
                // request.
                ensure!(
                    matches!(limit.as_deref(), Some("request-memory-mib" | "bytes of waiting images")),
                    "{status:?}"
                );
                rejected += 1;
            }
        }
    }
    ensure!(
        succeeded + rejected == 40 && rejected > 0 && succeeded > 0,
        "{succeeded} succeeded, {rejected} rejected"
    );
    Ok(format!(
        "{rejected} rejected with `RESOURCE_EXHAUSTED`, as one client's share of {REQUEST_MEMORY_MIB} MiB"
    ))
}

/// Sends 30 MiB messages that consist of empty fields, four of each kind at a time.
pub(crate) async fn empty_fields(client: &Client) -> Result<String> {
    // Each message repeats an empty field 2. For a search it is in an InCondition, within SearchRequest.query (2),
    // Query.filter (6) and Filter.in (2).
    let search = "/omma.v1.SearchService/Search";
    let batch = "/omma.v1.SearchService/BatchSearch";
    let upsert = "/omma.v1.ImageService/UpsertImages";
    for (path, enclosing_keys) in [(batch, &[][..]), (search, &[0x12, 0x32, 0x12]), (upsert, &[])] {
        let mut message = [0x12, 0].repeat(15 << 20);
        for key in enclosing_keys {
            let mut head = vec![*key];
            prost::encoding::encode_varint(message.len() as u64, &mut head);
            message = [head, message].concat();
        }
        let requests = (0..4).map(|_| {
            let mut grpc = tonic::client::Grpc::new(client.channel());
            let message = message.clone();
            async move {
                grpc.ready().await?;
                let path = http::uri::PathAndQuery::from_static(path);
                grpc.unary(Request::new(message), path, RawCodec)
                    .await
                    .err()
                    .context("the request was accepted")
            }
        });
        let mut too_large = 0;
        for status in futures::future::try_join_all(requests).await? {
            match (reason_of(&status), error_metadata(&status, "limit_name").as_deref()) {
                (Some(Reason::MessageTooLarge), Some("message fields")) => too_large += 1,
                // The messages of one client share its memory.
                (Some(Reason::Overloaded), Some("request-memory-mib")) => {}
                _ => bail!("{path}: {status:?}"),
            }
        }
        ensure!(too_large > 0, "{path}: none was too large");
    }
    Ok("`MESSAGE_TOO_LARGE`, before they are decoded".into())
}

pub(crate) async fn huge_headers(client: &Client) -> Result<String> {
    let mut request = Request::new(GetClusterStatusRequest {});
    request
        .metadata_mut()
        .insert("x-large", MetadataValue::try_from("x".repeat(1 << 20))?);
    let mut cluster = ClusterServiceClient::new(client.channel());
    let status = cluster
        .get_cluster_status(request)
        .await
        .err()
        .context("1 MiB of headers were accepted")?;
    // The transport sends an error and closes the connection. A client that is still sending may notice that first.
    ensure!(
        status.code() == Code::ResourceExhausted || is_connection_closed(&status),
        "{status:?}"
    );
    Ok("`RESOURCE_EXHAUSTED` from the transport, or the end of the connection".into())
}

/// Returns whether the connection closed while the client was sending.
fn is_connection_closed(status: &Status) -> bool {
    let causes = std::iter::successors(std::error::Error::source(status), |cause| cause.source());
    let kinds = causes
        .filter_map(|cause| cause.downcast_ref::<std::io::Error>())
        .map(std::io::Error::kind);
    kinds
        .into_iter()
        .any(|kind| matches!(kind, ErrorKind::BrokenPipe | ErrorKind::ConnectionReset))
}

pub(crate) async fn reflection(client: &Client) -> Result<String> {
    let requests = (0..1_000).map(|n| ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::FileByFilename(format!("{n}{}", "x".repeat(1000)))),
    });
    let mut responses = ServerReflectionClient::new(client.channel())
        .server_reflection_info(tokio_stream::iter(requests))
        .await?
        .into_inner();
    let mut response_count = 0;
    let outcome = loop {
        match responses.message().await {
            Ok(Some(_)) => response_count += 1,
            Ok(None) => bail!("the stream ended without an error after {response_count} responses"),
            Err(status) => break status,
        }
    };
    ensure!(
        response_count == 0 && outcome.code() == Code::NotFound,
        "after {response_count} responses: {outcome:?}"
    );
    Ok("the stream ends with `NOT_FOUND`".into())
}

pub(crate) async fn oversized_message(client: &Client) -> Result<String> {
    let content = vec![0xFF; 40 << 20];
    let status = client
        .upsert(COLLECTION, vec![image_with_content("a", content.into())])
        .await
        .err()
        .context("the request was accepted")?;
    ensure!(status.code() == Code::InvalidArgument, "{status:?}");
    ensure!(reason_of(&status) == Some(Reason::MessageTooLarge), "{status:?}");
    Ok("INVALID_ARGUMENT, MESSAGE_TOO_LARGE".into())
}

pub(crate) async fn long_name(client: &Client) -> Result<String> {
    let with_name_length = |length: usize| {
        let mut image = vector_image("a", vec![1.0; 1280]);
        let value = AttributeValue {
            kind: Some(attribute_value::Kind::BoolValue(true)),
        };
        image.attributes.insert("n".repeat(length), value);
        image
    };

    for images in [vec![with_name_length(8 << 20)], vec![with_name_length(64 << 10); 200]] {
        let status = client
            .upsert(COLLECTION, images)
            .await
            .err()
            .context("the request was accepted")?;
        let error_bytes = status.message().len() + status.details().len();
        ensure!(
            status.code() == Code::InvalidArgument && error_bytes < 6 << 10,
            "{error_bytes} bytes: {:?}",
            status.code()
        );
    }
    Ok("`INVALID_ARGUMENT`, with a short message".into())
}

pub(crate) async fn many_queries(client: &Client) -> Result<String> {
    let queries = vec![Query::default(); 100_000];
    let request = BatchSearchRequest {
        collection: COLLECTION.into(),
        queries,
        ..Default::default()
    };
    let status = client
        .searches()
        .batch_search(request)
        .await
        .err()
        .context("the request was accepted")?;
    ensure!(status.code() == Code::InvalidArgument, "{status:?}");
    Ok("INVALID_ARGUMENT".into())
}

/// Sends filters that are nested too deeply: for the server (9 levels), for Protobuf (60), and for any recursive code
/// (100,000).
pub(crate) async fn deep_filters(cluster: &Cluster) -> Result<String> {
    // Keys of Filter.not, Query.filter and SearchRequest.query: the field's number, and the wire type 2
    // (length-delimited).
    let [negation, filter, query] = [7u8, 6, 2].map(|field| field << 3 | 2);
    let mut grpc = tonic::client::Grpc::new(channel(cluster.address()?)?);
    let mut responses = Vec::new();
    for depth in [9, 60, 100_000] {
        // Built from the innermost level outwards, with reversed bytes: a recursive encoder would overflow the stack.
        let mut reversed = Vec::new();
        for number in std::iter::repeat_n(negation, depth).chain([filter, query]) {
            let mut head = vec![number];
            prost::encoding::encode_varint(reversed.len() as u64, &mut head);
            reversed.extend(head.into_iter().rev());
        }
        // Protobuf merges the two occurrences of the query, so the filter is all that is wrong with the request.
        let valid = SearchRequest {
            collection: COLLECTION.into(),
            query: Some(Query {
                target: Some(omma_proto::v1::query::Target::ImageId("known".into())),
                k: 1,
                ..Default::default()
            }),
            ..Default::default()
        };
        let mut bytes = valid.encode_to_vec();
        bytes.extend(reversed.into_iter().rev());
        grpc.ready().await?;
        let path = http::uri::PathAndQuery::from_static("/omma.v1.SearchService/Search");
        let response = grpc
            .unary(Request::new(bytes), path, RawCodec)
            .await
            .err()
            .context("the request was accepted")?;
        ensure!(response.code() == Code::InvalidArgument, "{depth} levels: {response:?}");
        responses.push(response);
    }
    ensure!(responses[0].message().contains("deeper than 8 levels"), "{responses:?}");
    Ok("`INVALID_ARGUMENT`".into())
}

pub(crate) async fn replay(client: &Client) -> Result<String> {
    let upsert = |ids: &[&str], request_id: &str| {
        let images = ids.iter().map(|id| vector_image(id, vec![1.0; 1280])).collect();
        let request = UpsertImagesRequest {
            collection: COLLECTION.into(),
            images,
            request_id: request_id.into(),
        };
        let mut images = client.images();
        async move { images.upsert_images(request).await.map(tonic::Response::into_inner) }
    };
    let id = "11111111-1111-4111-8111-111111111111";
    let first = upsert(&["r1"], id).await?;
    let replayed = upsert(&["r1"], id).await?;
    ensure!(
        first.results[0].effect == replayed.results[0].effect,
        "{first:?} {replayed:?}"
    );

    let status = upsert(&["r1", "r2"], id)
        .await
        .err()
        .context("a used request ID was accepted for other images")?;
    ensure!(status.code() == Code::InvalidArgument, "{status:?}");
    Ok("the original response; `INVALID_ARGUMENT` if the images differ".into())
}
