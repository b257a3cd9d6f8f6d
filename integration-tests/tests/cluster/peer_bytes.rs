//! Sends random bytes to every internal RPC of a shard node. Each request must return a status, without a panic.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::random::message;
use crate::raw::RawCodec;
use anyhow::{Result, ensure};
use omma_integration_tests::client::{channel, image_with_content};
use omma_integration_tests::cluster::{Cluster, ClusterOptions};
use omma_integration_tests::images::{draw, jpeg};
use omma_integration_tests::note;
use omma_proto::v1::query::Target;
use prost::Message;
use prost_types::FileDescriptorSet;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tonic::{Code, Request, Status};

const COLLECTION: &str = "c";
const TIMEOUT: Duration = Duration::from_secs(30);
/// Messages per method.
const REQUESTS_PER_RPC: usize = 100;

/// Returns the path of each internal RPC, and whether it is server-streaming.
fn internal_rpcs() -> Result<Vec<(String, bool)>> {
    let mut internal_rpcs = Vec::new();
    for file in FileDescriptorSet::decode(omma_proto_internal::DESCRIPTORS)?.file {
        for service in &file.service {
            for method in &service.method {
                let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                internal_rpcs.push((path, method.server_streaming()));
            }
        }
    }
    Ok(internal_rpcs)
}

#[tokio::test(flavor = "multi_thread")]
async fn random_bytes_never_make_a_shard_node_panic() -> Result<()> {
    let seed = std::env::var("OMMA_TEST_SEED")
        .ok()
        .and_then(|s| s.parse().ok())
        .unwrap_or_else(rand::random);
    println!("OMMA_TEST_SEED={seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let cluster = Cluster::start(ClusterOptions::single("peer-bytes")).await?;
    let client = cluster.client()?;
    client.create(COLLECTION, None).await?;
    let image_file = jpeg(&draw(1, 200, 200), 90)?;
    client
        .store(
            COLLECTION,
            vec![image_with_content("known", image_file.clone())],
            TIMEOUT,
        )
        .await?;

    let mut grpc = tonic::client::Grpc::new(channel(cluster.shard_address(0)?)?);
    let internal_rpcs = internal_rpcs()?;
    ensure!(internal_rpcs.len() >= 16, "{internal_rpcs:?}");

    let mut codes = BTreeMap::<i32, usize>::new();
    for (path, is_streaming) in &internal_rpcs {
        for _ in 0..REQUESTS_PER_RPC {
            grpc.ready().await?;
            let mut request = Request::new(tokio_stream::iter([message(&mut rng)]));
            request.set_timeout(Duration::from_secs(10));
            let exchange = async {
                let mut responses = grpc
                    .streaming(request, path.parse().map_err(internal_error)?, RawCodec)
                    .await?
                    .into_inner();
                let max_responses = if *is_streaming { 1 } else { 2 };
                for _ in 0..max_responses {
                    if responses.message().await?.is_none() {
                        break;
                    }
                }
                Ok::<_, Status>(())
            };
            let code = exchange.await.map_or_else(|status| status.code(), |()| Code::Ok);
            *codes.entry(code as i32).or_default() += 1;
        }
    }
    note!(
        "status code counts for random requests to {} RPCs: {codes:?}",
        internal_rpcs.len()
    );

    let node = cluster.shard_process(0)?;
    ensure!(
        node.exit_status().is_none(),
        "seed {seed}: the node ended\n{}",
        node.log_tail(4096)
    );

    let log = node.log()?;
    let panics: Vec<_> = log.lines().filter(|line| line.contains("panicked")).collect();
    ensure!(panics.is_empty(), "seed {seed}: {panics:#?}");

    // The random messages name no existing group, so the stored image must still be found.
    let response = client.search(COLLECTION, Target::Image(image_file), 1).await?;
    ensure!(
        response.hits.first().is_some_and(|h| h.id == "known"),
        "seed {seed}: {response:?}"
    );
    Ok(())
}

fn internal_error(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}
