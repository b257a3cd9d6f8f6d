//! The route of the cluster's status, which also has this coordinator's requests.

use omma_common::rpc::durations;
use omma_proto::v1 as pb;
use schemars::JsonSchema;
use serde::Serialize;

use super::call::Call;
use super::endpoint::Endpoint;
use super::response::{Answer, json_response};

#[derive(Serialize, JsonSchema)]
struct ClusterStatus {
    #[serde(flatten)]
    status: pb::GetClusterStatusResponse,
    /// The requests that this coordinator has answered since it started.
    requests: Vec<RequestCount>,
}

#[derive(Serialize, JsonSchema)]
struct RequestCount {
    rpc: String,
    count: u64,
    latencies: Vec<LatencyBucket>,
}

/// The number of requests that took at most some time.
#[derive(Serialize, JsonSchema)]
struct LatencyBucket {
    up_to_ms: f64,
    count: u64,
}

pub(crate) fn status() -> Endpoint {
    Endpoint::new::<ClusterStatus>("", |call| Box::pin(serve_status(call)))
}

async fn serve_status(call: Call) -> Answer {
    let status = call.call_rpc(|_| Ok(pb::GetClusterStatusRequest {})).await?;
    let mut requests = Vec::new();
    for calls in durations() {
        // The process may have other services.
        let Some(rpc) = calls.label.strip_prefix("omma.v1.") else {
            continue;
        };
        let latencies = calls.buckets.iter().map(|&(seconds, count)| LatencyBucket {
            up_to_ms: seconds * 1e3,
            count,
        });
        requests.push(RequestCount {
            rpc: rpc.to_owned(),
            count: calls.count,
            latencies: latencies.collect(),
        });
    }
    Ok(json_response(&ClusterStatus { status, requests }))
}
