//! The `external_version` parameter of the routes that write one image.

use omma_common::error::ApiError;
use schemars::JsonSchema;
use serde::Deserialize;

use super::request::{RestRequest, repeated_parameter_error};

#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(super) struct VersionParameter {
    /// The image's version in the source system. The write is ignored as stale unless it is greater than the stored one.
    external_version: Option<u64>,
}

/// Returns the version in the query string, if any.
pub(super) fn from_query(request: &RestRequest) -> Result<Option<u64>, ApiError> {
    Ok(request.parse_parameters::<VersionParameter>()?.external_version)
}

/// Sets the version of a write from a parameter. Fails if the request has already specified a different version.
pub(super) fn set(write_version: &mut Option<u64>, version: u64) -> Result<(), ApiError> {
    if write_version.is_some_and(|other| other != version) {
        return Err(repeated_parameter_error("external_version"));
    }
    *write_version = Some(version);
    Ok(())
}
