//! `omma keys …`: creates API keys.

use std::time::{Duration, SystemTime};

use clap::Subcommand;
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use serde_json::json;

use super::Context;
use crate::exit::CliError;

#[derive(Debug, Subcommand)]
pub(crate) enum KeysCommand {
    /// Create a key: prints it once, with the line to add to the file of --api-keys
    New {
        /// Name of the key in the audit log: 1 to 64 of a-z, 0-9, '-', '_'.
        id: String,
        /// Roles of the key: read, write, admin. No role includes another one.
        #[arg(long, value_name = "ROLE,…", value_delimiter = ',', required = true)]
        roles: Vec<Role>,
        /// Collections that the key gives access to: names, or * for all.
        #[arg(long, value_name = "NAME,…", value_delimiter = ',', required = true)]
        collections: Vec<String>,
        /// Days until the key expires; never if left out.
        #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u64).range(1..=36_500))]
        days: Option<u64>,
        /// The tenant whose key it is. All keys of a tenant share one account, and so do the collections that they create.
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
    },
}

pub(crate) fn run(context: &Context, command: KeysCommand) -> Result<(), CliError> {
    let KeysCommand::New {
        id,
        roles,
        collections,
        days,
        tenant,
    } = command;
    let expires = days.map(|days| SystemTime::now() + Duration::from_hours(24 * days));
    let made = new_key(&id, &roles, &collections, expires).and_then(|key| match &tenant {
        Some(tenant) => key.of_tenant(tenant),
        None => Ok(key),
    });
    let made = made.map_err(|e| CliError::Usage(e.to_string()))?;
    let text = || {
        format!(
            "The key, for its owner only; it cannot be shown again:\n  {}\n\nAdd this line to the file of --api-keys; \
             running coordinators reload it:\n  {}",
            made.key, made.line
        )
    };
    context
        .output
        .result(|| json!({ "key": made.key, "line": made.line }), text)
}
