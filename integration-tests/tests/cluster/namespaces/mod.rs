//! Tests credentials that are bound to a namespace.
//!
//! The collection `shared` holds the images of `seller1` and of other sellers. The collection `alone` holds only those
//! of `seller1`, and serves as the reference: with its token, `seller1` must see no difference between the two.

mod command_line;
mod derived_values;
mod every_method;
mod reads;
mod token;
mod web_ui;
mod writes;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioExecutor;
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_integration_tests::client::{Client, channel, vector_image};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::ports::free_port;
use omma_integration_tests::vectors::{generator, seed, unit_vector};
use omma_proto::attributes::{integer, string};
use omma_proto::v1::{Embedding, NewImage};
use serde_json::{Value, json};
use tokio::sync::Mutex;

const TIMEOUT: Duration = Duration::from_secs(120);
const DIMENSION: usize = 8;
const OWN_IMAGE_COUNT: u64 = 12;
/// The ID prefixes of the other images. Each resembles `seller1/`.
const FOREIGN_PREFIXES: [&str; 4] = ["seller10/", "seller1", "Seller1/", "a/seller1/"];
/// The word "secret" occurs in the IDs and attributes of all other images, and in none of `seller1`.
const FOREIGN_ID: &str = "seller10/secret-0";

/// A cluster with the two collections.
struct Marketplace {
    cluster: Cluster,
    operator: User,
    /// Has a token that is bound to the namespace `seller1`.
    seller: User,
    /// Has an API key that is bound to the namespace `seller1`.
    seller_with_key: User,
    /// Has an API key that is bound to the namespace `seller10`, with the same key ID as `seller_with_key`.
    rival: User,
    _key_file: tempfile::NamedTempFile,
    _jwks_file: tempfile::NamedTempFile,
}

/// The holder of an API key or token with all roles for all collections.
struct User {
    key: String,
    grpc: Client,
    http_address: String,
    /// The method and path of each REST request that has been sent.
    sent_requests: Mutex<BTreeSet<(String, String)>>,
}

impl User {
    /// Sends a request such as `GET /v1/aliases`, and returns the status and the body. A relative path is below
    /// `/v1/collections/`. A body that is not JSON is returned as null.
    async fn send(&self, request_line: &str, body: &Value) -> Result<(u16, Value)> {
        let (method, path) = request_line.split_once(' ').context("no method")?;
        let base = if path.starts_with('/') { "" } else { "/v1/collections/" };
        let content = if body.is_null() {
            String::new()
        } else {
            format!("{body}\n")
        };
        let request = http::Request::builder()
            .method(method)
            .uri(format!("http://{}{base}{path}", self.http_address))
            .header("authorization", format!("Bearer {}", self.key))
            .header("content-type", "application/json")
            // The gateway must not believe a client that claims to use an allowed route.
            .header("omma-rest-route", "/v1/collections")
            .body(Full::new(Bytes::from(content)))?;
        let record = (method.to_owned(), request.uri().path().to_owned());
        self.sent_requests.lock().await.insert(record);

        let client = hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build_http();
        let (head, body) = client.request(request).await?.into_parts();
        let body = serde_json::from_slice(&body.collect().await?.to_bytes());
        Ok((head.status.as_u16(), body.unwrap_or_default()))
    }

    /// Sends a request that must succeed.
    async fn fetch(&self, request_line: &str, body: &Value) -> Result<Value> {
        let (status, response) = self.send(request_line, body).await?;
        ensure!(status == 200, "{request_line} {body}: {response}");
        Ok(response)
    }

    /// Sends a request that must be denied because of the namespace.
    async fn expect_denial(&self, request_line: &str, body: &Value) -> Result<()> {
        let (_, response) = self.send(request_line, body).await?;
        let error = &response["error"];
        let is_denied = error["reason"] == "PERMISSION_DENIED" && error.to_string().contains("bound to the namespace");
        ensure!(is_denied, "{request_line} {body}: {response}");
        Ok(())
    }
}

impl Marketplace {
    async fn start() -> Result<Self> {
        let roles = [Role::Read, Role::Write, Role::Admin, Role::Backup];
        let create_key = |id| new_key(id, &roles, &["*".to_owned()], None);
        let operator = create_key("operator")?;
        let seller = create_key("shop")?.with_namespace("seller1")?;
        let rival = create_key("shop")?.with_namespace("seller10")?;
        let key_file = tempfile::NamedTempFile::new()?;
        std::fs::write(&key_file, [operator.line, seller.line, rival.line].join("\n"))?;
        let jwks_file = tempfile::NamedTempFile::new()?;
        std::fs::write(&jwks_file, token::JWKS)?;

        let http_address = format!("127.0.0.1:{}", free_port()?);
        let flags: [&str; 5] = [
            &format!("--http={http_address}"),
            &format!("--api-keys={}", key_file.path().display()),
            &format!("--jwt-jwks={}", jwks_file.path().display()),
            "--jwt-issuer=https://id",
            "--jwt-audience=omma",
        ];
        let options = ClusterOptions {
            groups: 3,
            api_key: Some(operator.key.clone()),
            ..ClusterOptions::single("namespaces")
        };
        let cluster = Cluster::start(options.coordinator_flags(&flags)).await?;

        let connect = |key: String| -> Result<User> {
            Ok(User {
                grpc: Client::with_key(channel(cluster.address()?)?, &key)?,
                key,
                http_address: http_address.clone(),
                sent_requests: Mutex::default(),
            })
        };
        Ok(Self {
            operator: connect(operator.key)?,
            seller: connect(token::SELLER_TOKEN.to_owned())?,
            seller_with_key: connect(seller.key)?,
            rival: connect(rival.key)?,
            cluster,
            _key_file: key_file,
            _jwks_file: jwks_file,
        })
    }

    async fn fill(&self, seed: u64) -> Result<()> {
        let operator = &self.operator;
        let extra_field = json!({ "field": { "name": "extra", "vector_space": { "id": "extra", "dimension": 2 } } });
        for collection in ["shared", "alone"] {
            operator.grpc.create(collection, Some(DIMENSION as u32)).await?;
            operator
                .fetch(&format!("POST {collection}/fields"), &extra_field)
                .await?;
            let images = (0..OWN_IMAGE_COUNT).map(|n| own_image(seed, n)).collect();
            self.seller.grpc.store(collection, images, TIMEOUT).await?;
        }
        for prefix in FOREIGN_PREFIXES {
            let images = (0..OWN_IMAGE_COUNT).map(|n| foreign_image(seed, prefix, n)).collect();
            operator.grpc.store("shared", images, TIMEOUT).await?;
        }
        operator
            .fetch("PUT /v1/aliases/live", &json!({ "collection": "shared" }))
            .await?;
        Ok(())
    }
}

/// Returns an image of `seller1`. The first two are duplicates of each other.
fn own_image(seed: u64, n: u64) -> NewImage {
    let embedding = unit_vector(&mut generator(seed, n.max(1)), DIMENSION);
    let mut image = vector_image(&format!("seller1/{n}"), embedding);
    let title = ["red kettle", "blue kettle with a lid", "lantern"][n as usize % 3];
    image.attributes.extend([
        ("title".into(), string(title)),
        ("brand".into(), string(format!("brand{}", n % 4))),
        ("price".into(), integer(n as i64)),
    ]);
    if n < 4 {
        let values = vec![1.0, n as f32];
        image.embeddings.insert("extra".into(), Embedding { values });
    }
    image
}

/// Returns a duplicate of an image of `seller1`. Its title has a word that is a typo for `seller1`, and its price has
/// another type.
fn foreign_image(seed: u64, prefix: &str, n: u64) -> NewImage {
    let mut image = vector_image(
        &format!("{prefix}secret-{n}"),
        unit_vector(&mut generator(seed, n), DIMENSION),
    );
    image.attributes.extend([
        ("title".into(), string("secret red lantarn in a long title")),
        ("brand".into(), string("secret")),
        ("price".into(), string("99")),
        ("margin".into(), integer(5)),
    ]);
    image
}

#[tokio::test(flavor = "multi_thread")]
async fn no_method_reveals_or_changes_another_namespace() -> Result<()> {
    let marketplace = &Marketplace::start().await?;
    marketplace.fill(seed("namespaces")).await?;

    reads::check(marketplace).await?;
    derived_values::check(marketplace).await?;
    writes::check(marketplace).await?;
    command_line::check(marketplace).await?;
    web_ui::check(marketplace).await?;
    every_method::check_that_all_others_are_denied(marketplace).await
}
