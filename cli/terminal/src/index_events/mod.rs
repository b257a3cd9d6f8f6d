//! Prints the events that `omma-sync` reports while it indexes files.

mod report;

use std::error::Error;
use std::io::{IsTerminal, Write};

use indicatif::ProgressBar;
use omma_cli_common::text::{format_count, format_duration, format_thousands, sanitize_for_terminal};
use omma_sync::{Event, FrameCounts, Observer};

use crate::output::{Output, print_note};
use crate::progress;

impl Observer for Output {
    fn event(&self, event: Event<'_>) -> Result<(), Box<dyn Error + Send + Sync>> {
        match event {
            Event::CollectionCreated(name) => self.print_status(format!("Created the collection {name}."))?,
            // An attribute has values of different types, such as numbers and strings. `difference` describes them.
            Event::MixedTypes { difference, example } => {
                self.note(&format!(
                    "{difference}, such as {}: a filter matches only one of the types",
                    serde_json::json!(example)
                ));
            }
            Event::Indexed { collection, results } => report::print_report(*self, collection, results)?,
            Event::CameraConnected(camera) => {
                self.print_status(format!("Connected to the camera {camera}. Press Ctrl-C to stop."))?;
            }
            Event::CameraProgress { camera, counts } => {
                let FrameCounts { stored, dropped } = counts;
                let json = || serde_json::json!({ "camera": camera, "stored": stored, "dropped": dropped });
                let frames = format_count(stored, "frame", "frames");
                self.print_result(json, || {
                    format!("{camera}: {frames} stored, {} dropped.", format_thousands(dropped))
                })?;
            }
            Event::Watching => self.print_status("Watching the folder. Press Ctrl-C to stop.")?,
            Event::WatchStopped {
                elapsed,
                created_count,
                replaced_count,
                deleted_count,
                failure_count,
            } => {
                let elapsed = format_duration(elapsed);
                let added = format_count(created_count, "image was", "images were");
                let replaced = format_thousands(replaced_count);
                let deleted = format_thousands(deleted_count);
                let failures = if failure_count > 0 {
                    format!(", {failure_count} failed")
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

    fn progress(&self, file_count: u64) -> ProgressBar {
        progress::bar(file_count, "index")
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
