//! Authentication and authorisation. Credentials identify a [`Caller`], the table of calls says what each call requires, and the
//! message says which collection it concerns. Everything that is not explicitly allowed is denied.
//!
//! The layer checks credentials and roles before it reads a message. `api` checks the collection afterwards.

mod audit;
mod call_time;
mod caller;
pub(crate) mod gzip;
mod jwt;
pub mod keys;
mod layer;
mod limits;
mod messages;
mod rejections;
mod scope;
mod turns;

use std::path::PathBuf;
use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use omma_common::tls::Reloadable;
use tonic::codegen::http::HeaderMap;

pub(crate) use audit::{AuditEvent, CANCELLED, may_have_taken_effect};
pub(crate) use call_time::CallTime;
pub use caller::Role;
pub(crate) use caller::{Caller, ClientId};
pub use jwt::JwtConfig;
pub(crate) use layer::{AdmissionLayer, Admitted};
pub(crate) use limits::{ClientLimits, RequestMemory, out_of_memory};
pub(crate) use rejections::RejectionCost;
pub(crate) use scope::Scope;
pub(crate) use turns::Work;

use jwt::Tokens;
use keys::Keys;

use crate::config::AccessArgs;

/// A file of API keys or of an issuer's keys that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the keys in {}: {problem}", path.display())]
pub struct AccessError {
    path: PathBuf,
    problem: String,
}

/// Checks credentials. Clones share the files, which are reloaded when they change.
#[derive(Debug, Clone)]
pub(crate) struct Access {
    keys: Option<Reloadable<Keys>>,
    tokens: Option<Reloadable<Tokens>>,
    unrestricted: Arc<Caller>,
}

impl Access {
    pub(crate) fn new(args: &AccessArgs) -> Result<Self, AccessError> {
        let keys = args.api_keys.as_ref().map(|file| Keys::watch(file)).transpose()?;
        let tokens = args.jwt().as_ref().map(JwtConfig::watch).transpose()?;
        Ok(Self {
            keys,
            tokens,
            unrestricted: Arc::new(Caller::unrestricted()),
        })
    }

    /// Whether callers need credentials.
    pub(crate) fn requires_credentials(&self) -> bool {
        self.keys.is_some() || self.tokens.is_some()
    }

    /// The caller who sent these headers.
    pub(crate) fn caller(&self, headers: &HeaderMap) -> Result<Arc<Caller>, ApiError> {
        if !self.requires_credentials() {
            return Ok(self.unrestricted.clone());
        }
        let credential = bearer(headers).ok_or_else(|| refused("it has no credentials"))?;
        let caller = if keys::is_key(credential) {
            self.keys.as_ref().and_then(|keys| keys.get().holder(credential))
        } else {
            let holder = self
                .tokens
                .as_ref()
                .map(|tokens| tokens.get().holder(credential))
                .transpose();
            holder
                .inspect_err(|problem| tracing::debug!(%problem, "refused a token"))
                .ok()
                .flatten()
        };
        // The error is the same in all cases: strangers need not know which part was wrong.
        caller
            .map(Arc::new)
            .ok_or_else(|| refused("its credentials are not known here, or have expired"))
    }
}

/// The credential in the header `authorization: Bearer …`; `None` if there are several headers.
fn bearer(headers: &HeaderMap) -> Option<&str> {
    let mut all = headers.get_all("authorization").iter();
    let (only, None) = (all.next()?, all.next()) else {
        return None;
    };
    let (scheme, credential) = only.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(credential.trim())
}

fn refused(why: &str) -> ApiError {
    let text = format!("the call was refused: {why}; send an API key or a token as the header authorization: Bearer …");
    ApiError::new(Reason::Unauthenticated, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_bearer_credential_is_read() {
        let headers = |all: &[&str]| {
            let mut headers = HeaderMap::new();
            for one in all {
                headers.append("authorization", one.parse().unwrap());
            }
            headers
        };
        assert_eq!(bearer(&headers(&["Bearer a.b"])), Some("a.b"));
        assert_eq!(bearer(&headers(&["bearer  x"])), Some("x"));
        for bad in [&[][..], &["Basic x"], &["x"], &["Bearer a", "Bearer b"]] {
            assert_eq!(bearer(&headers(bad)), None, "{bad:?}");
        }
    }
}
