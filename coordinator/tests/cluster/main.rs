//! Tests the coordinator over loopback gRPC, with fake shard nodes and injected faults.

#![allow(missing_docs, clippy::unwrap_used, clippy::expect_used, unreachable_pub)]

mod access;
mod clients;
mod collections;
mod connections;
mod failures;
mod images;
mod ingest;
mod limits;
#[path = "../support/raw.rs"]
mod raw;
mod serving;
#[path = "../support/mod.rs"]
mod support;
