//! Binds a request to its handler, and erases their types. The code that surrounds the handlers is then compiled once,
//! instead of once for each RPC.

use std::sync::Arc;

use futures::future::BoxFuture;
use omma_common::error::ApiError;
use omma_nodes::cluster_map::Collection;
use omma_nodes::node_latency::NODE_LATENCY;
use omma_validate as validate;
use prost::Message;

use super::request::PublicRequest;
use super::response::PublicResponse;
use super::slow_query::QueryTimer;
use crate::access::Scope;
use crate::context::Context;

/// Extracts the scope from a request message: the collection, or other resource, that the request accesses.
pub(crate) type ScopeFn<Req> = fn(&Req) -> Scope<'_>;

pub(crate) type ResponseFuture<Res = dyn PublicResponse> = BoxFuture<'static, Result<Box<Res>, ApiError>>;

/// A decoded request with its handler. `Res` is a message type only for a caller that reads the response's fields.
pub(crate) trait Call<Res: ?Sized = dyn PublicResponse>: Send + Sync {
    fn request(&self) -> &dyn PublicRequest;

    /// Returns the encoded size of the request.
    fn request_bytes(&self) -> usize;

    /// Returns the resource that the request accesses.
    fn scope(&self) -> Scope<'_>;

    /// Runs the handler.
    fn run(self: Box<Self>, context: Context) -> ResponseFuture<Res>;
}

/// A call whose handler receives only the request.
pub(crate) struct PlainCall<Req, Fut> {
    request: Req,
    scope: ScopeFn<Req>,
    handler: fn(Context, Req) -> Fut,
}

impl<Req, Fut> PlainCall<Req, Fut> {
    pub(crate) fn new(request: Req, scope: ScopeFn<Req>, handler: fn(Context, Req) -> Fut) -> Box<Self> {
        Box::new(Self {
            request,
            scope,
            handler,
        })
    }
}

impl<Req, Output, Fut> Call for PlainCall<Req, Fut>
where
    Req: PublicRequest + Message,
    Output: PublicResponse,
    Fut: Future<Output = Result<Output, ApiError>> + Send + 'static,
{
    fn request(&self) -> &dyn PublicRequest {
        &self.request
    }

    fn request_bytes(&self) -> usize {
        self.request.encoded_len()
    }

    fn scope(&self) -> Scope<'_> {
        (self.scope)(&self.request)
    }

    fn run(self: Box<Self>, context: Context) -> ResponseFuture {
        let Self { request, handler, .. } = *self;
        Box::pin(async move { handler(context, request).await.map(<Box<dyn PublicResponse>>::from) })
    }
}

/// A call whose handler also receives the request's collection. The handler runs again if it fails because the cached
/// collection was stale. The request is logged if it is a slow query.
pub(crate) struct CollectionCall<Req, Fut> {
    request: Arc<Req>,
    scope: ScopeFn<Req>,
    handler: fn(Context, Arc<Collection>, Arc<Req>) -> Fut,
}

impl<Req, Fut> CollectionCall<Req, Fut> {
    pub(crate) fn new(
        request: Req,
        scope: ScopeFn<Req>,
        handler: fn(Context, Arc<Collection>, Arc<Req>) -> Fut,
    ) -> Box<Self> {
        let request = Arc::new(request);
        Box::new(Self {
            request,
            scope,
            handler,
        })
    }
}

impl<Req, Res, Output, Fut> Call<Res> for CollectionCall<Req, Fut>
where
    Req: PublicRequest + Message,
    Res: PublicResponse + ?Sized,
    Box<Res>: From<Output>,
    Fut: Future<Output = Result<Output, ApiError>> + Send + 'static,
{
    fn request(&self) -> &dyn PublicRequest {
        &*self.request
    }

    fn request_bytes(&self) -> usize {
        self.request.encoded_len()
    }

    fn scope(&self) -> Scope<'_> {
        (self.scope)(&self.request)
    }

    fn run(self: Box<Self>, context: Context) -> ResponseFuture<Res> {
        let request = Arc::clone(&self.request);
        let handler = self.handler;
        let attempt: Box<AttemptFn<Res>> = Box::new(move |context, collection| {
            let request = Arc::clone(&request);
            Box::pin(async move { handler(context, collection, request).await.map(<Box<Res>>::from) })
        });
        run_in_collection(context, self, attempt)
    }
}

/// Runs the handler of a [`CollectionCall`] once.
type AttemptFn<Res> = dyn Fn(Context, Arc<Collection>) -> ResponseFuture<Res> + Send + Sync;

fn run_in_collection<Res: PublicResponse + ?Sized>(
    context: Context,
    call: Box<dyn Call<Res>>,
    attempt: Box<AttemptFn<Res>>,
) -> ResponseFuture<Res> {
    Box::pin(async move {
        let scope = call.scope();
        validate::resource_name("collection", scope.collection_name())?;
        call.request().check_batch_size(&context.coordinator.limits)?;

        let mut timer = Box::new(QueryTimer::new(&context, scope.collection_name(), call.request()));
        let attempts = async {
            let mut collection = context.collection(scope).await?;
            loop {
                let error = match attempt(context.clone(), Arc::clone(&collection)).await {
                    Err(error) => error,
                    response => return response,
                };
                // If the collection was not stale, `reload_collection` fails with `error`, which ends the loop.
                collection = Box::pin(context.reload_collection(scope, &collection, error)).await?;
            }
        };
        let response = NODE_LATENCY.scope(Arc::clone(&timer.node_latency), attempts).await;
        timer.record_outcome(response.as_deref().map(PublicResponse::timings));
        response
    })
}
