//! Tests the HTTP port with TLS. The client is curl, which offers HTTP/2 in its handshake as browsers do.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::ports::free_port;

#[tokio::test(flavor = "multi_thread")]
async fn web_ui_and_rest_use_the_certificate_and_keys_of_the_public_port() -> Result<()> {
    let address = format!("127.0.0.1:{}", free_port()?);
    let cluster = Cluster::start(
        ClusterOptions::single("https")
            .secured()
            .coordinator_flags(&["--http", &address]),
    )
    .await?;
    let secrets = cluster.secrets()?;
    for (scheme, path, key, expected) in [
        ("https", "/", "", "200"),
        ("https", "/v1/collections", secrets.key(), "200"),
        ("https", "/v1/collections", "wrong", "401"),
        ("http", "/v1/collections", secrets.key(), "400"),
    ] {
        let mut curl = Command::new("curl");
        curl.args([
            "--noproxy",
            "*",
            "--max-time",
            "60",
            "--output",
            "/dev/null",
            "--write-out",
            "%{http_code}",
        ]);
        curl.arg("--cacert")
            .arg(secrets.file("ca.pem"))
            .args(["--header", &format!("authorization: Bearer {key}")]);
        let output = curl
            .arg(format!("{scheme}://{address}{path}"))
            .output()
            .context("this test needs curl")?;
        ensure!(output.stdout == expected.as_bytes(), "{scheme} {path}: {output:?}");
    }
    Ok(())
}
