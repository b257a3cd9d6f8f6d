//! The infrastructure that all RPCs share: the table that maps each RPC to its handler, the steps that run around each
//! handler (such as authorization and logging), idempotent retries, and Raft proposals to change the cluster metadata.

pub(super) mod call;
mod codec;
#[cfg(any(test, fuzzing))]
pub(super) mod fuzz_support;
mod idempotency;
pub(super) mod model_files;
pub(super) mod propose;
mod query_summary;
pub(super) mod rejections;
pub(super) mod request;
pub(super) mod request_id;
pub(super) mod response;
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
