//! Tests the web UI's security headers, and then runs its browser tests.

use anyhow::{Result, ensure};
use http::{Method, StatusCode, header};
use omma_client::Omma;
use omma_integration_tests::images::{draw, jpeg};
use serde_json::{Value, json};

use super::RestClient;

pub(super) async fn check(rest: &RestClient) -> Result<()> {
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
        policy
            .ends_with("; img-src 'self' blob: data: https://images.example; media-src 'self' https://images.example"),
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
