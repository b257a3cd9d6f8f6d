//! Tests the REST API of `omma serve` with requests like those of curl and the web page.

mod models;
mod result_pages;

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

const PATIENCE: Duration = Duration::from_secs(60);

struct Rest {
    http: Client<HttpConnector, Full<Bytes>>,
    port: u16,
    /// Port of the gRPC API.
    grpc: u16,
    /// The OpenAPI document; null before it is read. Answers are compared with it.
    openapi: Value,
}

impl Rest {
    async fn ask(&self, method: Method, path: &str, kind: &str, body: impl Into<Bytes>) -> Result<Response<Bytes>> {
        let request = Request::builder()
            .method(method)
            .uri(format!("http://127.0.0.1:{}{path}", self.port));
        let request = request
            .header(header::CONTENT_TYPE, kind)
            .body(Full::new(body.into()))?;
        let (head, body) = self.http.request(request).await?.into_parts();
        Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
    }

    /// Sends a request with JSON or without a body. Fails if the answer has another status, or does not match its schema.
    async fn json(&self, status: u16, method: Method, path: &str, body: Value) -> Result<Value> {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let answer = self.ask(method.clone(), path, "application/json", body).await?;
        ensure!(
            answer.status().as_u16() == status,
            "{path}: {} {:?}",
            answer.status(),
            answer.body()
        );
        let value = serde_json::from_slice(answer.body())?;
        if status == 200 && !self.openapi.is_null() {
            let schema = self.schema(&method, path)?;
            conforms(&self.openapi, schema, &value)
                .map_err(|at| anyhow!("{path}: {at} is not as described: {value}"))?;
        }
        Ok(value)
    }

    /// Reads a path until its answer is as expected.
    async fn until(&self, path: &str, is_expected: impl Fn(&Value) -> bool) -> Result<Value> {
        let begin = Instant::now();
        loop {
            let answer = self.json(200, Method::GET, path, Value::Null).await?;
            if is_expected(&answer) {
                return Ok(answer);
            }
            ensure!(begin.elapsed() < PATIENCE, "{path} stays at {answer}");
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// The schema of an answer.
    fn schema(&self, method: &Method, path: &str) -> Result<&Value> {
        let path = path.split('?').next().unwrap_or_default();
        let is_template = |template: &str| {
            let parts = path.split('/').collect::<Vec<_>>();
            let template = template.split('/').collect::<Vec<_>>();
            parts.len() == template.len() && parts.iter().zip(template).all(|(a, b)| *a == b || b.starts_with('{'))
        };
        let paths = self.openapi["paths"].as_object().context("no paths")?;
        let method = method.as_str().to_lowercase();
        let described = paths
            .iter()
            .find(|(template, route)| is_template(template) && !route[&method].is_null());
        let (_, route) = described.with_context(|| format!("{method} {path} is not described"))?;
        Ok(&route[&method]["responses"]["200"]["content"]["application/json"]["schema"])
    }

    async fn put(&self, id: &str, query: &str, picture: &Bytes) -> Result<Value> {
        let path = format!("/v1/collections/pictures/images/{id}?{query}");
        let answer = self.ask(Method::PUT, &path, "image/jpeg", picture.clone()).await?;
        ensure!(answer.status() == StatusCode::OK, "{id}: {:?}", answer.body());
        Ok(serde_json::from_slice(answer.body())?)
    }
}

/// Checks that a value matches its schema. The error is the place where it does not.
fn conforms(document: &Value, schema: &Value, value: &Value) -> Result<(), String> {
    if let Some(named) = schema["$ref"]
        .as_str()
        .and_then(|reference| document.pointer(&reference[1..]))
    {
        return conforms(document, named, value);
    }
    if let Some(alternatives) = schema["anyOf"].as_array().or(schema["oneOf"].as_array()) {
        return alternatives
            .iter()
            .map(|schema| conforms(document, schema, value))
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
    let is = |kind: &str| {
        schema["type"] == kind
            || schema["type"]
                .as_array()
                .is_some_and(|all| all.iter().any(|t| t == kind))
    };
    if !(is(kind) || kind == "integer" && is("number")) {
        return Err(format!("the {kind}"));
    }
    for item in value.as_array().into_iter().flatten() {
        conforms(document, &schema["items"], item).map_err(|at| format!("[].{at}"))?;
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        let described = schema["properties"]
            .get(name)
            .unwrap_or(&schema["additionalProperties"]);
        conforms(document, described, field).map_err(|at| format!("{name}.{at}"))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn pictures_go_in_and_are_found_over_http() -> Result<()> {
    let run = target_folder()?
        .join("cluster-data")
        .join(format!("rest-{}", std::process::id()));
    std::fs::create_dir_all(&run)?;
    let _watchdog = Watchdog::over(&run)?;
    let port = free_port()?;
    let grpc = free_port()?;
    let arguments = [
        ("--data", run.join("data").display().to_string()),
        ("--listen", format!("127.0.0.1:{grpc}")),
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
        run.join("rest.log"),
        &run,
    );
    process.start()?;
    let begin = Instant::now();
    while !process.log()?.contains(&format!("browsers at http://127.0.0.1:{port}")) {
        ensure!(
            process.ended().is_none() && begin.elapsed() < PATIENCE,
            "{}",
            process.log_tail(2_000)
        );
        sleep(Duration::from_millis(20)).await;
    }
    let mut rest = Rest {
        http: Client::builder(TokioExecutor::new()).build_http(),
        port,
        grpc,
        openapi: Value::Null,
    };
    rest.openapi = rest.json(200, Method::GET, "/v1/openapi.json", Value::Null).await?;
    write_and_search(&rest).await.with_context(|| process.log_tail(2_000))?;
    forms_and_streams(&rest)
        .await
        .with_context(|| process.log_tail(2_000))?;
    cluster(&rest).await?;
    mistakes(&rest).await?;
    page(&rest).await?;
    models::check(&rest).await.with_context(|| process.log_tail(2_000))?;
    crate::nginx::check(port, &run).await?;
    process.terminate(Duration::from_secs(20))
}

async fn write_and_search(rest: &Rest) -> Result<()> {
    const PICTURES: &str = "/v1/collections/pictures";
    let made = rest.json(200, Method::PUT, PICTURES, Value::Null).await?;
    ensure!(
        made["name"] == "pictures" && made["vector_space"]["dimension"].as_u64() > Some(0),
        "{made}"
    );
    rest.json(409, Method::PUT, PICTURES, Value::Null).await?;
    let one = jpeg(&draw(1, 300, 200), 90)?;
    let two = jpeg(&draw(2, 300, 200), 90)?;
    let put = rest
        .put("a%2Fb%20%231.jpg", "price=5&color=red&consistency=any", &one)
        .await?;
    ensure!(
        put["id"] == "a/b #1.jpg" && put["effect"] == "created" && put["session_token"].is_string(),
        "{put}"
    );
    rest.put("%3Cscript%3E", "price=50&color=red", &two).await?;

    let search = format!("{PICTURES}/search?k=5&include_attributes=true&filter=color%3D'red'%20and%20price%3C10");
    let answer = rest.ask(Method::POST, &search, "image/jpeg", two.clone()).await?;
    let found: Value = serde_json::from_slice(answer.body())?;
    let hits = found["hits"].as_array().with_context(|| found.to_string())?;
    ensure!(hits.len() == 1 && hits[0]["id"] == "a/b #1.jpg", "{found}");
    ensure!(
        hits[0]["attributes"] == json!({ "color": "red", "price": 5 }),
        "{found}"
    );
    ensure!(
        found["coverage"]["successful_groups"] == 1 && found["timings"]["total"].as_f64() > Some(0.0),
        "{found}"
    );
    let like = rest
        .json(
            200,
            Method::GET,
            &format!("{PICTURES}/search?image_id=%3Cscript%3E"),
            Value::Null,
        )
        .await?;
    ensure!(like["hits"][0]["id"] == "a/b #1.jpg", "{like}");

    let image = rest
        .json(
            200,
            Method::GET,
            &format!("{PICTURES}/images/a%2Fb%20%231.jpg"),
            Value::Null,
        )
        .await?;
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
        let uri = format!("http://127.0.0.1:{}{PICTURES}/images{path}", rest.port);
        let request = Request::builder().method(method).uri(uri).header(name, value);
        let answer = rest
            .http
            .request(request.body(Full::new(if method == "PUT" { one.clone() } else { Bytes::new() }))?)
            .await?;
        ensure!(
            answer.status() == status,
            "{method} {path}, {name}: {value}: {answer:?}"
        );
    }
    rest.put("a%2Fb%20%231.jpg", "price=5&color=red", &one).await?;
    let thumbnail = format!("{PICTURES}/images/a%2Fb%20%231.jpg/thumbnail?consistency=any");
    let small = rest.ask(Method::GET, &thumbnail, "", "").await?;
    ensure!(
        small.headers()[header::CONTENT_TYPE] == "image/jpeg" && small.body().starts_with(b"\xff\xd8"),
        "{small:?}"
    );
    ensure!(small.headers().contains_key(header::ETAG));
    let ids = json!({ "ids": ["<script>", "x"], "include_thumbnail": true });
    let all = rest.json(200, Method::POST, &format!("{PICTURES}/get"), ids).await?;
    ensure!(
        all["images"].as_array().map(Vec::len) == Some(1) && all["images"][0]["id"] == "<script>",
        "{all}"
    );
    ensure!(
        all["images"][0]["thumbnail"]
            .as_str()
            .is_some_and(|jpeg| jpeg.starts_with("/9j/")),
        "{all}"
    );

    result_pages::check(rest, PICTURES).await?;
    words_and_filters(rest, PICTURES).await?;
    colors(rest, PICTURES).await?;
    let gone = rest
        .json(
            200,
            Method::DELETE,
            &format!("{PICTURES}/images/%3Cscript%3E"),
            Value::Null,
        )
        .await?;
    ensure!(gone["deleted_count"] == 1, "{gone}");
    let left = rest.json(200, Method::GET, PICTURES, Value::Null).await?;
    ensure!(
        left["image_count"] == 1 && left["thumbnail_bytes"].as_u64() > Some(0),
        "{left}"
    );
    Ok(())
}

async fn words_and_filters(rest: &Rest, collection: &str) -> Result<()> {
    let found = rest
        .json(
            200,
            Method::GET,
            &format!("{collection}/search?text=a+quokka+and+a+cat"),
            Value::Null,
        )
        .await?;
    ensure!(
        found["hits"].as_array().map(Vec::len) == Some(2) && found["unknown_words"] == json!(["quokka"]),
        "{found}"
    );
    ensure!(
        found["hits"][0]["relevance"]
            .as_f64()
            .is_some_and(|relevance| relevance < 0.5),
        "{found}"
    );
    let none = rest
        .json(
            200,
            Method::GET,
            &format!("{collection}/search?text=cat&min_relevance=0.5"),
            Value::Null,
        )
        .await?;
    ensure!(none["hits"] == json!([]), "no drawing shows a cat");
    let terms = json!([{ "image_id": "<script>" }, { "text": "cat", "weight": -0.5 }]);
    let query = json!({ "terms": terms, "group_by": "color" });
    let found = rest
        .json(200, Method::POST, &format!("{collection}/search"), query)
        .await?;
    ensure!(
        found["hits"].as_array().map(Vec::len) == Some(1) && found["hits"][0]["id"] == "a/b #1.jpg",
        "{found}"
    );

    rest.put("blue", "price=7&color=blue", &jpeg(&draw(3, 300, 200), 90)?)
        .await?;
    let page = rest
        .json(
            200,
            Method::GET,
            &format!("{collection}/images?order_by=-price&page_size=2"),
            Value::Null,
        )
        .await?;
    ensure!(
        page["images"][0]["id"] == "<script>" && page["images"][1]["id"] == "blue",
        "{page}"
    );
    let next = page["next_page_token"].as_str().unwrap_or_default();
    let next = format!("{collection}/images?order_by=-price&page_size=2&page_token={next}");
    let page = rest.json(200, Method::GET, &next, Value::Null).await?;
    ensure!(
        page["images"][0]["id"] == "a/b #1.jpg" && page["next_page_token"] == "",
        "{page}"
    );
    let counts = rest
        .json(
            200,
            Method::GET,
            &format!("{collection}/count?attributes=color"),
            Value::Null,
        )
        .await?;
    let red = json!({ "value": "red", "image_count": 2 });
    ensure!(
        counts["image_count"] == 3 && counts["attributes"]["color"]["values"][0] == red,
        "{counts}"
    );
    let filter = json!({ "filter": "color = 'blue'" });
    let gone = rest
        .json(200, Method::POST, &format!("{collection}/delete-matching"), filter)
        .await?;
    ensure!(gone["job"]["kind"] == "delete_matching", "{gone}");
    let job = rest
        .until(&format!("/v1/jobs/{}", gone["job"]["job_id"]), |job| {
            job["state"] == "done"
        })
        .await?;
    ensure!(job["done_count"] == 1 && job["session_token"].is_string(), "{job}");
    rest.json(400, Method::POST, &format!("{collection}/delete-matching"), Value::Null)
        .await?;
    let misspelled = "filter=price%3C90%20and%20colur%3D1";
    for (method, path, body) in [
        (
            Method::POST,
            "delete-matching",
            json!({ "filter": "price < 90 and colur = 1" }),
        ),
        (Method::GET, &format!("images?{misspelled}"), Value::Null),
        (Method::GET, &format!("count?{misspelled}"), Value::Null),
        (
            Method::GET,
            &format!("search?image_id=%3Cscript%3E&{misspelled}"),
            Value::Null,
        ),
    ] {
        let answer = rest.json(200, method, &format!("{collection}/{path}"), body).await?;
        ensure!(answer["unknown_attributes"] == json!(["colur"]), "{answer}");
    }
    Ok(())
}

/// A text that names a color finds pictures of that color, although embeddings do not contain colors.
async fn colors(rest: &Rest, collection: &str) -> Result<()> {
    let tinted = |strong: usize| {
        let mut picture = draw(7, 300, 200);
        let tint = |value: u8, channel| if channel == strong { 130 + value / 2 } else { value / 5 };
        picture
            .pixels_mut()
            .for_each(|pixel| pixel.0 = [0, 1, 2].map(|channel| tint(pixel.0[channel], channel)));
        jpeg(&picture, 90)
    };
    for (id, strong) in [("red-one", 0), ("green-one", 1)] {
        rest.put(id, "", &tinted(strong)?).await?;
    }
    for (text, id) in [("red", "red-one"), ("dark+green", "green-one")] {
        let filter = "not+exists(color)";
        let search = format!("{collection}/search?text={text}&filter={filter}&text_weight=0");
        let found = rest.json(200, Method::GET, &search, Value::Null).await?;
        ensure!(
            found["hits"][0]["id"] == id && found["hits"].as_array().map(Vec::len) == Some(1),
            "{text}: {found}"
        );
        ensure!(
            found["hits"][0]["score"] == 1.0,
            "only images with the color are found: {found}"
        );
        ensure!(
            found["hits"][0]["attributes"] == json!({}),
            "Omma's own attribute is not the client's: {found}"
        );
    }
    let filter = "omma.colors+%3D+'red'+and+not+exists(color)";
    let red = rest
        .json(
            200,
            Method::GET,
            &format!("{collection}/count?filter={filter}"),
            Value::Null,
        )
        .await?;
    ensure!(red["image_count"] == 1, "{red}");
    for id in ["red-one", "green-one"] {
        rest.json(200, Method::DELETE, &format!("{collection}/images/{id}"), Value::Null)
            .await?;
    }
    Ok(())
}

async fn forms_and_streams(rest: &Rest) -> Result<()> {
    const PICTURES: &str = "/v1/collections/pictures";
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
    let kind = "multipart/form-data; boundary=x";
    let one = jpeg(&draw(11, 300, 200), 90)?;
    let two = jpeg(&draw(12, 300, 200), 90)?;
    let both = form(&[
        ("picture", "one.jpg", &one),
        ("picture", "two.jpg", &two),
        ("price", "", b"5"),
        ("attributes", "", br#"{"size": 7}"#),
    ]);
    let answer = rest
        .ask(Method::POST, &format!("{PICTURES}/images"), kind, both)
        .await?;
    let stored: Value = serde_json::from_slice(answer.body())?;
    ensure!(
        stored["results"][1] == json!({ "id": "two.jpg", "effect": "created" }),
        "{stored}"
    );
    let query = form(&[
        ("picture", "query.jpg", &two),
        ("k", "", b"1"),
        ("filter", "", b"price = 5 and size = 7"),
    ]);
    let answer = rest
        .ask(Method::POST, &format!("{PICTURES}/search"), kind, query)
        .await?;
    let found: Value = serde_json::from_slice(answer.body())?;
    ensure!(
        found["hits"].as_array().map(Vec::len) == Some(1) && found["hits"][0]["id"] == "two.jpg",
        "{found}"
    );

    let embedding = rest
        .json(
            200,
            Method::GET,
            &format!("{PICTURES}/images/one.jpg?include_embeddings=true"),
            Value::Null,
        )
        .await?;
    let image = |id: &str| json!({ "id": id, "embedding": embedding["embeddings"]["efficientnet-lite0"] });
    let lines = format!(
        "{}\n\n{{\"id\": \"bad\", \"picture\": \"!\"}}\n{}\n{}",
        image("three"),
        image(""),
        image("four")
    );
    let answer = rest
        .ask(
            Method::POST,
            &format!("{PICTURES}/ingest"),
            "application/x-ndjson",
            lines,
        )
        .await?;
    let lines: Vec<Value> = answer
        .body()
        .split(|b| *b == b'\n')
        .filter_map(|line| serde_json::from_slice(line).ok())
        .collect();
    let effect = |line: u64| {
        lines
            .iter()
            .find(|answer| answer["line"] == line)
            .map(|answer| &answer["effect"])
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
        lines.iter().any(|answer| answer["line"] == 3 && answer["id"] == "bad"),
        "{lines:?}"
    );
    let ids = json!({ "ids": ["one.jpg", "two.jpg", "three", "four"] });
    let gone = rest.json(200, Method::POST, &format!("{PICTURES}/delete"), ids).await?;
    ensure!(gone["deleted_count"] == 4, "{gone}");
    Ok(())
}

async fn cluster(rest: &Rest) -> Result<()> {
    let status = rest.json(200, Method::GET, "/v1/cluster", Value::Null).await?;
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
    let moves = rest.json(200, Method::GET, "/v1/cluster/moves", Value::Null).await?;
    ensure!(moves["paused"] == true && moves["moves"] == json!([]), "{moves}");
    rest.json(200, Method::POST, "/v1/cluster/moves/resume", Value::Null)
        .await?;
    rest.json(200, Method::PUT, "/v1/cluster/group-count", json!({ "group_count": 1 }))
        .await?;
    rest.json(404, Method::POST, "/v1/cluster/nodes/nobody:1/drain", Value::Null)
        .await?;
    Ok(())
}

async fn mistakes(rest: &Rest) -> Result<()> {
    let path = "/v1/collections/pictures/images/x";
    let refused = rest.ask(Method::PUT, path, "image/jpeg", "no picture").await?;
    let error: Value = serde_json::from_slice(refused.body())?;
    ensure!(
        refused.status() == 400 && error["error"]["reason"] == "INVALID_IMAGE",
        "{error}"
    );
    let missing = rest.json(404, Method::GET, path, Value::Null).await?;
    ensure!(
        missing["error"]["code"] == "NOT_FOUND" && missing["error"]["reason"] == "IMAGE_NOT_FOUND",
        "{missing}"
    );
    rest.json(404, Method::GET, "/v1/nothing", Value::Null).await?;
    let wrong = rest.json(405, Method::POST, "/v1/cluster", Value::Null).await?;
    ensure!(wrong["error"]["code"] == "UNIMPLEMENTED", "{wrong}");
    let like = json!({ "terms": [{ "image_id": "" }] });
    let wrong = rest
        .json(400, Method::POST, "/v1/collections/pictures/search", like)
        .await?;
    ensure!(wrong["error"]["fields"][0]["field"] == "terms[0].image_id", "{wrong}");
    ensure!(
        wrong["error"]["message"] == "terms[0].image_id must not be empty",
        "{wrong}"
    );
    let wrong = rest
        .json(
            400,
            Method::GET,
            "/v1/collections/pictures/count?filter=price%3C",
            Value::Null,
        )
        .await?;
    ensure!(wrong["error"]["fields"][0]["field"] == "filter", "{wrong}");
    Ok(())
}

async fn page(rest: &Rest) -> Result<()> {
    const ORIGINALS: &str = "/v1/collections/originals";
    rest.json(
        200,
        Method::PUT,
        ORIGINALS,
        json!({ "image_url": "https://pictures.example/{id}" }),
    )
    .await?;
    let page = rest.ask(Method::GET, "/", "", "").await?;
    ensure!(page.status() == StatusCode::OK && page.headers()[header::X_CONTENT_TYPE_OPTIONS] == "nosniff");
    let policy = page.headers()[header::CONTENT_SECURITY_POLICY].to_str()?;
    ensure!(
        policy.ends_with("; img-src 'self' blob: data: https://pictures.example"),
        "{policy}"
    );
    ensure!(policy.starts_with("default-src 'self';"), "{policy}");
    let endpoint = format!("<meta name=\"endpoint\" content=\"http://127.0.0.1:{}\">", rest.grpc);
    ensure!(String::from_utf8_lossy(page.body()).contains(&endpoint), "{page:?}");
    rest.json(200, Method::DELETE, ORIGINALS, Value::Null).await?;
    for (seed, id) in [(7, "%3Cscript%3E"), (8, "a%20%26%20b.jpg"), (9, "c"), (10, "d")] {
        let color = if id == "d" { "blue" } else { "red" };
        rest.put(id, &format!("color={color}"), &jpeg(&draw(seed, 300, 200), 90)?)
            .await?;
    }
    let omma = Omma::connect(format!("http://127.0.0.1:{}", rest.grpc)).await?;
    crate::page::check(rest.port, &omma).await
}
