//! Demonstrates duplicate detection by storing altered copies of one image.

use std::path::Path;

use omma_client::proto::{DuplicateGroup, DuplicateKind};
use omma_client::{Omma, image_from_content};
use omma_sync::SourceFile;
use omma_terminal::duplicates::{explain_verdict, list_groups};
use omma_terminal::exit::CliError;
use omma_terminal::job_progress::{describe_job_result, follow_job};
use omma_terminal::json::enum_name;
use omma_terminal::output::Output;
use omma_terminal::table::{Column, Table};

use super::COLLECTION;
use super::image_search::evenly_spaced_indexes;
use super::transforms::{TRANSFORMS, Transform, UNSUPPORTED_FORMAT_NOTE};

/// The maximum number of files to try, in case the demo cannot decode some of them.
const MAX_ATTEMPTS: usize = 4;

/// Stores altered copies of one image, runs duplicate detection, and prints the verdicts for the image and its copies.
/// Returns all duplicate groups of the collection.
pub(super) async fn detect_altered_copies(
    omma: &Omma,
    stored_files: &[SourceFile],
    output: Output,
) -> Result<Vec<DuplicateGroup>, CliError> {
    let Some(original_id) = store_copies(omma, stored_files).await? else {
        output.print_status(format!("\nDuplicates: {UNSUPPORTED_FORMAT_NOTE}"))?;
        return Ok(Vec::new());
    };

    let job_id = omma.find_duplicates(COLLECTION).await?.job_id;
    let job = follow_job(omma, job_id).await?;
    // Return an error if the job has failed or was cancelled. The description of a successful job is not needed.
    describe_job_result(omma, &job).await?;

    // `Unspecified` selects the default kinds of duplicates: copies and crops.
    let groups = list_groups(omma, COLLECTION, DuplicateKind::Unspecified).await?;
    output.print_status(format!(
        "\nDuplicates: after adding {} copies of {original_id}\n{}",
        TRANSFORMS.len(),
        verdict_table(&original_id, &groups)
    ))?;
    Ok(groups)
}

/// Chooses an image, and stores a copy of it for each transform. Returns its ID, or `None` if no file can be decoded.
async fn store_copies(omma: &Omma, stored_files: &[SourceFile]) -> Result<Option<String>, CliError> {
    for index in evenly_spaced_indexes(stored_files.len(), MAX_ATTEMPTS) {
        let original = &stored_files[index];
        let mut copies = Vec::new();
        for transform in &TRANSFORMS {
            if let Some(content) = transform.apply_to_file(&original.path).await {
                copies.push(image_from_content(copy_id(&original.id, transform), content));
            }
        }

        if copies.len() == TRANSFORMS.len() {
            for copy in copies {
                omma.upsert_images(COLLECTION, vec![copy]).await?;
            }
            return Ok(Some(original.id.clone()));
        }
    }
    Ok(None)
}

/// Returns the ID of an altered copy. It keeps the original's file name, because duplicate detection treats additional
/// words in a name as information that deleting the copy would lose.
fn copy_id(original_id: &str, transform: &Transform) -> String {
    let stem = Path::new(original_id).file_stem().unwrap_or_default().to_string_lossy();
    format!("demo copies/{}/{stem}.jpg", transform.label)
}

fn verdict_table(original_id: &str, groups: &[DuplicateGroup]) -> String {
    let mut labeled_ids = vec![("original", original_id.to_owned())];
    for transform in &TRANSFORMS {
        labeled_ids.push((transform.label, copy_id(original_id, transform)));
    }

    let mut table = Table::new(&[Column::left("  image"), Column::left("verdict"), Column::left("reason")]);
    for (label, id) in labeled_ids {
        let mut images = groups.iter().flat_map(|group| &group.images);
        let (verdict, reason) = match images.find(|image| image.id == id) {
            Some(image) => (enum_name(image.verdict()), explain_verdict(image)),
            None => ("none".to_owned(), "not detected as a duplicate".to_owned()),
        };
        table.add_row([format!("  {label}"), verdict, reason]);
    }
    table.render()
}
