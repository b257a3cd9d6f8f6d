//! Authentication, authorization and admission control. Credentials identify a [`Caller`], the RPC table lists the
//! roles that each RPC requires, and the request message names the collection. Anything not explicitly allowed is
//! denied.
//!
//! [`AdmissionLayer`] checks credentials and roles before the message is read. The `api` module then checks access to
//! the collection.

mod audit;
mod caller;
pub(crate) mod gzip;
mod jwt;
pub mod keys;
mod layer;
mod limiters;
mod messages;
mod rejections;
mod request_timeout;
mod scheduler;
mod scope;

use std::path::PathBuf;
use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use omma_common::tls::Reloadable;
use tonic::codegen::http::HeaderMap;

pub(crate) use audit::{AuditEvent, CANCELLED, may_have_taken_effect};
pub use caller::Role;
pub(crate) use caller::{Caller, ClientId};
pub(crate) use layer::{AdmissionLayer, AdmittedRequest};
pub(crate) use limiters::{Limiters, RequestMemory, out_of_memory};
pub(crate) use rejections::RejectionCost;
pub(crate) use request_timeout::RequestTimeout;
pub(crate) use scheduler::WorkKind;
pub(crate) use scope::Scope;

use jwt::TokenValidator;
use keys::Keys;

use crate::config::{AccessArgs, JwtConfig};

/// The error for an API key file or JWT key set that cannot be loaded.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the keys in {}: {problem}", path.display())]
pub struct AccessError {
    path: PathBuf,
    problem: String,
}

/// Checks credentials. All clones share the API keys and the JWT key set, which are reloaded when their files change.
#[derive(Debug, Clone)]
pub(crate) struct Authenticator {
    keys: Option<Reloadable<Keys>>,
    token_validator: Option<Reloadable<TokenValidator>>,
    /// The caller of all requests if authentication is disabled.
    unrestricted: Arc<Caller>,
}

impl Authenticator {
    pub(crate) fn new(args: &AccessArgs) -> Result<Self, AccessError> {
        let keys = args.api_keys.as_ref().map(|file| Keys::watch(file)).transpose()?;
        let token_validator = args.jwt_config().as_ref().map(JwtConfig::watch).transpose()?;
        Ok(Self {
            keys,
            token_validator,
            unrestricted: Arc::new(Caller::unrestricted()),
        })
    }

    /// Whether callers need credentials.
    pub(crate) fn requires_credentials(&self) -> bool {
        self.keys.is_some() || self.token_validator.is_some()
    }

    /// Authenticates a request by its headers.
    pub(crate) fn authenticate(&self, headers: &HeaderMap) -> Result<Arc<Caller>, ApiError> {
        if !self.requires_credentials() {
            return Ok(self.unrestricted.clone());
        }

        let credential = bearer_credential(headers).ok_or_else(|| unauthenticated("it has no credentials"))?;
        let caller = if keys::is_api_key(credential) {
            self.keys.as_ref().and_then(|keys| keys.get().authenticate(credential))
        } else if let Some(token_validator) = &self.token_validator {
            token_validator
                .get()
                .authenticate(credential)
                .inspect_err(|problem| tracing::debug!(%problem, "rejected a token"))
                .ok()
        } else {
            None
        };

        // The error is the same in all cases, so that it tells an attacker nothing.
        caller
            .map(Arc::new)
            .ok_or_else(|| unauthenticated("its credentials are invalid or have expired"))
    }
}

/// Returns the credential from the `authorization: Bearer …` header, or `None` unless there is exactly one such header.
fn bearer_credential(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all("authorization").iter();
    let value = values.next()?;
    if values.next().is_some() {
        return None;
    }

    let (scheme, credential) = value.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(credential.trim())
}

fn unauthenticated(cause: &str) -> ApiError {
    let message =
        format!("the request was rejected: {cause}; send an API key or a token in the header authorization: Bearer …");
    ApiError::new(Reason::Unauthenticated, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_bearer_credential_is_read() {
        let headers = |values: &[&str]| {
            let mut headers = HeaderMap::new();
            for value in values {
                headers.append("authorization", value.parse().unwrap());
            }
            headers
        };
        assert_eq!(bearer_credential(&headers(&["Bearer a.b"])), Some("a.b"));
        assert_eq!(bearer_credential(&headers(&["bearer  x"])), Some("x"));
        for values in [&[][..], &["Basic x"], &["x"], &["Bearer a", "Bearer b"]] {
            assert_eq!(bearer_credential(&headers(values)), None, "{values:?}");
        }
    }
}
