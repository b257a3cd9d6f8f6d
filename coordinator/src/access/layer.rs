//! The layer that every call of the public API passes: it identifies the caller, checks its rights, and applies the
//! limits per client.

use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use omma_common::fair::QuotaGuard;
use omma_common::serve::{ConnectInfo, hold_until_sent};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tower::ServiceExt;
use tower::util::{BoxCloneSyncService, service_fn};

use super::Access;
use super::audit::audit_refused;
use super::caller::{Caller, ClientId};
use super::limits::{ClientLimits, RequestMemory, reserving};
use super::rpcs::{Requirement, requirement};

/// What each admitted request has, as an extension.
#[derive(Debug, Clone)]
pub(crate) struct Admitted {
    pub(crate) caller: Arc<Caller>,
    pub(crate) client: ClientId,
    pub(crate) memory: RequestMemory,
    /// Counts it among the concurrent requests.
    pub(crate) permit: Arc<QuotaGuard>,
}

/// The admission layer.
#[derive(Debug, Clone)]
pub(crate) struct AdmissionLayer {
    pub(crate) access: Access,
    pub(crate) limits: Arc<ClientLimits>,
}

impl AdmissionLayer {
    /// Returns the caller if it may make this call.
    fn authenticate(&self, request: &Request<Body>) -> Result<Arc<Caller>, ApiError> {
        if !self.access.requires_credentials() {
            return self.access.caller(request.headers());
        }
        // The error does not contain the path, because a stranger's may be long.
        let requirement = requirement(request.uri().path())
            .ok_or_else(|| ApiError::new(Reason::PermissionDenied, "unknown method: check the client's version"))?;
        if requirement == Requirement::Nothing {
            return Ok(Arc::new(Caller::without_rights()));
        }
        let caller = self.access.caller(request.headers());
        let caller = caller.inspect_err(|e| audit_refused(request, Some("unknown"), e))?;
        if let Requirement::Role(role) = requirement {
            caller.check_role(role).inspect_err(|e| audit_refused(request, caller.name.as_deref(), e))?;
        }
        Ok(caller)
    }

    /// Adds [`Admitted`] to a request that may be served, and returns the request's memory.
    async fn admit(&self, request: &mut Request<Body>) -> Result<RequestMemory, ApiError> {
        let caller = self.authenticate(request)?;
        let address = request.extensions().get::<ConnectInfo>().map(|info| info.address);
        let client = ClientId::of(&caller, address);
        let permit = Arc::new(self.limits.admit(client).await?);
        let memory = RequestMemory::new(&self.limits, client);
        request.extensions_mut().insert(Admitted { caller, client, memory: memory.clone(), permit });
        Ok(memory)
    }
}

impl<S> tower::Layer<S> for AdmissionLayer
where
    S: tower::Service<Request<Body>, Response = Response<Body>> + Clone + Send + Sync + 'static,
    S::Future: Send,
    S::Error: Send,
{
    type Service = BoxCloneSyncService<Request<Body>, Response<Body>, S::Error>;

    fn layer(&self, inner: S) -> Self::Service {
        let layer = Arc::new(self.clone());
        BoxCloneSyncService::new(service_fn(move |mut request| {
            let (layer, inner) = (layer.clone(), inner.clone());
            async move {
                let (memory, limits) = match layer.admit(&mut request).await {
                    Ok(memory) => (memory, &layer.limits),
                    Err(error) => return Ok(error.to_status().into_http()),
                };
                let request = request.map(|body| reserving(body, memory.clone(), limits));
                let Ok(answer) = tokio::time::timeout(limits.time, inner.oneshot(request)).await else {
                    let text = format!("the request was not received and answered within {:?}", limits.time);
                    let error = ApiError::new(Reason::DeadlineExceeded, text);
                    let error = error.with_limit("max-request-seconds", limits.time.as_secs());
                    return Ok(error.to_status().into_http());
                };
                Ok(hold_until_sent(answer?, memory))
            }
        }))
    }
}
