//! `omma keys`: creates API keys.

use std::time::{Duration, SystemTime};

use clap::Subcommand;
use omma_coordinator::access::Role;
use omma_coordinator::access::keys::new_key;
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(crate) enum KeysCommand {
    /// Create a key, and print it with the line to add to the --api-keys file
    New {
        /// Name of the key in the audit log: 1 to 64 characters from a-z, 0-9, '-' and '_'.
        id: String,
        /// Roles to grant: read, write, admin, backup. No role implies another.
        #[arg(long, value_name = "ROLE,…", value_delimiter = ',', required = true)]
        roles: Vec<Role>,
        /// Collections that the key gives access to: names, or * for all.
        #[arg(long, value_name = "NAME,…", value_delimiter = ',', required = true)]
        collections: Vec<String>,
        /// Days until the key expires. By default, it never expires.
        #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u64).range(1..=36_500))]
        days: Option<u64>,
        /// Tenant that owns the key. A tenant's keys, and the collections that they create, share one set of quotas.
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
        /// Confine the key to the images whose IDs begin with "NAME/".
        #[arg(long, value_name = "NAME")]
        namespace: Option<String>,
    },
}

pub(crate) fn run(context: &Context, command: KeysCommand) -> Result<(), CliError> {
    let KeysCommand::New {
        id,
        roles,
        collections,
        days,
        tenant,
        namespace,
    } = command;
    let expire_time = days.map(|days| SystemTime::now() + Duration::from_hours(24 * days));
    let mut api_key = new_key(&id, &roles, &collections, expire_time);
    if let Some(tenant) = &tenant {
        api_key = api_key.and_then(|key| key.with_tenant(tenant));
    }
    if let Some(namespace) = &namespace {
        api_key = api_key.and_then(|key| key.with_namespace(namespace));
    }
    let api_key = api_key.map_err(|error| CliError::Usage(error.to_string()))?;
    let render_text = || {
        format!(
            "API key (keep it secret; it cannot be shown again):\n  {}\n\nAdd this line to the --api-keys file, which \
             running coordinators reload automatically:\n  {}",
            api_key.key, api_key.line
        )
    };

    context
        .output
        .print_result(|| json!({ "key": api_key.key, "line": api_key.line }), render_text)
}
