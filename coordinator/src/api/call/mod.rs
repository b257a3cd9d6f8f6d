//! What calls have in common: their table, what they go through before and after their handlers, and how writes are
//! identified.

mod first_answer;
#[cfg(any(test, fuzzing))]
pub(super) mod fuzzed;
pub(super) mod model_files;
pub(super) mod propose;
pub(super) mod rejections;
pub(super) mod request_id;
pub(super) mod table;
pub(crate) mod transport_errors;
pub(super) mod unary;

use std::sync::Arc;

use tonic::{Response, Status};

use crate::context::Coordinator;

pub(super) type RpcResult<T> = Result<Response<T>, Status>;

/// The state that all calls share.
#[derive(Debug, Clone)]
pub(crate) struct Api(pub(crate) Arc<Coordinator>);
