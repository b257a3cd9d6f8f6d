//! Tests that every write route is idempotent: a retry has no effect and returns the original response. The routes come
//! from the server's OpenAPI document, so a new route fails this test until it has a case here or is listed as a read.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use omma_integration_tests::client::request_id;
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::ports::free_port;
use omma_proto::v1::{GetClusterStatusResponse, NodeState};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Routes that only read, although their method is not GET.
const READ_ROUTES: [&str; 10] = [
    "POST /v1/collections/{collection}/backup",
    "POST /v1/collections/{collection}/backup/read",
    "POST /v1/collections/{collection}/duplicates/search",
    "POST /v1/collections/{collection}/count",
    "POST /v1/collections/{collection}/embed",
    "POST /v1/collections/{collection}/get",
    "POST /v1/collections/{collection}/list",
    "POST /v1/collections/{collection}/recommend",
    "POST /v1/collections/{collection}/search",
    "POST /v1/collections/{collection}/search/batch",
];

/// Write routes that need no request ID, because they are content-addressed.
const CONTENT_ADDRESSED_ROUTES: [&str; 2] = ["POST /v1/model-files", "PUT /v1/models/{model}"];

/// Routes that need many images or a lost quorum. `learning.rs` and `quorum_loss` repeat them.
const ROUTES_TESTED_ELSEWHERE: [&str; 2] = ["POST /v1/cluster/recover", "POST /v1/collections/{collection}/learn"];

/// Requests are written as "METHOD PATH BODY", with `$` for a name that only this case uses.
struct Case {
    route: &'static str,
    before: &'static [&'static str],
    /// The write that is sent twice.
    write: &'static str,
    /// Requests sent before the retry. Applying the write again would undo them or return a different response.
    between: &'static [&'static str],
}

const CREATE: &str = r#"PUT collections/$ {"vector_space": {"id": "s", "dimension": 2}}"#;
const CREATE_OTHER: &str = r#"PUT collections/$-2 {"vector_space": {"id": "s", "dimension": 2}}"#;
const RESTORE: &str =
    r#"POST collections/$/restore {"metadata": {"collection": {"vector_space": {"id": "s", "dimension": 2}}}}"#;
const BEGIN_RESTORE: &str = r#"POST collections/$/restore {"backup_id": "b", "metadata": {"collection": {"vector_space": {"id": "s", "dimension": 2}}}}"#;
const PUT: &str = r#"PUT collections/$/images/a {"embedding": [1, 0], "attributes": {"v": 1}}"#;
const PUT_NEWER: &str = r#"PUT collections/$/images/a {"embedding": [0, 1], "attributes": {"v": 2}}"#;
const PUT_OTHER: &str = r#"PUT collections/$-2/images/a {"embedding": [0, 1], "attributes": {"v": 2}}"#;
const LOAD: &str = "PUT models/efficientnet-lite0-512 {}";
const ADD: &str = r#"POST collections/$/fields {"field": {"name": "v", "vector_space": {"id": "t", "dimension": 2}}}"#;
const DROP: &str = "DELETE collections/$/fields/v";
/// Adds a background field, whose job never ends. In requests, `JOB` stands for the collection's newest job.
const ADD_BACKGROUND_FIELD: &str =
    r#"POST collections/$/fields {"field": {"model": "efficientnet-lite0", "background": true}}"#;
const PAUSE: &str = "POST jobs/JOB/pause";
const RESUME: &str = "POST jobs/JOB/resume";
const SUBSCRIBE: &str = r#"PUT collections/$/subscriptions/s {"embedding": [1, 0], "min_score": 0}"#;
const UNSUBSCRIBE: &str = "DELETE collections/$/subscriptions/s";
const DELETE: &str = "DELETE collections/$";
const UNDELETE: &str = "POST deleted-collections/$/undelete {}";
const REMOVE: &str = "DELETE collections/$/images/a";
const PUT_COPY: &str = r#"PUT collections/$/images/b {"embedding": [1, 0]}"#;
const FIND: &str = "POST collections/$/duplicates {}";
const CREATE_WIDER: &str = r#"PUT collections/$-2 {"vector_space": {"id": "w", "dimension": 3}}"#;
const ALIAS: &str = r#"PUT aliases/$-live {"collection": "$"}"#;
const SWITCH: &str = r#"PUT aliases/$-live {"collection": "$-2"}"#;

/// The routes and requests that write images. Each is also tested through an alias that is switched before the retry.
const IMAGE_WRITES: [(&str, &str); 10] = [
    (
        "POST /v1/collections/{collection}/restore/images",
        r#"POST collections/$/restore/images {"images": [{"id": "a", "values": [{"field": "default", "value": "CggAAIA/AAAAAA=="}]}]}"#,
    ),
    (
        "PUT /v1/collections/{collection}/images/{id}",
        r#"PUT collections/$/images/a {"embedding": [1, 1]}"#,
    ),
    (
        "POST /v1/collections/{collection}/images",
        r#"POST collections/$/images {"images": [{"id": "a", "embedding": [1, 1]}]}"#,
    ),
    (
        "POST /v1/collections/{collection}/ingest",
        r#"POST collections/$/ingest {"id": "a", "embedding": [1, 1]}"#,
    ),
    (
        "PATCH /v1/collections/{collection}/images/{id}",
        r#"PATCH collections/$/images/a {"set": {"v": 7}}"#,
    ),
    (
        "POST /v1/collections/{collection}/update",
        r#"POST collections/$/update {"updates": [{"id": "a", "remove": ["v"], "condition": "v = 2"}]}"#,
    ),
    (
        "POST /v1/collections/{collection}/update-matching",
        r#"POST collections/$/update-matching {"filter": "v > 0", "set": {"v": 7}}"#,
    ),
    (
        "DELETE /v1/collections/{collection}/images/{id}",
        "DELETE collections/$/images/a",
    ),
    (
        "POST /v1/collections/{collection}/delete",
        r#"POST collections/$/delete {"ids": ["a"]}"#,
    ),
    (
        "POST /v1/collections/{collection}/delete-matching",
        r#"POST collections/$/delete-matching {"filter": "v > 0"}"#,
    ),
];

/// `NODE` is a node without replicas, `SPARE` a drained one.
#[rustfmt::skip]
const OTHER_WRITES: &[Case] = &[
    Case { route: "POST /v1/collections/{collection}/duplicates", before: &[CREATE, PUT], write: FIND, between: &[PUT_COPY] },
    Case { route: "POST /v1/collections/{collection}/duplicates/decisions", before: &[CREATE, PUT, PUT_COPY, FIND],
        write: r#"POST collections/$/duplicates/decisions {"hide": ["b"]}"#, between: &[REMOVE] },
    Case { route: "POST /v1/collections/{collection}/delete-matching", before: &[CREATE, PUT],
        write: r#"POST collections/$/delete-matching {"filter": "not v = 2"}"#, between: &[PUT_COPY] },
    Case { route: "PUT /v1/collections/{collection}/subscriptions/{subscription}", before: &[CREATE, PUT],
        write: r#"PUT collections/$/subscriptions/s {"image_id": "a", "min_score": 0}"#, between: &[REMOVE] },
    Case { route: "POST /v1/collections/{collection}/restore/finish", before: &[BEGIN_RESTORE],
        write: r#"POST collections/$/restore/finish {"backup_id": "b"}"#, between: &[BEGIN_RESTORE] },
    Case { route: "POST /v1/collections/{collection}/restore", before: &[], write: RESTORE, between: &["DELETE collections/$"] },
    Case { route: "PUT /v1/collections/{collection}/subscriptions/{subscription}", before: &[CREATE], write: SUBSCRIBE, between: &[UNSUBSCRIBE] },
    Case { route: "DELETE /v1/collections/{collection}/subscriptions/{subscription}", before: &[CREATE, SUBSCRIBE], write: UNSUBSCRIBE, between: &[SUBSCRIBE] },
    Case { route: "POST /v1/collections/{collection}/fields", before: &[CREATE], write: ADD, between: &[DROP] },
    Case { route: "DELETE /v1/collections/{collection}/fields/{field}", before: &[CREATE, ADD], write: DROP, between: &[ADD] },
    Case { route: "POST /v1/jobs/{job_id}/pause", before: &[CREATE, ADD_BACKGROUND_FIELD], write: PAUSE, between: &[RESUME] },
    Case { route: "POST /v1/jobs/{job_id}/resume", before: &[CREATE, ADD_BACKGROUND_FIELD, PAUSE], write: RESUME, between: &[PAUSE] },
    Case { route: "POST /v1/jobs/{job_id}/cancel", before: &[CREATE, ADD_BACKGROUND_FIELD], write: "POST jobs/JOB/cancel", between: &[] },
    Case { route: "DELETE /v1/models/{model}", before: &[LOAD], write: "DELETE models/efficientnet-lite0-512", between: &[LOAD] },
    Case { route: "PUT /v1/collections/{collection}", before: &[], write: CREATE, between: &["DELETE collections/$"] },
    Case { route: "PATCH /v1/collections/{collection}", before: &[CREATE], write: r#"PATCH collections/$ {"expiry_attribute": "a"}"#,
        between: &[r#"PATCH collections/$ {"expiry_attribute": "b"}"#] },
    Case { route: "DELETE /v1/collections/{collection}", before: &[CREATE], write: "DELETE collections/$", between: &[CREATE, PUT] },
    Case { route: "POST /v1/deleted-collections/{collection}/undelete", before: &[CREATE, DELETE], write: UNDELETE, between: &[DELETE] },
    Case { route: "DELETE /v1/deleted-collections/{collection}", before: &[CREATE, DELETE], write: "DELETE deleted-collections/$", between: &[CREATE, PUT] },
    Case { route: "PUT /v1/aliases/{alias}", before: &[CREATE, CREATE_OTHER], write: ALIAS, between: &[SWITCH] },
    Case { route: "DELETE /v1/aliases/{alias}", before: &[CREATE, ALIAS], write: "DELETE aliases/$-live", between: &[ALIAS] },
    Case { route: "POST /v1/cluster/erasures", before: &[], write: "POST cluster/erasures", between: &["POST cluster/erasures"] },
    Case { route: "POST /v1/cluster/moves/pause", before: &[], write: "POST cluster/moves/pause", between: &["POST cluster/moves/resume"] },
    // Moves stay paused from here on, so that nothing changes by itself.
    Case { route: "POST /v1/cluster/moves/resume", before: &[], write: "POST cluster/moves/resume", between: &["POST cluster/moves/pause"] },
    Case { route: "PUT /v1/cluster/group-count", before: &[], write: r#"PUT cluster/group-count {"group_count": 5}"#,
        between: &[r#"PUT cluster/group-count {"group_count": 2}"#] },
    Case { route: "PUT /v1/cluster/replication-factor", before: &[],
        write: r#"PUT cluster/replication-factor {"replication_factor": 2}"#,
        between: &[r#"PUT cluster/replication-factor {"replication_factor": 1}"#] },
    Case { route: "DELETE /v1/cluster/nodes/{node}", before: &[], write: "DELETE cluster/nodes/SPARE", between: &[] },
    Case { route: "POST /v1/cluster/nodes/{node}/drain", before: &[], write: "POST cluster/nodes/NODE/drain",
        between: &["POST cluster/nodes/NODE/undrain"] },
    Case { route: "POST /v1/cluster/nodes/{node}/undrain", before: &[], write: "POST cluster/nodes/NODE/undrain",
        between: &["POST cluster/nodes/NODE/drain"] },
];

/// The ways to upsert the image `n`. `IMAGE` is a placeholder for its JSON members.
const UPSERT_TEMPLATES: [&str; 3] = [
    "PUT collections/$-live/images/n {IMAGE}",
    r#"POST collections/$-live/images {"images": [{"id": "n", IMAGE}]}"#,
    r#"POST collections/$-live/ingest {"id": "n", IMAGE}"#,
];

struct Api {
    cluster: Cluster,
    http: Client<HttpConnector, Full<Bytes>>,
    address: String,
}

impl Api {
    /// Sends a request; returns its status and its response, without the session token.
    async fn send(&self, request: &str, name: &str, key: &str) -> Result<(u16, Value)> {
        if request.contains("JOB") {
            let (_, jobs) = Box::pin(self.send("GET jobs?collection=$", name, "")).await?;
            return Box::pin(self.send(
                &request.replace("JOB", &jobs["jobs"][0]["job_id"].to_string()),
                name,
                key,
            ))
            .await;
        }
        let request = request
            .replace('$', name)
            .replace("NODE", self.cluster.shard_address(1)?);
        let request = request.replace("SPARE", self.cluster.shard_address(2)?);
        let mut parts = request.splitn(3, ' ');
        let [method, path, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
        let request = http::Request::builder()
            .method(method)
            .uri(format!("http://{}/v1/{path}", self.address));
        let request = request
            .header("Idempotency-Key", key)
            .body(Full::new(body.to_owned().into()))?;
        let (head, body) = self.http.request(request).await?.into_parts();
        let mut response: Value = serde_json::from_slice(&body.collect().await?.to_bytes())?;
        response
            .as_object_mut()
            .and_then(|response| response.remove("session_token"));
        Ok((head.status.as_u16(), response))
    }

    async fn send_all(&self, requests: &[&str], name: &str) -> Result<()> {
        for request in requests {
            let (mut status, mut response) = self.send(request, name, "").await?;
            let deadline = tokio::time::Instant::now() + TIMEOUT;
            while *request == LOAD && status == 200 && response["model"].is_null() {
                ensure!(tokio::time::Instant::now() < deadline, "{request}: {response}");
                tokio::time::sleep(Duration::from_millis(50)).await;
                (status, response) = self.send(request, name, "").await?;
            }
            ensure!(status == 200, "{request}: {response}");
            self.finish_job(request, &response).await?;
        }
        Ok(())
    }

    /// Waits for the job that a request has started, which could still change what comes next.
    async fn finish_job(&self, request: &str, response: &Value) -> Result<()> {
        let job = if request == FIND { response } else { &response["job"] };
        if let Some(job_id) = job["job_id"].as_u64() {
            self.cluster.client()?.wait_for_job(job_id, TIMEOUT).await?;
        }
        Ok(())
    }

    /// Returns a snapshot of all state that the cases can change.
    async fn state(&self, name: &str) -> Result<Value> {
        let status = self.cluster.status().await?;
        let active = status
            .nodes
            .iter()
            .filter(|node| node.state() == NodeState::Active)
            .map(|node| node.node_id);
        let mut state = vec![json!([
            status.moves_paused,
            status.target_group_count,
            status.replication_factor,
            active.collect::<Vec<_>>()
        ])];
        let (_, jobs) = self.send("GET jobs", name, "").await?;
        state.extend(
            jobs["jobs"]
                .as_array()
                .context("no jobs")?
                .iter()
                .map(|job| json!([job["job_id"], job["state"] == "paused"])),
        );
        let collection_reads = [
            "GET collections/$/images",
            "GET collections/$-2/images",
            "GET collections/$/subscriptions",
        ];
        for read in ["GET aliases", "GET models"].into_iter().chain(collection_reads) {
            state.push(self.send(read, name, "").await?.1);
        }
        // Omit collections that a background job may still change.
        let (_, mut collections) = self.send("GET collections", name, "").await?;
        let entries = collections["collections"].as_array_mut().context("no collections")?;
        entries.retain(|collection| collection["fields"][1]["background"] != true);
        state.push(collections);
        Ok(state.into())
    }

    /// Sends `write` twice, and returns a description of the problem if it is not idempotent.
    async fn repeat(&self, before: &[&str], write: &str, between: &[&str]) -> Result<Option<String>> {
        let name = &request_id();
        let key = &request_id();
        self.send_all(before, name).await?;
        let first = self.send(write, name, key).await?;
        ensure!(first.0 == 200 && first.1.get("error").is_none(), "{write}: {first:?}");
        ensure!(
            !write.contains("find_duplicates") || first.1.to_string().contains("identical"),
            "{write}: {first:?}"
        );
        self.finish_job(write, &first.1).await?;
        self.send_all(between, name).await?;
        let state = self.state(name).await?;
        let second = self.send(write, name, key).await?;
        if self.state(name).await? != state {
            return Ok(Some(format!("{write}: had a second effect after {between:?}")));
        }
        Ok((second != first).then(|| format!("{write}: returned {first:?}, and then {second:?}")))
    }
}

async fn start() -> Result<Api> {
    let address = format!("127.0.0.1:{}", free_port()?);
    let options = ClusterOptions {
        groups: 2,
        replication: 1,
        ..ClusterOptions::named("repeated_writes")
    };

    let cluster = Cluster::start(options.coordinator_flags(&["--http", &address])).await?;
    let api = Api {
        cluster,
        http: Client::builder(TokioExecutor::new()).build_http(),
        address,
    };
    api.send_all(&["POST cluster/nodes/SPARE/drain"], "").await?;
    let is_drained = async |_: &Cluster, status: GetClusterStatusResponse| {
        ensure!(
            status.nodes.iter().any(|node| node.state() == NodeState::Drained),
            "no node is drained"
        );
        Ok(())
    };
    api.cluster.wait_until("a drained node", TIMEOUT, is_drained).await?;
    Ok(api)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_that_writes_takes_effect_once() -> Result<()> {
    let api = start().await?;
    let (_, openapi) = api.send("GET openapi.json", "", "").await?;
    let mut problems = Vec::new();
    for (path, methods) in openapi["paths"].as_object().context("no paths")? {
        for method in methods
            .as_object()
            .context("no methods")?
            .keys()
            .filter(|method| *method != "get")
        {
            let route = format!("{} {path}", method.to_uppercase());
            let mut known = IMAGE_WRITES
                .iter()
                .map(|case| case.0)
                .chain(OTHER_WRITES.iter().map(|case| case.route))
                .chain(READ_ROUTES)
                .chain(ROUTES_TESTED_ELSEWHERE)
                .chain(CONTENT_ADDRESSED_ROUTES);
            ensure!(known.any(|known| known == route), "{route} has no case");
        }
    }

    for (_, write) in IMAGE_WRITES {
        problems.extend(api.repeat(&[CREATE, PUT], write, &[PUT_NEWER]).await?);
        let before = [CREATE, CREATE_OTHER, PUT, PUT_OTHER, ALIAS];
        let write = write.replace('$', "$-live");
        problems.extend(api.repeat(&before, &write, &[PUT_NEWER, SWITCH]).await?);
    }

    for upsert in UPSERT_TEMPLATES {
        let write = upsert.replace(
            "IMAGE",
            r#""embedding": [1, 0], "embeddings": {"v": [0, 1]}, "find_duplicates": true"#,
        );
        for between in [&[REMOVE, PUT_COPY][..], &[DROP], &[CREATE_WIDER, SWITCH]] {
            problems.extend(api.repeat(&[CREATE, ADD, PUT, ALIAS], &write, between).await?);
        }
    }

    for Case {
        before, write, between, ..
    } in OTHER_WRITES
    {
        problems.extend(api.repeat(before, write, between).await?);
        if before.contains(&CREATE) && write.contains("collections/$/") {
            problems.extend(api.repeat(before, write, &[DELETE]).await?);
        }
    }
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    check_key_reuse_is_rejected(&api).await
}

async fn check_key_reuse_is_rejected(api: &Api) -> Result<()> {
    let name = &request_id();
    let key = &request_id();
    api.send(CREATE, name, key).await?;
    let (status, response) = api.send("DELETE collections/$", name, key).await?;
    ensure!(
        status == 400 && response["error"]["fields"][0]["field"] == "Idempotency-Key",
        "{response}"
    );

    // Replaying the original response would report an image that the new collection does not have.
    api.send(PUT, name, key).await?;
    api.send_all(&["DELETE collections/$", CREATE], name).await?;
    ensure!(
        api.send(PUT, name, key).await?.0 == 400,
        "a retry reached another collection"
    );

    for (_, write) in IMAGE_WRITES {
        ensure!(
            api.send(write, name, "not a key").await?.0 == 400,
            "{write} ignores an invalid key"
        );
    }
    Ok(())
}
