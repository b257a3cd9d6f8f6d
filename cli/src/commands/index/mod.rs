//! `omma index`: indexes image files with the `omma-sync` crate, and prints the events that it reports.

mod report;

use std::error::Error;
use std::io::{IsTerminal, Write};
use std::sync::Arc;

use indicatif::ProgressBar;
use omma_common::shutdown::Shutdown;
use omma_sync::{Event, Observer, Options};

use super::Context;
use crate::exit::CliError;
use crate::output::{Output, print_note};
use crate::progress;
use crate::text::{format_count, format_duration, format_thousands, sanitize_for_terminal};

pub(crate) async fn run(context: &Context, options: Options) -> Result<(), CliError> {
    Ok(omma_sync::run(
        &options,
        context.client_builder(),
        Arc::new(context.output),
        Shutdown::on_signals,
    )
    .await?)
}

impl Observer for Output {
    fn event(&self, event: Event<'_>) -> Result<(), Box<dyn Error + Send + Sync>> {
        match event {
            Event::CollectionCreated(name) => self.print_status(format!("Created the collection {name}."))?,
            Event::MixedTypes { difference, example } => {
                self.note(&format!(
                    "{difference}, such as {}: a filter matches only one of the types",
                    serde_json::json!(example)
                ));
            }
            Event::Indexed { collection, results } => report::print_report(*self, collection, results)?,
            Event::Watching => self.print_status("Watching the folder. Press Ctrl-C to stop.")?,
            Event::WatchStopped {
                elapsed,
                created_count: created,
                replaced_count: replaced,
                deleted_count: deleted,
                failure_count: failed,
            } => {
                let elapsed = format_duration(elapsed);
                let added = format_count(created, "image was", "images were");
                let replaced = format_thousands(replaced);
                let deleted = format_thousands(deleted);
                let failures = if failed > 0 {
                    format!(", {failed} failed")
                } else {
                    String::new()
                };
                self.print_status(format!(
                    "Watched for {elapsed}: {added} added, {replaced} replaced, {deleted} deleted{failures}."
                ))?;
            }
        }
        Ok(())
    }

    fn note(&self, text: &str) {
        print_note(format!("omma: {text}"));
    }

    fn progress(&self, files: u64) -> ProgressBar {
        progress::bar(files, "index")
    }

    fn confirm(&self, question: &str) -> bool {
        if !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
            return false;
        }

        let _ = write!(std::io::stderr(), "{} [y/N] ", sanitize_for_terminal(question));
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer).is_ok() && answer.trim().to_lowercase().starts_with('y')
    }
}
