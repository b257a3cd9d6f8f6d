//! Parses the errors that clients receive: the gRPC code, `ErrorInfo.reason`, and field violations.

use anyhow::{Context, Result, bail, ensure};
use omma_common::error::{DOMAIN, Reason};
use omma_proto::RpcStatus;
use tonic::{Code, Status};
use tonic_types::{RpcStatusExt, StatusExt};

/// The error of a whole request, or of one image or query in a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    /// The gRPC code.
    pub code: Code,
    /// `ErrorInfo.reason`.
    pub reason: String,
    /// Field paths of `BadRequest`.
    pub fields: Vec<String>,
    /// Message for developers.
    pub message: String,
    /// Whether it has `RetryInfo`.
    pub has_retry_info: bool,
}

impl Rejection {
    /// Parses the status of a failed request. Fails if it has no `ErrorInfo` from Omma.
    pub fn from_status(status: &Status) -> Result<Self> {
        let info = status
            .get_details_error_info()
            .with_context(|| format!("no ErrorInfo in {status:?}"))?;
        ensure!(
            info.domain == DOMAIN,
            "ErrorInfo of domain {:?} in {status:?}",
            info.domain
        );

        let fields = status
            .get_details_bad_request()
            .map(|details| details.field_violations)
            .unwrap_or_default();
        Ok(Self {
            code: status.code(),
            reason: info.reason,
            fields: fields.into_iter().map(|violation| violation.field).collect(),
            message: status.message().to_owned(),
            has_retry_info: status.get_details_retry_info().is_some(),
        })
    }

    /// Parses the error of one image or query in a batch response. Fails if the item succeeded.
    pub fn from_item(error: Option<&RpcStatus>) -> Result<Self> {
        let error = error.filter(|error| error.code != 0).context("was not rejected")?;
        let info = error
            .get_details_error_info()
            .with_context(|| format!("no ErrorInfo in {error:?}"))?;
        ensure!(
            info.domain == DOMAIN,
            "ErrorInfo of domain {:?} in {error:?}",
            info.domain
        );

        let fields = error
            .get_details_bad_request()
            .map(|details| details.field_violations)
            .unwrap_or_default();
        Ok(Self {
            code: Code::from(error.code),
            reason: info.reason,
            fields: fields.into_iter().map(|violation| violation.field).collect(),
            message: error.message.clone(),
            has_retry_info: error.get_details_retry_info().is_some(),
        })
    }

    /// Parses the error of a request that is expected to fail.
    pub fn from_result<T: std::fmt::Debug>(outcome: Result<T, Status>) -> Result<Self> {
        match outcome {
            Ok(response) => bail!("was not rejected: {response:?}"),
            Err(status) => Self::from_status(&status),
        }
    }

    /// Checks that the error has the given reason, the matching gRPC code, and a message. Unless `field` is empty, the
    /// path of a field violation must contain it.
    pub fn check(&self, reason: Reason, field: &str) -> Result<()> {
        ensure!(self.reason == reason.name(), "{} expected: {self:?}", reason.name());
        ensure!(
            self.code == reason.code(),
            "code {:?} expected: {self:?}",
            reason.code()
        );
        ensure!(self.message.len() > 8, "the message is too short: {self:?}");
        let names_field = field.is_empty() || self.fields.iter().any(|violation| violation.contains(field));
        ensure!(names_field, "expected a violation of field {field:?}: {self:?}");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use omma_common::error::ApiError;

    #[test]
    fn parses_request_and_item_errors_from_omma_only() {
        let error = ApiError::invalid_field("query.k", "must be at most 1000");
        let rejection = Rejection::from_status(&error.to_status()).unwrap();
        let item_rejection = Rejection::from_item(Some(&error.to_rpc_status())).unwrap();
        assert_eq!(rejection, item_rejection);
        rejection.check(Reason::InvalidArgument, "k").unwrap();
        assert!(rejection.check(Reason::InvalidArgument, "id").is_err());
        assert!(rejection.check(Reason::InvalidImage, "k").is_err());
        assert!(Rejection::from_status(&Status::unavailable("tcp")).is_err());
        assert!(Rejection::from_item(None).is_err());
        assert!(Rejection::from_item(Some(&RpcStatus::default())).is_err());
    }
}
