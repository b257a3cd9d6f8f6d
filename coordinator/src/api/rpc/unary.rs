//! The steps that surround the handler of every unary RPC: authorization, admission, the deadline and logging.

use std::time::Duration;

use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::{rpc_span, telemetry};
use omma_server::log_limit::{LogLimit, LogPermit};
use tonic::{Request, Response};

use super::call::Call;
use super::response::PublicResponse;
use super::{Api, RpcResult};
use crate::access::{AuditEvent, RejectionCost, RequestMemory, RequestTimeout, WorkKind};
use crate::context::Context;
use crate::metrics::count_request;

/// The properties of an RPC that logging and scheduling need.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RpcInfo {
    pub(crate) name: &'static str,
    pub(crate) is_read: bool,
}

/// Serves one request: checks the caller's access to its scope, runs its handler within the deadline, and logs the
/// outcome.
pub(crate) async fn serve<Res: PublicResponse + ?Sized>(
    api: Api,
    RpcInfo { name: rpc, is_read }: RpcInfo,
    request: Request<Box<dyn Call<Res>>>,
) -> RpcResult<Box<Res>> {
    let context = Context::new(&api.0, &request)?;
    let timeout = RequestTimeout::from_request(&request);
    let call = request.into_inner();
    let scope = call.scope();
    let bytes = call.request_bytes();

    let collection = context.collection_name_for_audit(scope);
    rpc_span::record_collection_name(&collection);
    let mut audit_event = AuditEvent::new(&context.caller, context.address, rpc, &collection);
    if is_read {
        audit_event.record_read();
    } else {
        audit_event.record_write(|| call.request().describe().into_change());
    }

    let authorization = match (context.authorize(&scope), &context.caller.namespace) {
        (Ok(()), Some(namespace)) if !is_read => call.request().check_write_in(namespace),
        (result, _) => result,
    };
    let response = match authorization {
        Ok(()) => {
            let work_kind = if is_read { WorkKind::Read } else { WorkKind::Write };
            let cost = call.request().cost();
            let handler = async { call.run(context.clone()).await };
            let task = api.0.limiters.scheduler.run(context.client.0, work_kind, cost, handler);
            context.deadline.run(rpc, task).await.flatten()
        }
        Err(error) => Err(error),
    };
    // Charge the response to the memory budget only for reads. A write has already been applied, so it must not fail
    // now for lack of memory.
    let response = response
        .and_then(|response| {
            check_size(response.encoded_size(), is_read.then_some(&context.memory))?;
            Ok(response)
        })
        .map_err(|error| timeout.add_limit_to_error(error));

    log_outcome(rpc, context.started_at.elapsed(), response.as_ref().err());
    let outcome = response.as_ref().err().map_or("OK", |error| error.reason.name());
    count_request(context.caller.tenant.as_deref(), outcome);
    audit_event.finish(response.as_deref().map(PublicResponse::effect));

    // Delay the error response to throttle clients that retry too early or send large invalid requests.
    if let Err(error) = &response {
        context.delay_rejection(RejectionCost::from_error(error, bytes)).await;
    }
    let mut response = response?;
    if context.caller.namespace.is_some() {
        response.redact();
    }
    Ok(Response::new(response))
}

/// Rejects a response that exceeds the gRPC message limit, and charges its size to `memory`, if given.
fn check_size(bytes: usize, memory: Option<&RequestMemory>) -> Result<(), ApiError> {
    let limit = MAX_MESSAGE_BYTES;
    if bytes > limit {
        let message = format!("the response has {bytes} bytes, but the limit is {limit}: request less at once");
        return Err(ApiError::new(Reason::MessageTooLarge, message).with_limit("message bytes", limit));
    }

    if let Some(memory) = memory {
        memory.reserve_response(bytes)?;
    }
    Ok(())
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
