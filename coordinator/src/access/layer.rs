//! The layer that every call of the public API passes: it identifies the caller, checks its rights, and applies the
//! limits per client.

use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use omma_common::fair::QuotaGuard;
use omma_common::serve::{ConnectInfo, hold_until_sent};
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tower::ServiceExt;
use tower::util::{BoxCloneSyncService, service_fn};

use super::Access;
use super::audit::audit_refused;
use super::call_time::CallTime;
use super::caller::{Caller, ClientId, Role};
use super::limits::{ClientLimits, RequestMemory};
use super::messages::Admission;
use crate::metrics::count_request;

/// The health check has nothing confidential, and the probes of an orchestrator have no credentials.
const OPEN: &str = "/grpc.health.v1.Health/Check";
/// Calls that need credentials, but no role.
const FOR_ANY_CALLER: [&str; 2] = [
    "/grpc.health.v1.Health/Watch",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
];
const ENCODING: &str = "grpc-encoding";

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
    /// The roles of which the call with a path needs one; `None` if Omma has no such call.
    pub(crate) roles_of: fn(&str) -> Option<&'static [Role]>,
}

impl AdmissionLayer {
    /// Returns the caller if it may make this call.
    fn authenticate(&self, request: &Request<Body>) -> Result<Arc<Caller>, ApiError> {
        if !self.access.requires_credentials() {
            return self.access.caller(request.headers());
        }
        let path = request.uri().path();
        if path == OPEN {
            return Ok(Arc::new(Caller::without_rights()));
        }
        let roles = (self.roles_of)(path);
        if roles.is_none() && !FOR_ANY_CALLER.contains(&path) {
            // The error does not contain the path, because a stranger's may be long.
            return Err(ApiError::new(
                Reason::PermissionDenied,
                "unknown method: check the client's version",
            ));
        }
        let caller = self.access.caller(request.headers());
        let caller = caller.inspect_err(|e| audit_refused(request, Some("unknown"), e))?;
        if let Some([usual, others @ ..]) = roles
            && others.iter().all(|other| caller.check_role(*other).is_err())
        {
            caller
                .check_role(*usual)
                .inspect_err(|e| audit_refused(request, caller.name.as_deref(), e))?;
        }
        Ok(caller)
    }

    /// Adds [`Admitted`] to a request that may be served, and returns what admits its messages.
    async fn admit(&self, request: &mut Request<Body>) -> Result<Admission, ApiError> {
        let caller = self.authenticate(request)?;
        let address = request.extensions().get::<ConnectInfo>().map(|info| info.address);
        let client = ClientId::of(&caller, address);
        let count = |rejection: &ApiError| count_request(caller.tenant.as_deref(), rejection.reason.name());
        let permit = Arc::new(self.limits.admit(client).await.inspect_err(count)?);
        let memory = RequestMemory::new(&self.limits, client);
        request.extensions_mut().insert(Admitted {
            caller,
            client,
            memory: memory.clone(),
            permit,
        });
        let is_gzip = request
            .headers()
            .get(ENCODING)
            .is_some_and(|encoding| encoding == "gzip");
        if is_gzip {
            request.headers_mut().remove(ENCODING);
        }
        let path = request.uri().path();
        let roles = (self.roles_of)(path);
        let message = roles.map(|_| format!("{}Request", path.rsplit('/').next().unwrap_or_default()).into());
        let is_read = roles.is_some_and(|roles| roles.starts_with(&[Role::Read]));
        Ok(Admission {
            limits: self.limits.clone(),
            client,
            memory,
            message,
            is_read,
            is_gzip,
        })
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
            let layer = layer.clone();
            let inner = inner.clone();
            async move {
                let (memory, admission) = match layer.admit(&mut request).await {
                    Ok(admission) => (admission.memory.clone(), admission),
                    Err(error) => return Ok(error.to_status().into_http()),
                };
                let time = CallTime::new(request.headers(), layer.limits.time);
                request.extensions_mut().insert(time);
                let request = request.map(|body| admission.of_body(body));
                let Ok(answer) = tokio::time::timeout(time.allowed(), inner.oneshot(request)).await else {
                    let error = ApiError::new(
                        Reason::DeadlineExceeded,
                        "the request was not received and answered in time",
                    );
                    return Ok(time.explain(error).to_status().into_http());
                };
                memory.hold_fields(None);
                let mut answer = hold_until_sent(answer?, memory);
                answer
                    .headers_mut()
                    .insert("grpc-accept-encoding", HeaderValue::from_static("gzip,identity"));
                Ok(answer)
            }
        }))
    }
}
