//! What every call with one request goes through before and after its handler: the caller's rights, the deadline, the
//! collection, and the logs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::log_limit::{LogLimit, LogPermit};
use omma_common::serve::ConnectInfo;
use omma_common::{rpc_span, telemetry};
use prost::Message;
use tonic::{Request, Response};

use super::{Api, RpcResult};
use crate::access::{AuditEvent, CANCELLED, RejectionCost, RequestMemory, RequestTimeout, Scope, Work};
use crate::cluster_map::Collection;
use crate::context::Context;
use crate::metrics::count_request;
use crate::validate;

/// Says what a message concerns.
pub(crate) type ScopeOf<Req> = fn(&Req) -> Scope<'_>;

/// What the logs know of a call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rpc {
    pub(crate) name: &'static str,
    pub(crate) is_read: bool,
}

/// Serves one call: applies its deadline, checks the caller's right to the message's scope, and writes the logs. It
/// runs in the server's span.
pub(crate) async fn serve<Req: Message, Res: Message, Fut>(
    api: Api,
    Rpc { name: rpc, is_read }: Rpc,
    request: Request<Req>,
    scope: ScopeOf<Req>,
    handler: impl FnOnce(Context, Req) -> Fut,
) -> RpcResult<Res>
where
    Fut: Future<Output = Result<Res, ApiError>>,
{
    let context = Context::new(&api.0, &request)?;
    let begun = Instant::now();
    let address = request.extensions().get::<ConnectInfo>().map(|info| info.address);
    let time = RequestTimeout::from_request(&request);
    let message = request.into_inner();
    let scope = scope(&message);
    let bytes = message.encoded_len();
    let collection = context.audited_name(scope);
    rpc_span::note_collection(&collection);
    let who = context.caller.name.as_deref();
    let mut event = AuditEvent {
        who,
        address,
        rpc,
        is_read,
        collection: &collection,
        outcome: CANCELLED,
    };
    let response = match context.authorize(&scope) {
        Ok(()) => {
            let work = if is_read { Work::Read } else { Work::Write };
            let call = api
                .0
                .limiters
                .turns
                .run(context.client.0, work, || handler(context.clone(), message));
            context.deadline.run(rpc, call).await.flatten()
        }
        Err(denied) => Err(denied),
    };
    let response = response
        .and_then(|response| check_size(response, is_read.then_some(&context.memory)))
        .map_err(|error| time.explain(error));
    log(rpc, begun.elapsed(), response.as_ref().err());
    event.outcome = response.as_ref().err().map_or("OK", |e| e.reason.name());
    count_request(context.caller.tenant.as_deref(), event.outcome);
    drop(event);
    if let Err(error) = &response {
        context.delay_rejection(RejectionCost::from_error(error, bytes)).await;
    }
    Ok(Response::new(response?))
}

/// Finds the collection of a message for its handler. That runs again if the collection was deleted and created again
/// or has other vectors, and this coordinator did not know that.
pub(crate) async fn in_collection<Req: 'static, Res, Fut>(
    context: Context,
    message: Req,
    scope: ScopeOf<Req>,
    handler: fn(Context, Arc<Collection>, Arc<Req>) -> Fut,
) -> Result<Res, ApiError>
where
    Fut: Future<Output = Result<Res, ApiError>>,
{
    let message = Arc::new(message);
    let scope = scope(&message);
    validate::collection_name("collection", scope.collection())?;
    validate::part_count(&*message, &context.coordinator.limits)?;
    let mut collection = context.collection(scope).await?;
    loop {
        match handler(context.clone(), Arc::clone(&collection), Arc::clone(&message)).await {
            Err(error) => collection = context.reload_collection(scope, &collection, error).await?,
            response => return response,
        }
    }
}

/// Refuses an answer that is too large for gRPC: the caller must ask for less. That of a read is charged to its
/// `memory`.
fn check_size<Res: Message>(response: Res, memory: Option<&RequestMemory>) -> Result<Res, ApiError> {
    let bytes = response.encoded_len();
    let limit = MAX_MESSAGE_BYTES;
    if bytes <= limit {
        return memory
            .map_or(Ok(()), |memory| memory.reserve_response(bytes))
            .map(|()| response);
    }
    let text = format!("the answer has {bytes} bytes, and a message can have {limit}: ask for less at once");
    Err(ApiError::new(Reason::MessageTooLarge, text).with_limit("message bytes", limit))
}

/// Logs one line per request: bugs and damage as warnings, with a limit, everything else at `debug`.
fn log(rpc: &'static str, took: Duration, error: Option<&ApiError>) {
    static FAILURES: LogLimit = LogLimit::new();
    let millis = took.as_secs_f64() * 1e3;
    let trace_id = telemetry::trace_id();
    match error {
        None => tracing::debug!(rpc, millis, trace_id, "answered"),
        Some(e) if matches!(e.reason, Reason::Internal | Reason::DataLoss) => {
            if let Some(LogPermit { skipped }) = FAILURES.try_acquire() {
                tracing::warn!(rpc, millis, trace_id, reason = e.reason.name(), error = %e, skipped, "failed");
            }
        }
        Some(e) => tracing::debug!(rpc, millis, trace_id, reason = e.reason.name(), error = %e, "refused"),
    }
}
