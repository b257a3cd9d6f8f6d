//! The steps that surround the handler of every unary RPC: authorization, the deadline, resolving the collection, and
//! logging.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::{rpc_span, telemetry};
use omma_server::log_limit::{LogLimit, LogPermit};
use prost::Message;
use tonic::{Request, Response};

use super::request_cost::scheduler_permits;
use super::slow_query::QueryTimer;
use super::{Api, RpcResult};
use crate::access::{AuditEvent, RejectionCost, RequestMemory, RequestTimeout, Scope, WorkKind};
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::metrics::count_request;
use crate::node_latency::NODE_LATENCY;
use crate::validate;

/// Extracts the scope from a request message: the collection, or other resource, that the request accesses.
pub(crate) type ScopeFn<Req> = fn(&Req) -> Scope<'_>;

/// The properties of an RPC that logging and scheduling need.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RpcInfo {
    pub(crate) name: &'static str,
    pub(crate) is_read: bool,
}

/// Serves one request: checks the caller's access to its scope, runs `handler` within the deadline, and logs the
/// outcome.
pub(crate) async fn serve<Req: Message + 'static, Res: Message + 'static, Fut>(
    api: Api,
    RpcInfo { name: rpc, is_read }: RpcInfo,
    request: Request<Req>,
    scope: ScopeFn<Req>,
    handler: impl FnOnce(Context, Req) -> Fut,
) -> RpcResult<Res>
where
    Fut: Future<Output = Result<Res, ApiError>>,
{
    let context = Context::new(&api.0, &request)?;
    let timeout = RequestTimeout::from_request(&request);
    let message = request.into_inner();
    let scope = scope(&message);
    let bytes = message.encoded_len();

    let collection = context.collection_name_for_audit(scope);
    rpc_span::record_collection_name(&collection);
    let mut audit_event = AuditEvent::new(&context.caller, context.address, rpc, &collection);
    if is_read {
        audit_event.record_read();
    } else {
        audit_event.record_write(&message);
    }

    let authorization = match context.authorize(&scope) {
        Ok(()) if !is_read => context.caller.authorize_write(&message),
        result => result,
    };
    let response = match authorization {
        Ok(()) => {
            let work_kind = if is_read { WorkKind::Read } else { WorkKind::Write };
            let permit_count = scheduler_permits(&message);
            let run_handler = || handler(context.clone(), message);
            let scheduler = &api.0.limiters.scheduler;
            let task = scheduler.run_with_permits(context.client.0, work_kind, permit_count, run_handler);
            context.deadline.run(rpc, task).await.flatten()
        }
        Err(error) => Err(error),
    };
    // Charge the response to the memory budget only for reads. A write has already been applied, so it must not fail
    // now for lack of memory.
    let response = response
        .and_then(|response| check_size(response, is_read.then_some(&context.memory)))
        .map_err(|error| timeout.add_limit_to_error(error));

    log_outcome(rpc, context.started_at.elapsed(), response.as_ref().err());
    let outcome = response.as_ref().err().map_or("OK", |error| error.reason.name());
    count_request(context.caller.tenant.as_deref(), outcome);
    audit_event.finish(response.as_ref().map(|response| response as &dyn Any));

    // Delay the error response to throttle clients that retry too early or send large invalid requests.
    if let Err(error) = &response {
        context.delay_rejection(RejectionCost::from_error(error, bytes)).await;
    }
    let mut response = response?;
    context.caller.redact_response(&mut response);
    Ok(Response::new(response))
}

/// Resolves the request's collection, and runs `handler` with it. Runs the handler again if it failed because the
/// cached collection was stale. Logs the request if it is a slow query.
pub(crate) async fn in_collection<Req: Sync + 'static, Res: 'static, Fut>(
    context: Context,
    message: Req,
    scope: ScopeFn<Req>,
    handler: fn(Context, Arc<Collection>, Arc<Req>) -> Fut,
) -> Result<Res, ApiError>
where
    Fut: Future<Output = Result<Res, ApiError>>,
{
    let message = Arc::new(message);
    let scope = scope(&message);
    validate::resource_name("collection", scope.collection_name())?;
    validate::batch_size(&*message, &context.coordinator.limits)?;

    let mut timer = Box::new(QueryTimer::new(&context, scope.collection_name(), &*message));
    let attempts = async {
        let mut collection = context.collection(scope).await?;
        loop {
            match handler(context.clone(), Arc::clone(&collection), Arc::clone(&message)).await {
                // If the collection was not stale, `reload_collection` fails with `error`, which ends the loop.
                Err(error) => collection = context.reload_collection(scope, &collection, error).await?,
                response => return response,
            }
        }
    };
    let response = NODE_LATENCY.scope(Arc::clone(&timer.node_latency), attempts).await;
    timer.record_response(response.as_ref().map(|response| response as &dyn Any));
    response
}

/// Rejects a response that exceeds the gRPC message limit, and charges its size to `memory`, if given.
fn check_size<Res: Message>(response: Res, memory: Option<&RequestMemory>) -> Result<Res, ApiError> {
    let bytes = response.encoded_len();
    let limit = MAX_MESSAGE_BYTES;
    if bytes > limit {
        let message = format!("the response has {bytes} bytes, but the limit is {limit}: request less at once");
        return Err(ApiError::new(Reason::MessageTooLarge, message).with_limit("message bytes", limit));
    }

    if let Some(memory) = memory {
        memory.reserve_response(bytes)?;
    }
    Ok(response)
}

/// Logs the outcome of a request: internal errors and data loss as rate-limited warnings, everything else at `debug`.
fn log_outcome(rpc: &'static str, latency: Duration, error: Option<&ApiError>) {
    static FAILURE_LOG_LIMIT: LogLimit = LogLimit::new();
    let millis = latency.as_secs_f64() * 1e3;
    let trace_id = telemetry::trace_id();
    match error {
        None => tracing::debug!(rpc, millis, trace_id, "completed"),
        Some(error) if matches!(error.reason, Reason::Internal | Reason::DataLoss) => {
            if let Some(LogPermit { skipped }) = FAILURE_LOG_LIMIT.try_acquire() {
                tracing::warn!(rpc, millis, trace_id, reason = error.reason.name(), %error, skipped, "failed");
            }
        }
        Some(error) => tracing::debug!(rpc, millis, trace_id, reason = error.reason.name(), %error, "rejected"),
    }
}
