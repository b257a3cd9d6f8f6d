//! The infrastructure that all RPCs share: the table that maps each RPC to its handler, the steps that run around each
//! handler (such as authorization and logging), idempotent retries, and Raft proposals to change the cluster metadata.

#[cfg(any(test, fuzzing))]
pub(super) mod fuzz_support;
mod idempotency;
pub(super) mod model_files;
pub(super) mod propose;
pub(super) mod rejections;
mod request_cost;
pub(super) mod request_id;
mod slow_query;
pub(super) mod table;
pub(crate) mod transport_errors;
pub(super) mod unary;

use std::sync::Arc;

use tonic::{Response, Status};

use crate::context::Coordinator;

pub(super) type RpcResult<T> = Result<Response<T>, Status>;

/// The state that all RPCs share.
#[derive(Debug, Clone)]
pub(crate) struct Api(pub(crate) Arc<Coordinator>);
