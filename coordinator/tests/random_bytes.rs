//! Sends random bytes to every RPC on the public port. Each request must get a status, and nothing may panic.

#![allow(missing_docs, clippy::unwrap_used, clippy::expect_used, unreachable_pub, dead_code)]

#[path = "support/random.rs"]
mod random;
#[path = "support/raw.rs"]
mod raw;
mod support;

use std::sync::Mutex;
use std::time::Duration;

use prost::Message;
use rand::SeedableRng;
use rand::rngs::StdRng;
use random::message;
use raw::RawCodec;
use support::Cluster;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};

const MESSAGES_PER_RPC: usize = 150;

/// Returns the path of each RPC, and whether it streams its responses.
fn rpcs() -> Vec<(String, bool)> {
    let sets = [
        omma_proto::DESCRIPTORS,
        tonic_health::pb::FILE_DESCRIPTOR_SET,
        tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
    ];
    let mut rpcs = Vec::new();
    for set in sets {
        for file in prost_types::FileDescriptorSet::decode(set).unwrap().file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    rpcs.push((path, method.server_streaming()));
                }
            }
        }
    }
    rpcs
}

#[tokio::test(flavor = "multi_thread")]
async fn random_bytes_never_make_the_coordinator_panic() {
    static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let seed = std::env::var("OMMA_TEST_SEED")
        .ok()
        .and_then(|s| s.parse().ok())
        .unwrap_or_else(rand::random);
    println!("OMMA_TEST_SEED={seed}");
    let mut rng = StdRng::seed_from_u64(seed);

    let cluster = Cluster::start().await;
    let channel = Endpoint::from_shared(cluster.address.clone()).unwrap().connect_lazy();
    let mut grpc = tonic::client::Grpc::new(channel);
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        PANICS.lock().unwrap().push(panic.to_string());
    }));

    let rpcs = rpcs();
    assert!(rpcs.len() >= 15, "{rpcs:?}");
    let mut codes = std::collections::BTreeMap::<i32, usize>::new();
    let mut unavailable = Vec::new();
    for (rpc, is_streaming) in &rpcs {
        for _ in 0..MESSAGES_PER_RPC {
            grpc.ready().await.unwrap();
            let path = tonic::codegen::http::uri::PathAndQuery::try_from(rpc.as_str()).unwrap();
            let mut request = Request::new(tokio_stream::iter([message(&mut rng)]));
            request.set_timeout(Duration::from_secs(10));
            let read_responses = async {
                let mut responses = grpc.streaming(request, path, RawCodec).await?.into_inner();
                // Some streams never end.
                let max_reads = if *is_streaming { 1 } else { 2 };
                for _ in 0..max_reads {
                    if responses.message().await?.is_none() {
                        break;
                    }
                }
                Ok::<_, Status>(())
            };
            let status = read_responses.await.err().unwrap_or_else(|| Status::ok(""));
            *codes.entry(status.code() as i32).or_default() += 1;
            if status.code() == Code::Unavailable {
                unavailable.push(format!("{rpc}: {}", status.message()));
            }
        }
    }

    let _ = std::panic::take_hook();
    let panics = PANICS.lock().unwrap().clone();
    assert!(panics.is_empty(), "seed {seed}: {panics:#?}");
    println!("status code counts: {codes:?}");
    // The coordinator stayed available, and rejected invalid requests with the right code.
    assert!(
        codes
            .get(&(Code::InvalidArgument as i32))
            .is_some_and(|n| *n > MESSAGES_PER_RPC),
        "{codes:?}"
    );
    assert!(unavailable.is_empty(), "seed {seed}: {unavailable:#?}");
}
