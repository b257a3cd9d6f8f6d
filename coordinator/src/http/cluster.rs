//! The routes of the cluster.

use omma_common::rpc::durations;
use omma_proto::v1 as pb;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::Call;
use super::request::RestRequest;
use super::response::{Answer, json_response};
use crate::json;

pub(super) async fn status(call: Call) -> Answer {
    let answer: pb::GetClusterStatusResponse = call.call_rpc(|_| Ok(pb::GetClusterStatusRequest::default())).await?;
    let mut status = json::status(&answer);
    status["requests"] = requests();
    Ok(json_response(&status))
}

/// The requests that this coordinator has answered since it started, with their latencies.
fn requests() -> Value {
    let mut all = Vec::new();
    for calls in durations() {
        // The process may have other services.
        let Some(rpc) = calls.label.strip_prefix("omma.v1.") else { continue };
        let latency = |(seconds, count): &(f64, u64)| json!({ "up_to_ms": seconds * 1e3, "count": count });
        let latencies: Vec<_> = calls.buckets.iter().map(latency).collect();
        all.push(json!({ "rpc": rpc, "count": calls.count, "latencies": latencies }));
    }
    Value::Array(all)
}

/// The node's id or address.
fn node(rest_request: &RestRequest) -> String {
    rest_request.path.get("node").cloned().unwrap_or_default()
}

fn node_id(id: u64) -> Answer {
    Ok(json_response(&json!({ "node_id": id.to_string() })))
}

pub(super) async fn drain(call: Call) -> Answer {
    let answer: pb::DrainNodeResponse =
        call.call_rpc(|r| Ok(pb::DrainNodeRequest { node: node(r), request_id: r.request_id() })).await?;
    node_id(answer.node_id)
}

pub(super) async fn undrain(call: Call) -> Answer {
    let answer: pb::UndrainNodeResponse =
        call.call_rpc(|r| Ok(pb::UndrainNodeRequest { node: node(r), request_id: r.request_id() })).await?;
    node_id(answer.node_id)
}

pub(super) async fn remove(call: Call) -> Answer {
    let answer: pb::RemoveNodeResponse =
        call.call_rpc(|r| Ok(pb::RemoveNodeRequest { node: node(r), request_id: r.request_id() })).await?;
    node_id(answer.node_id)
}

pub(super) async fn moves(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        let page_size = rest_request.parsed("page_size")?.unwrap_or_default();
        let page_token = rest_request.text("page_token").unwrap_or_default().to_owned();
        Ok(pb::ListMovesRequest { page_size, page_token })
    };
    let answer: pb::ListMovesResponse = call.call_rpc(make).await?;
    Ok(json_response(&json!({
        "paused": answer.paused,
        "moves": answer.moves.iter().map(json::replica_move).collect::<Vec<_>>(),
        "slot_moves": answer.slot_moves.iter().map(json::slot_move).collect::<Vec<_>>(),
        "next_page_token": answer.next_page_token,
    })))
}

pub(super) async fn pause(call: Call) -> Answer {
    let _: pb::PauseMovesResponse = call.call_rpc(|r| Ok(pb::PauseMovesRequest { request_id: r.request_id() })).await?;
    Ok(json_response(&json!({ "paused": true })))
}

pub(super) async fn resume(call: Call) -> Answer {
    let _: pb::ResumeMovesResponse =
        call.call_rpc(|r| Ok(pb::ResumeMovesRequest { request_id: r.request_id() })).await?;
    Ok(json_response(&json!({ "paused": false })))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct GroupCount {
    group_count: u32,
}

pub(super) async fn set_group_count(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        let GroupCount { group_count } = rest_request.json()?;
        Ok(pb::SetGroupCountRequest { group_count, request_id: rest_request.request_id() })
    };
    let _: pb::SetGroupCountResponse = call.call_rpc(make).await?;
    Ok(json_response(&json!({})))
}
