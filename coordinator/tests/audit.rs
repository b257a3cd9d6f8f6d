//! Tests that the audit log records the caller, collection and outcome of each request, but none of its content.

#![allow(missing_docs, clippy::unwrap_used, clippy::expect_used, unreachable_pub, dead_code)]

mod support;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use omma_common::error::{Reason, reason_of};
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_proto::v1 as pb;
use omma_proto::v1::collection_service_client::CollectionServiceClient;
use omma_proto::v1::image_service_client::ImageServiceClient;
use omma_proto::v1::query::Target;
use omma_proto::v1::search_service_client::SearchServiceClient;
use support::{Cluster, NODES};
use tonic::Request;
use tonic::transport::{Channel, Endpoint};
use tracing::field::{Field, Visit};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

/// The number of requests in one burst, which exceeds the audit log's rate limit for failures.
const BURST_SIZE: u32 = 25;
/// Used as image content and as an attribute. It must never appear in the log.
const SECRET: &str = "nobody-should-read-this";

type Line = BTreeMap<String, String>;

static LINES: Mutex<Vec<Line>> = Mutex::new(Vec::new());

/// Records the events with the target `audit` in `LINES`.
struct AuditRecorder;

struct Fields(Line);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.insert(
            field.name().to_owned(),
            format!("{value:?}").trim_matches('"').to_owned(),
        );
    }
}

impl<S: tracing::Subscriber> Layer<S> for AuditRecorder {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        if event.metadata().target() == "audit" {
            let mut fields = Fields([("level".to_owned(), event.metadata().level().to_string())].into());
            event.record(&mut fields);
            LINES.lock().unwrap().push(fields.0);
        }
    }
}

fn take_lines() -> Vec<Line> {
    std::mem::take(&mut *LINES.lock().unwrap())
}

/// Waits for `count` lines, and returns them formatted as `level who rpc collection outcome`. Waiting is necessary
/// because a stream's last line is logged after its response.
async fn wait_for_lines(count: usize) -> Vec<String> {
    for _ in 0..200 {
        if LINES.lock().unwrap().len() >= count {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    let lines = take_lines();
    let format_line = |line: Line| {
        assert!(line["address"].starts_with("127.0.0.1:"), "{line:?}");
        assert!(
            line.values().all(|value| !value.contains(SECRET) && value.len() < 100),
            "{line:?}"
        );
        let may_have_written = line["rpc"].ends_with("Images") && ["OK", "CANCELLED"].contains(&&*line["outcome"]);
        assert_eq!(
            line.get("ids").map(String::as_str),
            may_have_written.then_some(r#"["cat"]"#),
            "{line:?}"
        );
        ["level", "who", "rpc", "collection", "outcome"]
            .map(|field| line[field].clone())
            .join(" ")
    };
    lines.into_iter().map(format_line).collect()
}

/// Waits for `count` lines and sorts them, for requests that may complete in any order.
async fn wait_for_sorted_lines(count: usize) -> Vec<String> {
    let mut lines = wait_for_lines(count).await;
    lines.sort();
    lines
}

fn with_authorization<T>(message: T, header: Option<&str>) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(header) = header {
        request.metadata_mut().insert("authorization", header.parse().unwrap());
    }
    request
}

fn image(content: pb::new_image::Data) -> pb::NewImage {
    let value = pb::AttributeValue {
        kind: Some(pb::attribute_value::Kind::StringValue(SECRET.into())),
    };
    pb::NewImage {
        id: "cat".into(),
        data: Some(content),
        attributes: [(SECRET.to_owned(), value)].into(),
        ..Default::default()
    }
}

fn upsert_request(collection: &str) -> pb::UpsertImagesRequest {
    let content = pb::new_image::Data::Content(SECRET.as_bytes().to_vec().into());
    pb::UpsertImagesRequest {
        collection: collection.into(),
        images: vec![image(content)],
        ..Default::default()
    }
}

/// Ingests one image for each entry of `collections`, and returns the reason if the stream fails.
async fn ingest(channel: &Channel, header: &str, collections: &[&str]) -> Option<Reason> {
    let message = |(sequence, collection): (usize, &&str)| {
        let embedding = pb::new_image::Data::Embedding(pb::Embedding {
            values: vec![1.0, 0.0, 0.0, 0.0],
        });
        pb::IngestImagesRequest {
            collection: (*collection).to_owned(),
            sequence: sequence as u64,
            images: vec![image(embedding)],
            ..Default::default()
        }
    };
    let messages: Vec<_> = collections.iter().enumerate().map(message).collect();
    let request = with_authorization(tokio_stream::iter(messages), Some(header));
    let mut responses = ImageServiceClient::new(channel.clone())
        .ingest_images(request)
        .await
        .unwrap()
        .into_inner();
    loop {
        match responses.message().await {
            Ok(Some(_)) => {}
            Ok(None) => return None,
            Err(status) => return reason_of(&status),
        }
    }
}

#[tokio::test]
async fn each_request_is_logged_once_without_its_content() {
    let subscriber = tracing_subscriber::registry().with(AuditRecorder);
    tracing::subscriber::set_global_default(subscriber).unwrap();

    let collections: Vec<String> = ["here", "there"].map(str::to_owned).into();
    let key = new_key("ann", &[Role::Read, Role::Write, Role::Admin], &collections, None).unwrap();
    let file = std::env::temp_dir().join(format!("omma-audit-{}", std::process::id()));
    let unrestricted_key = new_key("bob", &[Role::Write], &["*".to_owned()], None).unwrap();
    std::fs::write(&file, format!("{}\n{}\n", key.line, unrestricted_key.line)).unwrap();
    let unrestricted_header = Some(format!("Bearer {}", unrestricted_key.key));
    let header = format!("Bearer {}", key.key);

    let keys = file.clone();
    let cluster = Cluster::start_with(|config| config.access.api_keys = Some(keys)).await;
    let channel = Endpoint::from_shared(cluster.address.clone()).unwrap().connect_lazy();
    let mut images = ImageServiceClient::new(channel.clone());
    let mut searches = SearchServiceClient::new(channel.clone());

    for name in ["here", "there"] {
        let request = pb::CreateCollectionRequest {
            collection: name.into(),
            ..Default::default()
        };
        let request = with_authorization(request, Some(&header));
        CollectionServiceClient::new(channel.clone())
            .create_collection(request)
            .await
            .unwrap();
    }
    images
        .upsert_images(with_authorization(upsert_request("here"), Some(&header)))
        .await
        .unwrap();
    let query = pb::Query {
        target: Some(Target::ImageId("cat".into())),
        k: 1,
        ..Default::default()
    };
    let search = pb::SearchRequest {
        collection: "here".into(),
        query: Some(query),
        ..Default::default()
    };
    searches
        .search(with_authorization(search, Some(&header)))
        .await
        .unwrap();
    assert_eq!(
        wait_for_lines(4).await,
        [
            "INFO key:ann CreateCollection here OK",
            "INFO key:ann CreateCollection there OK",
            "INFO key:ann UpsertImages here OK",
            "DEBUG key:ann Search here OK",
        ]
    );

    // Denied requests are logged at `info`, with the collection name truncated to its maximum length.
    images
        .upsert_images(with_authorization(upsert_request("elsewhere"), Some(&header)))
        .await
        .unwrap_err();
    images
        .upsert_images(with_authorization(upsert_request(&"x".repeat(1 << 20)), Some(&header)))
        .await
        .unwrap_err();
    images
        .upsert_images(with_authorization(upsert_request("here"), None))
        .await
        .unwrap_err();
    let search = pb::SearchRequest {
        collection: "elsewhere".into(),
        ..Default::default()
    };
    searches
        .search(with_authorization(search, Some(&header)))
        .await
        .unwrap_err();
    assert_eq!(
        wait_for_lines(4).await,
        [
            "INFO key:ann UpsertImages elsewhere PERMISSION_DENIED".to_owned(),
            format!("INFO key:ann UpsertImages {} PERMISSION_DENIED", "x".repeat(64)),
            "INFO unknown UpsertImages  UNAUTHENTICATED".to_owned(),
            "INFO key:ann Search elsewhere PERMISSION_DENIED".to_owned(),
        ]
    );

    all_deleted_ids_are_logged(&channel, &header).await;
    streams_are_logged_by_message(&channel, &header, unrestricted_header.as_deref().unwrap()).await;
    cancelled_requests_are_logged(&cluster, &channel, &header).await;
    failure_logging_is_rate_limited(&channel, &header).await;
    rejection_logging_is_rate_limited(&mut searches, &header).await;
    let _ = std::fs::remove_file(file);
}

/// The IDs of the largest possible request are spread over lines of bounded size.
async fn all_deleted_ids_are_logged(channel: &Channel, header: &str) {
    let ids: Vec<_> = (0..1000).map(|n| format!("{n:\"<256}")).collect();
    let request = pb::DeleteImagesRequest {
        collection: "here".into(),
        ids: ids.clone(),
        ..Default::default()
    };
    let mut images = ImageServiceClient::new(channel.clone());
    images
        .delete_images(with_authorization(request, Some(header)))
        .await
        .unwrap();

    let mut logged_ids = Vec::new();
    for (part, line) in (1..).zip(take_lines()) {
        assert_eq!(
            [&line["part"], &line["count"], &line["changed"]],
            [&format!("{part}"), "1000", "0"]
        );
        assert!(line["ids"].len() < 16 << 10);
        logged_ids.extend(serde_json::from_str::<Vec<String>>(&line["ids"]).unwrap());
    }
    assert_eq!(logged_ids, ids);
}

/// A stream logs one line for each message, and one more if it fails. `unrestricted` is an authorization header with
/// access to all collections.
async fn streams_are_logged_by_message(channel: &Channel, header: &str, unrestricted: &str) {
    assert_eq!(ingest(channel, header, &["here", "", "there"]).await, None);
    let expected = ["here", "here", "there"].map(|name| format!("INFO key:ann IngestImages {name} OK"));
    assert_eq!(wait_for_sorted_lines(3).await, expected);
    assert_eq!(
        ingest(channel, header, &["here", "elsewhere"]).await,
        Some(Reason::PermissionDenied)
    );
    assert_eq!(
        wait_for_lines(2).await,
        [
            "INFO key:ann IngestImages here OK",
            "INFO key:ann IngestImages elsewhere PERMISSION_DENIED"
        ]
    );

    assert_eq!(
        ingest(channel, unrestricted, &["nothing"]).await,
        Some(Reason::CollectionNotFound)
    );
    assert_eq!(
        wait_for_lines(2).await,
        ["INFO key:bob IngestImages nothing COLLECTION_NOT_FOUND"; 2]
    );
}

/// Cancels a request once its first image has reached a node, and the coordinator has read the messages sent with it.
async fn cancel_in_flight(cluster: &Cluster, call: impl Future) {
    let upserts = || {
        (1..=NODES)
            .map(|id| cluster.control(id).upserts.load(Ordering::SeqCst))
            .sum::<usize>()
    };
    let before = upserts();
    let arrival = async {
        while upserts() == before {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        // The coordinator shares this thread, so sleep repeatedly to let it run.
        for _ in 0..20 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let has_finished = tokio::select! {
        _ = call => true,
        () = arrival => false,
    };
    assert!(!has_finished, "the request finished before it was cancelled");
}

/// Cancelled requests may still take effect, so they must be logged.
async fn cancelled_requests_are_logged(cluster: &Cluster, channel: &Channel, header: &str) {
    let set_delay = |delay| {
        for id in 1..=NODES {
            *cluster.control(id).delay.lock() = delay;
        }
    };
    set_delay(Duration::from_secs(60));

    let mut images = ImageServiceClient::new(channel.clone());
    cancel_in_flight(
        cluster,
        images.upsert_images(with_authorization(upsert_request("here"), Some(header))),
    )
    .await;
    assert_eq!(wait_for_lines(1).await, ["INFO key:ann UpsertImages here CANCELLED"]);
    cancel_in_flight(cluster, ingest(channel, header, &["there", "here"])).await;
    let expected = ["here", "there"].map(|name| format!("INFO key:ann IngestImages {name} CANCELLED"));
    assert_eq!(wait_for_sorted_lines(2).await, expected);
    cancel_in_flight(cluster, ingest(channel, header, &["there", "elsewhere"])).await;
    let expected =
        ["elsewhere PERMISSION_DENIED", "there CANCELLED"].map(|end| format!("INFO key:ann IngestImages {end}"));
    assert_eq!(wait_for_sorted_lines(2).await, expected);
    set_delay(Duration::ZERO);
}

/// The logging of failed writes is rate-limited.
async fn failure_logging_is_rate_limited(channel: &Channel, header: &str) {
    tokio::time::sleep(Duration::from_millis(1100)).await;
    let start = Instant::now();
    for _ in 0..BURST_SIZE {
        let request = pb::CreateCollectionRequest {
            collection: "here".into(),
            ..Default::default()
        };
        let request = with_authorization(request, Some(header));
        CollectionServiceClient::new(channel.clone())
            .create_collection(request)
            .await
            .unwrap_err();
    }

    let max_lines = 21 + (20.0 * start.elapsed().as_secs_f64()) as usize;
    let line_count = take_lines()
        .iter()
        .filter(|line| line["outcome"] == "COLLECTION_EXISTS")
        .count();
    assert!(
        (10..=max_lines).contains(&line_count),
        "{line_count} lines, expected 10 to {max_lines}"
    );
    tokio::time::sleep(Duration::from_millis(1100)).await;
}

/// The logging of an authenticated caller's denied requests is rate-limited.
async fn rejection_logging_is_rate_limited(searches: &mut SearchServiceClient<Channel>, header: &str) {
    let start = Instant::now();
    for _ in 0..BURST_SIZE * 5 {
        let search = pb::SearchRequest {
            collection: "elsewhere".into(),
            ..Default::default()
        };
        searches
            .search(with_authorization(search, Some(header)))
            .await
            .unwrap_err();
    }

    let max_lines = 21 + (20.0 * start.elapsed().as_secs_f64()) as usize;
    let lines = take_lines();
    let is_rejection = |line: &&Line| {
        line["outcome"] == "PERMISSION_DENIED"
            && (&*line["rpc"], &*line["who"], &*line["level"]) == ("Search", "key:ann", "INFO")
    };
    let line_count = lines.iter().filter(is_rejection).count();
    assert!(
        (10..=max_lines).contains(&line_count),
        "{line_count} rejections logged, expected 10 to {max_lines}"
    );

    // Each line reports how many were skipped before it, so only the most recent requests can be unaccounted for.
    let count_requests = |lines: &[Line]| -> u64 {
        let skipped = |line: &Line| line.get("skipped").and_then(|count| count.parse().ok()).unwrap_or(0);
        lines
            .iter()
            .filter(|line| line["rpc"] == "Search")
            .map(|line| 1 + skipped(line))
            .sum()
    };
    let before = count_requests(&lines);
    tokio::time::sleep(Duration::from_millis(200)).await;
    for _ in 0..BURST_SIZE {
        let search = pb::SearchRequest {
            collection: "elsewhere".into(),
            ..Default::default()
        };
        searches
            .search(with_authorization(search, Some(header)))
            .await
            .unwrap_err();
    }
    let after = count_requests(&take_lines());
    assert!(
        before + after >= u64::from(BURST_SIZE) * 5,
        "{before} and {after} of {}",
        BURST_SIZE * 6
    );
}
