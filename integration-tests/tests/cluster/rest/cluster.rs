//! Tests the routes that report on and administer the cluster.

use anyhow::{Context, Result, ensure};
use http::Method;
use serde_json::{Value, json};

use super::RestClient;

pub(super) async fn check(rest: &RestClient) -> Result<()> {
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
    let factor = json!({ "replication_factor": status["replication_factor"] });
    rest.json(200, Method::PUT, "/v1/cluster/replication-factor", factor)
        .await?;
    rest.json(404, Method::POST, "/v1/cluster/nodes/nobody:1/drain", Value::Null)
        .await?;
    Ok(())
}
