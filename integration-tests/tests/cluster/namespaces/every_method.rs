//! Walks all RPCs in the protobuf descriptors, and all routes in the OpenAPI document. Each must either be tested by
//! the other modules, or be denied.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use omma_common::error::error_metadata;
use omma_integration_tests::note;
use prost_reflect::DescriptorPool;
use serde_json::Value;
use tonic::Code;

use super::{Marketplace, User};
use crate::raw::RawCodec;

/// The RPCs behind the routes that the other modules test.
const TESTED_RPCS: &str = "GetAlias GetCollection ListAliases ListCollections BatchGetImages CountImages DeleteImages \
                           GetImage IngestImages ListImages UpdateAttributes UpsertImages BatchSearch Embed Recommend Search";

pub(super) async fn check_that_all_others_are_denied(marketplace: &Marketplace) -> Result<()> {
    let tested_requests = marketplace.seller.sent_requests.lock().await.clone();
    for (seller, credentials) in [
        (&marketplace.seller, "a token"),
        (&marketplace.seller_with_key, "a key"),
    ] {
        let rpc_count = check_rpcs(seller).await.context(credentials)?;
        let route_count = check_routes(seller, &tested_requests).await.context(credentials)?;
        note!("{rpc_count} RPCs and {route_count} routes are denied to {credentials} with a namespace");
        ensure!(rpc_count > 0 && route_count > 0);
    }
    Ok(())
}

/// Returns the number of denied RPCs.
async fn check_rpcs(seller: &User) -> Result<usize> {
    let pool = DescriptorPool::decode(omma_proto::DESCRIPTORS)?;
    let mut client = tonic::client::Grpc::new(seller.grpc.authenticated_channel());
    let mut denied_count = 0;
    for service in pool.services().filter(|service| service.package_name() == "omma.v1") {
        for method in service.methods() {
            let path = format!("/{}/{}", service.full_name(), method.name());
            client.ready().await?;
            let result = client
                .unary(tonic::Request::new(Vec::new()), path.parse()?, RawCodec)
                .await;

            let is_denied = result.as_ref().is_err_and(|status| {
                status.code() == Code::PermissionDenied && error_metadata(status, "namespace").is_some()
            });
            let is_tested = TESTED_RPCS.split(' ').any(|name| name == method.name());
            ensure!(is_denied != is_tested, "{path}: {result:?}");
            denied_count += usize::from(is_denied);
        }
    }
    Ok(denied_count)
}

/// Returns the number of denied routes.
async fn check_routes(seller: &User, tested_requests: &BTreeSet<(String, String)>) -> Result<usize> {
    let document = seller.fetch("GET /v1/openapi.json", &Value::Null).await?;
    let mut denied_count = 0;
    for (template, operations) in document["paths"].as_object().context("no paths")? {
        for method in operations.as_object().context("no operations")?.keys() {
            let method = method.to_uppercase();
            let is_tested = tested_requests
                .iter()
                .any(|(tested_method, path)| *tested_method == method && matches_template(path, template));
            if !is_tested {
                seller
                    .expect_denial(&format!("{method} {}", example_path(template)), &Value::Null)
                    .await?;
                denied_count += 1;
            }
        }
    }
    Ok(denied_count)
}

fn matches_template(path: &str, template: &str) -> bool {
    let mut segments = path.split('/').zip(template.split('/'));
    path.split('/').count() == template.split('/').count()
        && segments.all(|(actual, expected)| actual == expected || expected.starts_with('{'))
}

/// Fills in the parameters of a route, so that it refers to one of the seller's own images.
fn example_path(template: &str) -> String {
    let segments = template.split('/').map(|segment| match segment {
        "{collection}" => "photos",
        "{id}" => "seller1%2Fc.jpg",
        _ if segment.starts_with('{') => "1",
        _ => segment,
    });
    segments.collect::<Vec<_>>().join("/")
}
