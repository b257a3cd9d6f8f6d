//! Tests the REST API of `omma serve`, with the kinds of requests that curl and the web UI send.

mod models;
mod pagination;

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use omma_client::Omma;
use omma_integration_tests::folders::{binary, target_folder};
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::process::Process;
use omma_integration_tests::runtime::onnxruntime;
use omma_integration_tests::watchdog::Watchdog;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

const TIMEOUT: Duration = Duration::from_secs(60);

struct RestClient {
    http: Client<HttpConnector, Full<Bytes>>,
    port: u16,
    grpc_port: u16,
    /// The OpenAPI document that responses are validated against. Null until it has been fetched.
    openapi: Value,
}

impl RestClient {
    async fn send(
        &self,
        method: Method,
        path: &str,
        content_type: &str,
        body: impl Into<Bytes>,
    ) -> Result<Response<Bytes>> {
        let request = Request::builder()
            .method(method)
            .uri(format!("http://127.0.0.1:{}{path}", self.port));
        let request = request
            .header(header::CONTENT_TYPE, content_type)
            .body(Full::new(body.into()))?;
        let (head, body) = self.http.request(request).await?.into_parts();
        Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
    }

    /// Sends a JSON request, or one without a body if `body` is null. Fails unless the response has the expected
    /// `status` and matches its schema.
    async fn json(&self, status: u16, method: Method, path: &str, body: Value) -> Result<Value> {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let response = self.send(method.clone(), path, "application/json", body).await?;
        ensure!(
            response.status().as_u16() == status,
            "{path}: {} {:?}",
            response.status(),
            response.body()
        );

        let value = serde_json::from_slice(response.body())?;
        if status == 200 && !self.openapi.is_null() {
            let schema = self.schema(&method, path)?;
            validate(&self.openapi, schema, &value)
                .map_err(|location| anyhow!("{path}: {location} does not match the schema: {value}"))?;
        }
        Ok(value)
    }

    /// Sends a GET request that must succeed, and returns its JSON response.
    async fn get(&self, path: &str) -> Result<Value> {
        self.json(200, Method::GET, path, Value::Null).await
    }

    /// Polls `path` until the response satisfies `is_expected`.
    async fn poll_until(&self, path: &str, is_expected: impl Fn(&Value) -> bool) -> Result<Value> {
        let start = Instant::now();
        loop {
            let response = self.get(path).await?;
            if is_expected(&response) {
                return Ok(response);
            }
            ensure!(start.elapsed() < TIMEOUT, "timed out polling {path}: {response}");
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns the schema of a route's successful response.
    fn schema(&self, method: &Method, path: &str) -> Result<&Value> {
        let path = path.split('?').next().unwrap_or_default();
        let is_template = |template: &str| {
            let parts = path.split('/').collect::<Vec<_>>();
            let template = template.split('/').collect::<Vec<_>>();
            parts.len() == template.len() && parts.iter().zip(template).all(|(a, b)| *a == b || b.starts_with('{'))
        };

        let paths = self.openapi["paths"].as_object().context("no paths")?;
        let method = method.as_str().to_lowercase();
        let entry = paths
            .iter()
            .find(|(template, route)| is_template(template) && !route[&method].is_null());
        let (_, route) = entry.with_context(|| format!("{method} {path} is not described"))?;
        Ok(&route[&method]["responses"]["200"]["content"]["application/json"]["schema"])
    }

    async fn upsert(&self, id: &str, query: &str, content: &Bytes) -> Result<Value> {
        let path = format!("/v1/collections/samples/images/{id}?{query}");
        let response = self.send(Method::PUT, &path, "image/jpeg", content.clone()).await?;
        ensure!(response.status() == StatusCode::OK, "{id}: {:?}", response.body());
        Ok(serde_json::from_slice(response.body())?)
    }
}

/// Validates a value against its schema. The error is the path of the mismatch.
fn validate(document: &Value, schema: &Value, value: &Value) -> Result<(), String> {
    if let Some(definition) = schema["$ref"]
        .as_str()
        .and_then(|reference| document.pointer(&reference[1..]))
    {
        return validate(document, definition, value);
    }
    if let Some(alternatives) = schema["anyOf"].as_array().or(schema["oneOf"].as_array()) {
        return alternatives
            .iter()
            .map(|schema| validate(document, schema, value))
            .reduce(Result::or)
            .unwrap_or(Ok(()));
    }

    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(n) if n.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let has_type = |kind: &str| {
        schema["type"] == kind
            || schema["type"]
                .as_array()
                .is_some_and(|types| types.iter().any(|t| t == kind))
    };
    if !(has_type(kind) || kind == "integer" && has_type("number")) {
        return Err(format!("the {kind}"));
    }

    for item in value.as_array().into_iter().flatten() {
        validate(document, &schema["items"], item).map_err(|location| format!("[].{location}"))?;
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        let field_schema = schema["properties"]
            .get(name)
            .unwrap_or(&schema["additionalProperties"]);
        validate(document, field_schema, field).map_err(|location| format!("{name}.{location}"))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn images_can_be_stored_and_searched_over_http() -> Result<()> {
    let run_folder = target_folder()?
        .join("cluster-data")
        .join(format!("rest-{}", std::process::id()));
    std::fs::create_dir_all(&run_folder)?;
    let _watchdog = Watchdog::start(&run_folder)?;
    let port = free_port()?;
    let grpc_port = free_port()?;
    let arguments = [
        ("--data", run_folder.join("data").display().to_string()),
        ("--listen", format!("127.0.0.1:{grpc_port}")),
        ("--shard-listen", format!("127.0.0.1:{}", free_port()?)),
        ("--http", format!("127.0.0.1:{port}")),
        ("--onnxruntime", onnxruntime().await?.display().to_string()),
    ];
    let arguments = arguments
        .into_iter()
        .flat_map(|(flag, value)| [flag.to_owned(), value])
        .collect();
    let arguments = [vec!["serve".to_owned()], arguments].concat();
    let process = Process::new(
        "rest".to_owned(),
        binary("omma")?,
        arguments,
        run_folder.join("rest.log"),
        &run_folder,
    );
    process.start()?;

    let start = Instant::now();
    while !process.log()?.contains(&format!("web UI at http://127.0.0.1:{port}")) {
        ensure!(
            process.exit_status().is_none() && start.elapsed() < TIMEOUT,
            "{}",
            process.log_tail(2_000)
        );
        sleep(Duration::from_millis(20)).await;
    }

    let mut rest = RestClient {
        http: Client::builder(TokioExecutor::new()).build_http(),
        port,
        grpc_port,
        openapi: Value::Null,
    };
    rest.openapi = rest.get("/v1/openapi.json").await?;

    write_and_search(&rest).await.with_context(|| process.log_tail(2_000))?;
    forms_and_streams(&rest)
        .await
        .with_context(|| process.log_tail(2_000))?;
    cluster(&rest).await?;
    invalid_requests(&rest).await?;
    web_ui(&rest).await?;
    models::check(&rest).await.with_context(|| process.log_tail(2_000))?;
    crate::nginx::check(port, &run_folder).await?;
    process.terminate(Duration::from_secs(20))
}

async fn write_and_search(rest: &RestClient) -> Result<()> {
    const COLLECTION_PATH: &str = "/v1/collections/samples";
    let collection = rest.json(200, Method::PUT, COLLECTION_PATH, Value::Null).await?;
    ensure!(
        collection["name"] == "samples" && collection["vector_space"]["dimension"].as_u64() > Some(0),
        "{collection}"
    );
    rest.json(409, Method::PUT, COLLECTION_PATH, Value::Null).await?;

    let first_file = jpeg(&draw(1, 300, 200), 90)?;
    let second_file = jpeg(&draw(2, 300, 200), 90)?;
    let result = rest
        .upsert("a%2Fb%20%231.jpg", "price=5&color=red&consistency=any", &first_file)
        .await?;
    ensure!(
        result["id"] == "a/b #1.jpg" && result["effect"] == "created" && result["session_token"].is_string(),
        "{result}"
    );
    rest.upsert("%3Cscript%3E", "price=50&color=red", &second_file).await?;

    let search =
        format!("{COLLECTION_PATH}/search?k=5&include_attributes=true&filter=color%3D'red'%20and%20price%3C10");
    let response = rest
        .send(Method::POST, &search, "image/jpeg", second_file.clone())
        .await?;
    let results: Value = serde_json::from_slice(response.body())?;
    let hits = results["hits"].as_array().with_context(|| results.to_string())?;
    ensure!(hits.len() == 1 && hits[0]["id"] == "a/b #1.jpg", "{results}");
    ensure!(
        hits[0]["attributes"] == json!({ "color": "red", "price": 5 }),
        "{results}"
    );
    ensure!(
        results["coverage"]["successful_groups"] == 1 && results["timings"]["total"].as_f64() > Some(0.0),
        "{results}"
    );
    let similar = rest
        .get(&format!("{COLLECTION_PATH}/search?image_id=%3Cscript%3E"))
        .await?;
    ensure!(similar["hits"][0]["id"] == "a/b #1.jpg", "{similar}");

    let image = rest.get(&format!("{COLLECTION_PATH}/images/a%2Fb%20%231.jpg")).await?;
    ensure!(image["content_digest"].as_str().map(str::len) == Some(64), "{image}");

    let etag = format!("{}", image["etag"]);
    for (method, (name, value), path, status) in [
        ("PUT", ("If-None-Match", "*"), "/a%2Fb%20%231.jpg?price=6", 412),
        ("PUT", ("If-Match", "*"), "/a%2Fb%20%231.jpg?price=6", 400),
        ("PUT", ("Accept", "*/*"), "/a%2Fb%20%231.jpg?if_absent=true", 400),
        ("PUT", ("If-Match", &etag), "/a%2Fb%20%231.jpg?price=6", 200),
        ("PUT", ("If-Match", &etag), "/a%2Fb%20%231.jpg?price=6", 412),
        ("DELETE", ("If-Match", &etag), "/a%2Fb%20%231.jpg", 412),
        ("DELETE", ("If-None-Match", "*"), "/a%2Fb%20%231.jpg", 400),
    ] {
        let uri = format!("http://127.0.0.1:{}{COLLECTION_PATH}/images{path}", rest.port);
        let request = Request::builder().method(method).uri(uri).header(name, value);
        let response = rest
            .http
            .request(request.body(Full::new(if method == "PUT" {
                first_file.clone()
            } else {
                Bytes::new()
            }))?)
            .await?;
        ensure!(
            response.status() == status,
            "{method} {path}, {name}: {value}: {response:?}"
        );
    }
    rest.upsert("a%2Fb%20%231.jpg", "price=5&color=red", &first_file)
        .await?;

    let thumbnail = format!("{COLLECTION_PATH}/images/a%2Fb%20%231.jpg/thumbnail?consistency=any");
    let response = rest.send(Method::GET, &thumbnail, "", "").await?;
    ensure!(
        response.headers()[header::CONTENT_TYPE] == "image/jpeg" && response.body().starts_with(b"\xff\xd8"),
        "{response:?}"
    );
    ensure!(response.headers().contains_key(header::ETAG));
    let ids = json!({ "ids": ["<script>", "x"], "include_thumbnail": true });
    let batch = rest
        .json(200, Method::POST, &format!("{COLLECTION_PATH}/get"), ids)
        .await?;
    ensure!(
        batch["images"].as_array().map(Vec::len) == Some(1) && batch["images"][0]["id"] == "<script>",
        "{batch}"
    );
    ensure!(
        batch["images"][0]["thumbnail"]
            .as_str()
            .is_some_and(|jpeg| jpeg.starts_with("/9j/")),
        "{batch}"
    );

    pagination::check(rest, COLLECTION_PATH).await?;
    text_search_and_filters(rest, COLLECTION_PATH).await?;
    colors(rest, COLLECTION_PATH).await?;

    let deletion = rest
        .json(
            200,
            Method::DELETE,
            &format!("{COLLECTION_PATH}/images/%3Cscript%3E"),
            Value::Null,
        )
        .await?;
    ensure!(deletion["deleted_count"] == 1, "{deletion}");
    let collection = rest.get(COLLECTION_PATH).await?;
    ensure!(
        collection["image_count"] == 1 && collection["thumbnail_bytes"].as_u64() > Some(0),
        "{collection}"
    );
    Ok(())
}

async fn text_search_and_filters(rest: &RestClient, collection: &str) -> Result<()> {
    let results = rest
        .get(&format!("{collection}/search?text=a+quokka+and+a+cat"))
        .await?;
    ensure!(
        results["hits"].as_array().map(Vec::len) == Some(2) && results["unknown_words"] == json!(["quokka"]),
        "{results}"
    );
    ensure!(
        results["hits"][0]["relevance"]
            .as_f64()
            .is_some_and(|relevance| relevance < 0.5),
        "{results}"
    );
    let results = rest
        .get(&format!("{collection}/search?text=cat&min_relevance=0.5"))
        .await?;
    ensure!(results["hits"] == json!([]), "no drawing shows a cat");

    let targets = json!([{ "image_id": "<script>" }, { "text": "cat", "weight": -0.5 }]);
    let query = json!({ "targets": targets, "group_by": "color" });
    let results = rest
        .json(200, Method::POST, &format!("{collection}/search"), query)
        .await?;
    ensure!(
        results["hits"].as_array().map(Vec::len) == Some(1) && results["hits"][0]["id"] == "a/b #1.jpg",
        "{results}"
    );

    rest.upsert("blue", "price=7&color=blue", &jpeg(&draw(3, 300, 200), 90)?)
        .await?;
    let page = rest
        .get(&format!("{collection}/images?order_by=-price&page_size=2"))
        .await?;
    ensure!(
        page["images"][0]["id"] == "<script>" && page["images"][1]["id"] == "blue",
        "{page}"
    );
    let next = page["next_page_token"].as_str().unwrap_or_default();
    let next = format!("{collection}/images?order_by=-price&page_size=2&page_token={next}");
    let page = rest.get(&next).await?;
    ensure!(
        page["images"][0]["id"] == "a/b #1.jpg" && page["next_page_token"] == "",
        "{page}"
    );

    let counts = rest.get(&format!("{collection}/count?attributes=color")).await?;
    let red = json!({ "value": "red", "image_count": 2 });
    ensure!(
        counts["image_count"] == 3 && counts["attributes"]["color"]["values"][0] == red,
        "{counts}"
    );

    let filter = json!({ "filter": "color = 'blue'" });
    let deletion = rest
        .json(200, Method::POST, &format!("{collection}/delete-matching"), filter)
        .await?;
    ensure!(deletion["job"]["kind"] == "delete_matching", "{deletion}");
    let job = rest
        .poll_until(&format!("/v1/jobs/{}", deletion["job"]["job_id"]), |job| {
            job["state"] == "done"
        })
        .await?;
    ensure!(job["done_count"] == 1 && job["session_token"].is_string(), "{job}");
    rest.json(400, Method::POST, &format!("{collection}/delete-matching"), Value::Null)
        .await?;

    let typo_filter = "filter=price%3C90%20and%20colur%3D1";
    for (method, path, body) in [
        (
            Method::POST,
            "delete-matching",
            json!({ "filter": "price < 90 and colur = 1" }),
        ),
        (Method::GET, &format!("images?{typo_filter}"), Value::Null),
        (Method::GET, &format!("count?{typo_filter}"), Value::Null),
        (
            Method::GET,
            &format!("search?image_id=%3Cscript%3E&{typo_filter}"),
            Value::Null,
        ),
    ] {
        let response = rest.json(200, method, &format!("{collection}/{path}"), body).await?;
        ensure!(response["unknown_attributes"] == json!(["colur"]), "{response}");
    }
    Ok(())
}

/// Checks that a color name finds images of that color, even though the embeddings do not encode color.
async fn colors(rest: &RestClient, collection: &str) -> Result<()> {
    let tinted_jpeg = |dominant_channel: usize| {
        let mut image = draw(7, 300, 200);
        let tint = |value: u8, channel| {
            if channel == dominant_channel {
                130 + value / 2
            } else {
                value / 5
            }
        };
        for pixel in image.pixels_mut() {
            pixel.0 = [0, 1, 2].map(|channel| tint(pixel.0[channel], channel));
        }
        jpeg(&image, 90)
    };
    for (id, dominant_channel) in [("red-one", 0), ("green-one", 1)] {
        rest.upsert(id, "", &tinted_jpeg(dominant_channel)?).await?;
    }

    for (text, id) in [("red", "red-one"), ("dark+green", "green-one")] {
        let filter = "not+exists(color)";
        let search = format!("{collection}/search?text={text}&filter={filter}&text_weight=0");
        let results = rest.get(&search).await?;
        ensure!(
            results["hits"][0]["id"] == id && results["hits"].as_array().map(Vec::len) == Some(1),
            "{text}: {results}"
        );
        ensure!(
            results["hits"][0]["score"] == 1.0,
            "only images with the color are found: {results}"
        );
        ensure!(
            results["hits"][0]["attributes"] == json!({}),
            "internal attributes must not be returned: {results}"
        );
    }

    let filter = "omma.colors+%3D+'red'+and+not+exists(color)";
    let red = rest.get(&format!("{collection}/count?filter={filter}")).await?;
    ensure!(red["image_count"] == 1, "{red}");
    for id in ["red-one", "green-one"] {
        rest.json(200, Method::DELETE, &format!("{collection}/images/{id}"), Value::Null)
            .await?;
    }
    Ok(())
}

async fn forms_and_streams(rest: &RestClient) -> Result<()> {
    const COLLECTION_PATH: &str = "/v1/collections/samples";
    let form = |fields: &[(&str, &str, &[u8])]| {
        let field = |(name, file, data): &(&str, &str, &[u8])| {
            let file = if file.is_empty() {
                String::new()
            } else {
                format!("; filename=\"{file}\"")
            };
            [
                format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"{file}\r\n\r\n").as_bytes(),
                data,
                b"\r\n",
            ]
            .concat()
        };
        [fields.iter().flat_map(field).collect::<Vec<_>>(), b"--x--\r\n".to_vec()].concat()
    };

    let content_type = "multipart/form-data; boundary=x";
    let first_file = jpeg(&draw(11, 300, 200), 90)?;
    let second_file = jpeg(&draw(12, 300, 200), 90)?;
    let upload = form(&[
        ("content", "one.jpg", &first_file),
        ("content", "two.jpg", &second_file),
        ("price", "", b"5"),
        ("attributes", "", br#"{"size": 7}"#),
    ]);
    let response = rest
        .send(Method::POST, &format!("{COLLECTION_PATH}/images"), content_type, upload)
        .await?;
    let body: Value = serde_json::from_slice(response.body())?;
    ensure!(
        body["results"][1] == json!({ "id": "two.jpg", "effect": "created" }),
        "{body}"
    );

    let query = form(&[
        ("image", "query.jpg", &second_file),
        ("k", "", b"1"),
        ("filter", "", b"price = 5 and size = 7"),
    ]);
    let response = rest
        .send(Method::POST, &format!("{COLLECTION_PATH}/search"), content_type, query)
        .await?;
    let results: Value = serde_json::from_slice(response.body())?;
    ensure!(
        results["hits"].as_array().map(Vec::len) == Some(1) && results["hits"][0]["id"] == "two.jpg",
        "{results}"
    );

    let embedding = rest
        .get(&format!("{COLLECTION_PATH}/images/one.jpg?include_embeddings=true"))
        .await?;
    let image = |id: &str| json!({ "id": id, "embedding": embedding["embeddings"]["efficientnet-lite0"] });
    let lines = format!(
        "{}\n\n{{\"id\": \"bad\", \"content\": \"!\"}}\n{}\n{}",
        image("three"),
        image(""),
        image("four")
    );
    let response = rest
        .send(
            Method::POST,
            &format!("{COLLECTION_PATH}/ingest"),
            "application/x-ndjson",
            lines,
        )
        .await?;
    let lines: Vec<Value> = response
        .body()
        .split(|b| *b == b'\n')
        .filter_map(|line| serde_json::from_slice(line).ok())
        .collect();
    let effect = |line: u64| {
        lines
            .iter()
            .find(|response| response["line"] == line)
            .map(|response| &response["effect"])
    };
    ensure!(
        lines.len() == 4 && effect(1) == Some(&json!("created")) && effect(5) == effect(1),
        "{lines:?}"
    );
    ensure!(
        effect(3) == Some(&Value::Null) && effect(4) == Some(&Value::Null),
        "{lines:?}"
    );
    ensure!(
        lines
            .iter()
            .any(|response| response["line"] == 3 && response["id"] == "bad"),
        "{lines:?}"
    );

    let ids = json!({ "ids": ["one.jpg", "two.jpg", "three", "four"] });
    let deletion = rest
        .json(200, Method::POST, &format!("{COLLECTION_PATH}/delete"), ids)
        .await?;
    ensure!(deletion["deleted_count"] == 4, "{deletion}");
    Ok(())
}

async fn cluster(rest: &RestClient) -> Result<()> {
    let status = rest.get("/v1/cluster").await?;
    ensure!(status["nodes"][0]["reachable"] == true, "{status}");
    let requests = status["requests"].as_array().context("no requests")?;
    ensure!(
        requests
            .iter()
            .any(|r| r["rpc"] == "SearchService/Search" && r["count"].as_u64() > Some(0)),
        "{status}"
    );

    rest.json(200, Method::POST, "/v1/cluster/moves/pause", Value::Null)
        .await?;
    let moves = rest.get("/v1/cluster/moves").await?;
    ensure!(moves["paused"] == true && moves["moves"] == json!([]), "{moves}");
    rest.json(200, Method::POST, "/v1/cluster/moves/resume", Value::Null)
        .await?;
    rest.json(200, Method::PUT, "/v1/cluster/group-count", json!({ "group_count": 1 }))
        .await?;
    rest.json(404, Method::POST, "/v1/cluster/nodes/nobody:1/drain", Value::Null)
        .await?;
    Ok(())
}

async fn invalid_requests(rest: &RestClient) -> Result<()> {
    let path = "/v1/collections/samples/images/x";
    let response = rest.send(Method::PUT, path, "image/jpeg", "not an image").await?;
    let error: Value = serde_json::from_slice(response.body())?;
    ensure!(
        response.status() == 400 && error["error"]["reason"] == "INVALID_IMAGE",
        "{error}"
    );
    let body = rest.json(404, Method::GET, path, Value::Null).await?;
    ensure!(
        body["error"]["code"] == "NOT_FOUND" && body["error"]["reason"] == "IMAGE_NOT_FOUND",
        "{body}"
    );
    rest.json(404, Method::GET, "/v1/nothing", Value::Null).await?;
    let body = rest.json(405, Method::POST, "/v1/cluster", Value::Null).await?;
    ensure!(body["error"]["code"] == "UNIMPLEMENTED", "{body}");

    let query = json!({ "targets": [{ "image_id": "" }] });
    let body = rest
        .json(400, Method::POST, "/v1/collections/samples/search", query)
        .await?;
    ensure!(body["error"]["fields"][0]["field"] == "targets[0].image_id", "{body}");
    ensure!(
        body["error"]["message"] == "targets[0].image_id must not be empty",
        "{body}"
    );
    let body = rest
        .json(
            400,
            Method::GET,
            "/v1/collections/samples/count?filter=price%3C",
            Value::Null,
        )
        .await?;
    ensure!(body["error"]["fields"][0]["field"] == "filter", "{body}");
    Ok(())
}

async fn web_ui(rest: &RestClient) -> Result<()> {
    const ORIGINALS: &str = "/v1/collections/originals";
    rest.json(
        200,
        Method::PUT,
        ORIGINALS,
        json!({ "image_url": "https://images.example/{id}" }),
    )
    .await?;
    let page = rest.send(Method::GET, "/", "", "").await?;
    ensure!(page.status() == StatusCode::OK && page.headers()[header::X_CONTENT_TYPE_OPTIONS] == "nosniff");
    let policy = page.headers()[header::CONTENT_SECURITY_POLICY].to_str()?;
    ensure!(
        policy.ends_with("; img-src 'self' blob: data: https://images.example"),
        "{policy}"
    );
    ensure!(policy.starts_with("default-src 'self';"), "{policy}");
    let endpoint = format!(
        "<meta name=\"endpoint\" content=\"http://127.0.0.1:{}\">",
        rest.grpc_port
    );
    ensure!(String::from_utf8_lossy(page.body()).contains(&endpoint), "{page:?}");
    rest.json(200, Method::DELETE, ORIGINALS, Value::Null).await?;

    for (seed, id) in [(7, "%3Cscript%3E"), (8, "a%20%26%20b.jpg"), (9, "c"), (10, "d")] {
        let color = if id == "d" { "blue" } else { "red" };
        rest.upsert(id, &format!("color={color}"), &jpeg(&draw(seed, 300, 200), 90)?)
            .await?;
    }
    let omma = Omma::connect(format!("http://127.0.0.1:{}", rest.grpc_port)).await?;
    crate::web_ui::check(rest.port, &omma).await
}
