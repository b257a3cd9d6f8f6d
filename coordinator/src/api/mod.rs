//! The public API: checks requests, asks the shard groups, and builds answers.

mod aliases;
mod any_node;
mod backup;
mod calls;
mod cluster;
mod collections;
mod delete;
mod delete_matching;
mod diversity;
mod duplicates;
mod events;
mod filter;
mod fusion;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod get;
mod ingest;
mod jobs;
mod learn;
mod list;
mod mixture;
mod models;
mod moves;
mod nodes;
mod pages;
mod projections;
mod propose;
mod put;
mod recommend;
mod request_id;
mod search;
mod second_look;
mod status;
mod subscriptions;
mod table;
mod target;
pub(crate) mod transport_errors;
mod unary;
mod unknown_attributes;
mod validate;
mod vectors;

use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use tonic::{Response, Status};

pub(crate) use self::calls::CALLS;
use crate::context::Coordinator;

type RpcResult<T> = Result<Response<T>, Status>;

/// The state that all calls share.
#[derive(Debug, Clone)]
pub(crate) struct Api(pub(crate) Arc<Coordinator>);

/// Runs a long computation off the async workers.
async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, ApiError> {
    let failed = |error| ApiError::new(Reason::Internal, format!("a computation has failed: {error}"));
    tokio::task::spawn_blocking(work).await.map_err(failed)
}
