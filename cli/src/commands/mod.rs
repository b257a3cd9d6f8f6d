//! The subcommands of `omma`, one per module.

pub(crate) mod alias;
pub(crate) mod certs;
pub(crate) mod cluster;
pub(crate) mod collection;
pub(crate) mod delete;
pub(crate) mod duplicates;
pub(crate) mod embed;
pub(crate) mod erase;
pub(crate) mod get;
mod hit_table;
mod image_cells;
mod image_table;
pub(crate) mod index;
pub(crate) mod jobs;
pub(crate) mod keys;
pub(crate) mod learn;
pub(crate) mod list;
mod missing_counts;
pub(crate) mod model;
mod model_advice;
mod model_test;
mod moments;
mod nothing_found;
mod parsed_query;
pub(crate) mod python;
mod query_args;
pub(crate) mod recommend;
pub(crate) mod search;
pub(crate) mod serve;
pub(crate) mod status;
pub(crate) mod subscription;
pub(crate) mod update;

use omma_client::{Builder, Omma};

use crate::args::GlobalArgs;
use crate::exit::CliError;
use crate::output::Output;

/// The global options and the output format, which are passed to every command.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) global: GlobalArgs,
    pub(crate) output: Output,
}

impl Context {
    pub(crate) async fn connect(&self) -> Result<Omma, CliError> {
        Ok(self.client_builder().connect().await?)
    }

    /// Returns a client builder that is configured from the global options.
    fn client_builder(&self) -> Builder {
        let mut builder = Omma::builder(&self.global.endpoint).timeout(self.global.timeout);
        if let Some(ca) = &self.global.ca {
            builder = builder.ca(ca);
        }
        if let Some(key) = &self.global.api_key {
            builder = builder.api_key(key);
        }
        builder
    }
}
