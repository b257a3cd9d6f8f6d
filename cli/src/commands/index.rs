//! `omma index`: indexes image files with the `omma-sync` crate, and prints the events that it reports.

use std::sync::Arc;

use omma_common::shutdown::Shutdown;
use omma_sync::Options;
use omma_terminal::Context;
use omma_terminal::exit::CliError;

pub(crate) async fn run(context: &Context, options: Options) -> Result<(), CliError> {
    Ok(omma_sync::run(
        &options,
        context.client_builder(),
        Arc::new(context.output),
        Box::new(Shutdown::on_signals),
    )
    .await?)
}
