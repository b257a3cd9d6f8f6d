//! What every command receives.

use futures::future::LocalBoxFuture;
use omma_client::{Builder, Omma};

use crate::args::GlobalArgs;
use crate::exit::CliError;
use crate::output::Output;

/// The global options and the output format, which are passed to every command.
#[derive(Debug, Clone)]
pub struct Context {
    /// The options that every command accepts.
    pub global: GlobalArgs,
    /// Prints in the format that the options select.
    pub output: Output,
}

impl Context {
    /// Connects to the coordinator.
    ///
    /// # Errors
    /// Fails if the options are invalid, or if the coordinator cannot be reached.
    pub fn connect(&self) -> LocalBoxFuture<'_, Result<Omma, CliError>> {
        Box::pin(async move { Ok(self.client_builder().connect().await?) })
    }

    /// Returns a client builder that is configured from the global options.
    pub fn client_builder(&self) -> Builder {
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
