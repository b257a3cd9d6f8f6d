//! The cluster status route. It adds this coordinator's request statistics to the RPC's response.

use omma_proto::v1 as pb;
use omma_server::rpc::latency_histograms;
use schemars::JsonSchema;
use serde::Serialize;

use super::endpoint::Endpoint;
use super::error::RestResult;
use super::gateway::RestCall;
use super::response::json_response;

#[derive(Serialize, JsonSchema)]
struct ClusterStatus {
    #[serde(flatten)]
    status: pb::GetClusterStatusResponse,
    /// Request counts and latencies for each RPC, since this coordinator started.
    requests: Vec<RequestCount>,
}

#[derive(Serialize, JsonSchema)]
struct RequestCount {
    rpc: String,
    count: u64,
    latencies: Vec<LatencyBucket>,
}

/// A cumulative histogram bucket: the number of requests that took at most `up_to_ms` milliseconds.
#[derive(Serialize, JsonSchema)]
struct LatencyBucket {
    up_to_ms: f64,
    count: u64,
}

pub(super) fn status_endpoint() -> Endpoint {
    Endpoint::new::<ClusterStatus>(|call| Box::pin(serve_status(call)))
}

async fn serve_status(call: RestCall) -> RestResult {
    let status = call.call_rpc(|_| Ok(pb::GetClusterStatusRequest {})).await?;

    let mut requests = Vec::new();
    for histogram in latency_histograms() {
        // Skip internal services that run in the same process.
        let Some(rpc) = histogram.label.strip_prefix("omma.v1.") else {
            continue;
        };
        let latencies = histogram.buckets.iter().map(|&(seconds, count)| LatencyBucket {
            up_to_ms: seconds * 1e3,
            count,
        });
        requests.push(RequestCount {
            rpc: rpc.to_owned(),
            count: histogram.count,
            latencies: latencies.collect(),
        });
    }
    Ok(json_response(&ClusterStatus { status, requests }))
}
