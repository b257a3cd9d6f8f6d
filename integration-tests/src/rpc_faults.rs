//! Fails chosen requests to shard nodes.
//!
//! Every shard node advertises the address of a gRPC proxy in the test process. The proxies count the data requests of
//! all nodes together, so a test can fail the n-th internal request of an operation, for each n in turn.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Result;
use omma_common::error::{ApiError, Reason};
use tonic::Status;
use tonic::body::Body;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};
use tower::ServiceExt;

use crate::client::channel;

const SHARD_SERVICE: &str = "/omma.internal.v1.ShardService/";
/// Methods that servers call periodically, independently of any client.
const BACKGROUND_METHODS: [&str; 4] = ["AnnounceSchema", "GetDigests", "GetNodeStatus", "PollEvents"];

/// Which requests fail, in addition to the n-th one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultExtent {
    /// No other request fails.
    OneRequest,
    /// Later requests with the same method to the same node fail, so a retry does not help.
    Method,
    /// All later data requests to the same node fail.
    Node,
}

/// The fault plan that all proxies of a cluster share.
#[derive(Debug, Clone, Default)]
pub struct RpcFaults(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The number of the request to fail, starting at 1, and what fails with it.
    planned: Option<(usize, FaultExtent)>,
    /// The data requests since the last reset, in order of arrival.
    requests: Vec<SeenRequest>,
}

#[derive(Debug, PartialEq, Eq)]
struct SeenRequest {
    node: usize,
    method: String,
}

impl RpcFaults {
    /// Forgets the earlier requests, and fails the `n`-th request from now on, counting from 1.
    pub fn fail_nth(&self, n: usize, extent: FaultExtent) {
        *self.state() = State {
            planned: Some((n, extent)),
            requests: Vec::new(),
        };
    }

    /// Ends any fault. Returns the methods of the data requests since the last reset, in order of arrival.
    pub fn reset(&self) -> Vec<String> {
        let state = std::mem::take(&mut *self.state());
        state.requests.into_iter().map(|request| request.method).collect()
    }

    /// Starts the proxy of shard node `node` at `address`. It runs until the test's runtime ends.
    pub(crate) fn start_proxy(&self, node: usize, address: &str, upstream: &str) -> Result<()> {
        let incoming = TcpIncoming::bind(address.parse()?)?.with_nodelay(Some(true));
        let upstream = channel(upstream)?;
        let faults = self.clone();
        let service = tower::service_fn(move |request: http::Request<Body>| {
            let must_fail = faults.record(node, request.uri().path());
            forward(upstream.clone(), request, must_fail)
        });
        tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
        Ok(())
    }

    /// Records a request, and returns whether it must fail.
    fn record(&self, node: usize, path: &str) -> bool {
        let Some(method) = path.strip_prefix(SHARD_SERVICE) else {
            return false;
        };
        if BACKGROUND_METHODS.contains(&method) {
            return false;
        }

        let mut state = self.state();
        state.requests.push(SeenRequest {
            node,
            method: method.to_owned(),
        });
        let Some((n, extent)) = state.planned else {
            return false;
        };
        let Some(first_failed) = state.requests.get(n - 1) else {
            return false;
        };
        match extent {
            FaultExtent::OneRequest => state.requests.len() == n,
            FaultExtent::Method => first_failed.node == node && first_failed.method == method,
            FaultExtent::Node => first_failed.node == node,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn forward(
    upstream: Channel,
    request: http::Request<Body>,
    must_fail: bool,
) -> Result<http::Response<Body>, Infallible> {
    if must_fail {
        return Ok(Status::from(ApiError::new(Reason::Internal, "injected fault")).into_http());
    }
    let response = upstream.oneshot(request).await;
    Ok(response.unwrap_or_else(|error| Status::unavailable(error.to_string()).into_http()))
}
