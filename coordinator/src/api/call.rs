//! What every call goes through around its handler: the caller's rights, the deadline, the collection, and the logs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_MESSAGE_BYTES;
use omma_common::log_limit::{LogLimit, LogPermit};
use omma_common::serve::ConnectInfo;
use omma_common::telemetry;
use omma_proto::RpcStatus;
use prost::Message;
use tonic::{Request, Response};

use super::{Api, RpcResult, validate};
use crate::access::{AuditEvent, CANCELLED, RefusalCost, Scope, Scoped};
use crate::cluster_map::Collection;
use crate::context::Context;

impl Api {
    /// Serves one unary call: applies its deadline, checks the caller's right to the message's scope, and writes the
    /// logs. It runs in the server's span.
    pub(crate) async fn unary<Req, Res, Fut>(
        &self,
        rpc: &'static str,
        request: Request<Req>,
        handler: impl FnOnce(Context, Req) -> Fut,
    ) -> RpcResult<Res>
    where
        Req: Scoped + Message,
        Res: Message,
        Fut: Future<Output = Result<Res, ApiError>>,
    {
        let (context, begun) = (Context::new(&self.0, &request)?, Instant::now());
        let address = request.extensions().get::<ConnectInfo>().map(|info| info.address);
        let message = request.into_inner();
        let (scope, bytes) = (message.scope(), message.encoded_len());
        let collection = scope.collection().to_owned();
        let who = context.caller.name.as_deref();
        let mut event = AuditEvent { who, address, rpc, collection: &collection, outcome: CANCELLED };
        let answer = match context.authorise(&scope) {
            Ok(()) => context.deadline.run(rpc, handler(context.clone(), message)).await.and_then(|answer| answer),
            Err(denied) => Err(denied),
        };
        let answer = answer.and_then(check_size);
        log(rpc, begun.elapsed(), answer.as_ref().err());
        event.outcome = answer.as_ref().err().map_or("OK", |e| e.reason.name());
        drop(event);
        if let Err(error) = &answer {
            context.delay_refusal(RefusalCost::of(error, bytes)).await;
        }
        Ok(Response::new(answer?))
    }

    /// As `unary`, for calls about the images of one collection. `handler` runs again if the collection was deleted and
    /// created again, and this coordinator did not know that.
    pub(crate) async fn unary_in_collection<Req, Res, Fut>(
        &self,
        rpc: &'static str,
        request: Request<Req>,
        handler: impl Fn(Context, Arc<Collection>, Arc<Req>) -> Fut,
    ) -> RpcResult<Res>
    where
        Req: Scoped + Message + 'static,
        Res: Message,
        Fut: Future<Output = Result<Res, ApiError>>,
    {
        let serve = |context: Context, message: Req| async move {
            let message = Arc::new(message);
            let Scope::CollectionOrAlias(name) = message.scope() else {
                return Err(ApiError::new(Reason::Internal, "the request names no collection"));
            };
            validate::collection_name("collection", name)?;
            validate::part_count(&*message, &context.coordinator.limits)?;
            let mut collection = context.collection(name).await?;
            loop {
                match handler(context.clone(), Arc::clone(&collection), Arc::clone(&message)).await {
                    Err(error) => collection = context.recreated_collection(name, &collection, error).await?,
                    answer => return answer,
                }
            }
        };
        self.unary(rpc, request, serve).await
    }
}

impl Context {
    /// Checks the caller's right to what a message is about. The rights to an alias are those to its collection, as far
    /// as this coordinator knows: [`Context::collection`] checks what is used in the end.
    pub(super) fn authorise(&self, scope: &Scope<'_>) -> Result<(), ApiError> {
        let Scope::CollectionOrAlias(name) = *scope else { return self.caller.authorise(scope) };
        let map = self.cluster().known_map();
        self.caller.authorise_collection(map.as_ref().map_or(name, |map| map.resolve(name)), name)
    }

    /// The collection of this name or alias, if the caller has the right to it.
    pub(super) async fn collection(&self, name: &str) -> Result<Arc<Collection>, ApiError> {
        let collection = self.cluster().collection(name, self.deadline).await?;
        self.caller.authorise_collection(&collection.entry.name, name)?;
        Ok(collection)
    }

    /// Decides whether to repeat a call about `old` that failed with `error`. If `old` was deleted, and this
    /// coordinator did not know that, returns the collection that has the name now. Otherwise returns the error.
    pub(super) async fn recreated_collection(
        &self,
        name: &str,
        old: &Collection,
        error: ApiError,
    ) -> Result<Arc<Collection>, ApiError> {
        if error.reason != Reason::CollectionNotFound {
            return Err(error);
        }
        self.cluster().fresh_map(self.deadline).await?;
        let new = self.collection(name).await?;
        if new.entry.uid == old.entry.uid { Err(error) } else { Ok(new) }
    }

    /// How long to delay a refusal with this cost.
    pub(super) fn refusal_delay(&self, cost: Option<RefusalCost>) -> Duration {
        let delay = |cost| self.coordinator.clients.refusals.delay(self.client, cost, tokio::time::Instant::now());
        cost.map_or(Duration::ZERO, delay)
    }

    /// Delays an answer that refuses parts of the request. Each part is given with its bytes and its error, if any.
    pub(super) async fn delay_refused_parts<'a>(&self, parts: impl Iterator<Item = (usize, Option<&'a RpcStatus>)>) {
        let bytes = parts.filter_map(|(bytes, error)| match RefusalCost::of_code(error?.code.into(), bytes) {
            Some(RefusalCost::Bytes(bytes)) => Some(bytes),
            _ => None,
        });
        self.delay_refusal(Some(bytes.sum()).filter(|bytes| *bytes > 0).map(RefusalCost::Bytes)).await;
    }

    /// Delays a refusal according to its cost, by half of the time that is left at most.
    pub(super) async fn delay_refusal(&self, cost: Option<RefusalCost>) {
        let delay = self.refusal_delay(cost);
        if !delay.is_zero() {
            tokio::time::sleep(delay.min(self.deadline.left() / 2)).await;
        }
    }
}

/// Refuses an answer that is too large for gRPC: the caller must ask for less.
fn check_size<Res: Message>(answer: Res) -> Result<Res, ApiError> {
    let (bytes, limit) = (answer.encoded_len(), MAX_MESSAGE_BYTES);
    if bytes <= limit {
        return Ok(answer);
    }
    let text = format!("the answer has {bytes} bytes, and a message can have {limit}: ask for less at once");
    Err(ApiError::new(Reason::MessageTooLarge, text).with_limit("message bytes", limit))
}

/// Logs one line per request: bugs and damage as warnings, with a limit, everything else at `debug`.
fn log(rpc: &'static str, took: Duration, error: Option<&ApiError>) {
    static FAILURES: LogLimit = LogLimit::new();
    let (millis, trace_id) = (took.as_secs_f64() * 1e3, telemetry::trace_id());
    match error {
        None => tracing::debug!(rpc, millis, trace_id, "answered"),
        Some(e) if matches!(e.reason, Reason::Internal | Reason::DataLoss) => {
            if let Some(LogPermit { skipped }) = FAILURES.line() {
                tracing::warn!(rpc, millis, trace_id, reason = e.reason.name(), error = %e, skipped, "failed");
            }
        }
        Some(e) => tracing::debug!(rpc, millis, trace_id, reason = e.reason.name(), error = %e, "refused"),
    }
}
