//! Serves the public API until the shutdown.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::OptionFuture;
use omma_common::admin::{HealthSource, Probes};
use omma_common::rpc::{RpcLayer, Traces};
use omma_common::serve::{ConnectionLimits, listen};
use omma_common::shutdown::Shutdown;
use omma_common::tls::args::{http_port, peer_dialer, public_port};
use tokio::net::TcpListener;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::server::HealthReporter;
use tower::{BoxError, ServiceBuilder, service_fn};

use crate::access::{Access, AdmissionLayer};
use crate::api::{Api, CALLS, transport_errors};
use crate::cluster_map::ClusterCache;
use crate::config::Args;
use crate::context::Coordinator;
use crate::http::originals::Darkroom;
use crate::http::{self, Gateway};
use crate::node_client::Nodes;

/// Interval of pings to clients, so that a vanished client does not keep its streams open.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// Most concurrent calls on one connection. Clients queue further calls.
const MAX_STREAMS: u32 = 512;
/// Flow-control windows of one request and of one connection, in bytes. Data in them is not counted as request memory.
/// With a round trip of 50 ms they allow 10 MB/s per request and 40 MB/s per connection; the encoder is slower.
const STREAM_WINDOW: u32 = 512 << 10;
const CONNECTION_WINDOW: u32 = 2 << 20;
/// How often the health status is updated, besides each change of the cluster map.
const HEALTH_INTERVAL: Duration = Duration::from_secs(1);
/// Largest message to the health and reflection services, in bytes; it only has to hold names of ours. Reflection sends
/// the message back, that memory is not counted, and a stream may wait for any time.
const MAX_NAME_BYTES: usize = 1 << 10;
/// Most bytes of all headers of a request, its token included.
const MAX_HEADERS: u32 = 16 << 10;
/// Time that running requests have left once a shutdown begins.
const DRAIN: Duration = Duration::from_secs(10);

/// Serves the public API until `shutdown` begins, then gives running requests 10 s to end. `http` is the port of the
/// REST API and the web page.
///
/// It serves before it knows a cluster. Until then, and whenever no shard node has answered for a while, requests fail
/// with `CLUSTER_FORMING` and the health status is `NOT_SERVING`.
///
/// # Errors
/// If no shard node is named, if certificates or credentials cannot be used, or if a port would be open to everybody.
pub async fn run(grpc: TcpListener, http: Option<TcpListener>, args: Args, shutdown: Shutdown) -> Result<(), BoxError> {
    let address = grpc.local_addr()?;
    let http_address = http.as_ref().map(TcpListener::local_addr).transpose()?;
    let security = public_port(args.public_tls.files().as_ref(), args.peer_tls.plaintext(), address)?;
    let http_security = http_address
        .map(|at| http_port(&security, args.peer_tls.plaintext(), at))
        .transpose()?;
    let coordinator = coordinator(&args, address, http_address, shutdown.clone())?;
    crate::metrics::init();
    let source: Arc<dyn HealthSource> = coordinator.clone();
    args.probes.watch(&source);
    let (health, health_service) = tonic_health::server::health_reporter();
    set_health(&health, ServingStatus::NotServing).await;
    let connections = args.connections;
    let max_bytes = args.limits.max_message_bytes;
    let routes = routes(Api(Arc::clone(&coordinator)), health_service)?;
    let layers = ServiceBuilder::new()
        // Outermost, so that it counts rejections too.
        .layer(RpcLayer::new(Traces::Begin))
        .layer(AdmissionLayer {
            access: coordinator.access.clone(),
            limits: coordinator.clients.clone(),
            roles_of: |path| CALLS.roles(path),
        })
        .map_response(move |answer| transport_errors::explain(answer, max_bytes));
    let http = http.zip(http_security).map(|(listener, security)| {
        let mut gateway = Gateway::new(
            layers.service(routes.clone()),
            max_bytes,
            coordinator.clients.clone(),
            coordinator.access.clone(),
        );
        gateway.darkroom = args
            .originals
            .clone()
            .map(|originals| Darkroom::new(originals, coordinator.cluster.watch()));
        let connections = ConnectionLimits {
            max_connections: connections.max_connections.div_ceil(4),
            ..connections
        };
        // For programs on this machine.
        let local = if address.ip().is_unspecified() {
            SocketAddr::from(([127, 0, 0, 1], address.port()))
        } else {
            address
        };
        let endpoint = format!("{}://{local}", args.public_tls.scheme());
        let page_config = http::PageConfig {
            endpoint,
            maps: coordinator.cluster.watch(),
        };
        let incoming = listen(listener, security, connections);
        http::serve(
            incoming,
            &CALLS.routes,
            gateway,
            args.allowed.clone(),
            page_config,
            shutdown.clone(),
        )
    });
    let mut server = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .max_concurrent_streams(MAX_STREAMS)
        .http2_max_header_list_size(MAX_HEADERS)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        // Asks clients to reconnect; the connection is closed a while later.
        .max_connection_age(connections.age())
        .layer(layers);
    let serve = server
        .add_routes(routes)
        .serve_with_incoming_shutdown(listen(grpc, security, connections), shutdown.clone().begun());
    let reporting = report_health(&coordinator, &health);
    let serve = futures::future::try_join3(serve, OptionFuture::from(http).map(Ok), reporting.map(Ok));
    tokio::select! {
        served = serve => Ok(served.map(drop).map_err(|error| format!("cannot serve: {error}"))?),
        () = drained(&args.probes, shutdown) => {
            tracing::warn!(after = ?DRAIN, "some requests were still running at the end of the shutdown");
            Ok(())
        }
        () = coordinator.cluster.poll(args.poll_interval) => Ok(()),
        () = coordinator.events.run(&coordinator.cluster) => Ok(()),
    }
}

/// Makes the state of all requests. Refuses connections that would be open to everybody, and warns if
/// everybody may call from other machines.
fn coordinator(
    args: &Args,
    grpc: SocketAddr,
    http: Option<SocketAddr>,
    shutdown: Shutdown,
) -> Result<Arc<Coordinator>, BoxError> {
    let seeds = args.seeds();
    let plaintext = args.peer_tls.plaintext();
    if seeds.is_empty() {
        return Err("no shard node is named: the coordinator would never find a cluster".into());
    }
    let dialer = peer_dialer(args.peer_tls.files().as_ref(), plaintext, &seeds)?;
    let access = Access::new(&args.access)?;
    for address in [Some(grpc), http].into_iter().flatten() {
        if !access.requires_credentials() && !address.ip().is_loopback() {
            tracing::warn!(
                %address,
                "everybody who reaches this port may read, write and delete everything: --api-keys FILE asks for keys"
            );
        }
    }
    let cluster = ClusterCache::new(seeds, Nodes::new(dialer, args.in_process.clone()));
    Ok(Arc::new(Coordinator::new(cluster, args.limits, access, shutdown)))
}

/// All calls of the public port.
fn routes(api: Api, health: HealthServer<impl Health>) -> Result<Routes, BoxError> {
    let mut router = Routes::new(health.max_decoding_message_size(MAX_NAME_BYTES))
        .add_service(reflection()?.max_decoding_message_size(MAX_NAME_BYTES))
        .into_axum_router();
    for row in &CALLS.rows {
        let api = api.clone();
        router = router.route_service(
            row.path,
            service_fn(move |request| row.serve(api.clone(), request).map(Ok)),
        );
    }
    Ok(Routes::from(router).prepare())
}

/// The names of Omma's services.
fn services() -> BTreeSet<&'static str> {
    CALLS.rows.iter().map(|row| row.service()).collect()
}

/// Returns when the time for running requests is over.
async fn drained(probes: &Probes, shutdown: Shutdown) {
    shutdown.begun().await;
    probes.stopping();
    tokio::time::sleep(DRAIN).await;
}

async fn set_health(health: &HealthReporter, status: ServingStatus) {
    // "" is the whole process.
    for name in services().into_iter().chain([""]) {
        health.set_service_status(name, status).await;
    }
}

/// The status is `SERVING` while requests can be forwarded, and `NOT_SERVING` once the shutdown has begun.
async fn report_health(coordinator: &Coordinator, health: &HealthReporter) {
    let mut was_serving = false;
    let mut maps = coordinator.cluster.watch();
    loop {
        let stops = coordinator.shutdown.has_begun();
        let serves = !stops && coordinator.cluster.disconnected_reason().is_none();
        if std::mem::replace(&mut was_serving, serves) != serves {
            let status = if serves {
                ServingStatus::Serving
            } else {
                ServingStatus::NotServing
            };
            set_health(health, status).await;
        }
        if stops {
            return;
        }
        tokio::select! {
            _ = tokio::time::timeout(HEALTH_INTERVAL, maps.changed()) => {}
            () = coordinator.shutdown.clone().begun() => {}
        }
    }
}

/// Reflection of the public API and the health service.
fn reflection() -> Result<
    tonic_reflection::server::v1::ServerReflectionServer<impl tonic_reflection::server::v1::ServerReflection>,
    tonic_reflection::server::Error,
> {
    let mut builder = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(omma_proto::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET);
    for name in services() {
        builder = builder.with_service_name(name);
    }
    builder
        .with_service_name("grpc.health.v1.Health")
        .with_service_name("grpc.reflection.v1.ServerReflection")
        .build_v1()
}
