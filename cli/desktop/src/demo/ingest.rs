//! Indexes the demo's images, except for some that are written later, while a node is down.

use omma_cli_common::text::{format_count, format_duration};
use omma_client::Omma;
use omma_sync::{AttributesById, Failure, PassResults, SourceFile, store_image_files};
use omma_terminal::exit::CliError;
use omma_terminal::output::Output;
use omma_terminal::progress;
use serde_json::{Value, json};

use super::COLLECTION;

/// Every n-th image is held back for the outage.
const HOLD_BACK_STRIDE: usize = 5;
/// The maximum number of images to hold back. They are written one at a time, so more would prolong the outage.
const MAX_OUTAGE_FILES: usize = 30;

pub(super) struct Ingested {
    /// The files that are now searchable. Never empty.
    pub(super) stored_files: Vec<SourceFile>,
    /// The files to write during the outage.
    pub(super) outage_files: Vec<SourceFile>,
    /// The results for `--json`.
    pub(super) report: Value,
}

/// Creates the collection, stores most of `files` in it, and prints a summary.
pub(super) async fn ingest(omma: &Omma, files: Vec<SourceFile>, output: Output) -> Result<Ingested, CliError> {
    let (mut stored_files, outage_files) = split_off_outage_files(files);
    omma.create_collection(COLLECTION, None).await?;

    let bar = progress::bar(stored_files.len() as u64, "Indexing");
    let results = store_image_files(omma, COLLECTION, stored_files.clone(), &AttributesById::new(), &bar).await;
    bar.finish_and_clear();
    let results = results?;
    output.print_status(describe(&results, outage_files.len()))?;

    stored_files.retain(|file| !results.failures.iter().any(|failure| failure.id == file.id));
    if stored_files.is_empty() {
        return Err(CliError::Failed("none of the images could be stored".into()));
    }
    Ok(Ingested {
        stored_files,
        outage_files,
        report: to_json(&results),
    })
}

/// Splits `files` into those to ingest now and those to write during the outage.
fn split_off_outage_files(files: Vec<SourceFile>) -> (Vec<SourceFile>, Vec<SourceFile>) {
    let mut initial_files = Vec::new();
    let mut outage_files = Vec::new();
    for (i, file) in files.into_iter().enumerate() {
        if i % HOLD_BACK_STRIDE == HOLD_BACK_STRIDE - 1 && outage_files.len() < MAX_OUTAGE_FILES {
            outage_files.push(file);
        } else {
            initial_files.push(file);
        }
    }
    (initial_files, outage_files)
}

fn to_json(results: &PassResults) -> Value {
    let failure_json = |failure: &Failure| json!({ "id": failure.id, "reason": failure.reason });
    json!({
        "images": results.stored_count(),
        "bytes": results.bytes_sent,
        "seconds": results.elapsed.as_secs_f64(),
        "failed": results.failures.iter().map(failure_json).collect::<Vec<_>>(),
    })
}

fn describe(results: &PassResults, outage_file_count: usize) -> String {
    let mut text = format!(
        "Indexed {} in {}.",
        format_count(results.stored_count(), "image", "images"),
        format_duration(results.elapsed),
    );
    if outage_file_count > 0 {
        text.push_str(&format!(" {outage_file_count} more will follow while a node is down."));
    }
    if let Some(failure) = results.failures.first() {
        let count = format_count(results.failures.len() as u64, "file", "files");
        text.push_str(&format!(
            "\nRejected {count}, such as {}: {}",
            failure.id, failure.reason
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bounded_share_of_the_files_is_held_back_for_the_outage() {
        for (count, expected) in [(1, (1, 0)), (10, (8, 2)), (153, (123, 30)), (1000, (970, 30))] {
            let (initial_files, outage_files) = split_off_outage_files(vec![SourceFile::default(); count]);
            assert_eq!((initial_files.len(), outage_files.len()), expected);
        }
    }
}
