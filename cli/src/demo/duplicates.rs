//! Demonstrates duplicate detection by storing altered copies of some images.

use omma_client::proto::{DuplicateGroup, DuplicateKind};
use omma_client::{Omma, image_from_content};
use omma_sync::SourceFile;

use super::image_search::{alter_image, evenly_spaced_indexes};
use super::transforms::TRANSFORMS;
use crate::commands::duplicates::{group_table, list_groups};
use crate::exit::CliError;
use crate::job_progress::describe_job_result;
use crate::output::Output;

const MAX_PRINTED_GROUPS: usize = 12;

/// Stores altered copies of some images, runs duplicate detection, and prints the duplicate groups. Returns the groups
/// and a one-sentence summary.
pub(super) async fn detect_altered_copies(
    omma: &Omma,
    collection: &str,
    stored_files: &[SourceFile],
    output: Output,
) -> Result<(Vec<DuplicateGroup>, String), CliError> {
    let mut copy_and_original_ids = Vec::new();
    for (transform, index) in TRANSFORMS
        .iter()
        .zip(evenly_spaced_indexes(stored_files.len(), TRANSFORMS.len()))
    {
        let Some((copy, _thumbnail)) = alter_image(&stored_files[index], transform).await else {
            continue;
        };
        let id = format!("copies/{}.jpg", transform.label);
        omma.upsert_images(collection, vec![image_from_content(&id, copy)])
            .await?;
        copy_and_original_ids.push([id, stored_files[index].id.clone()]);
    }

    let job = omma
        .wait_for_job(omma.find_duplicates(collection).await?.job_id, |_| {})
        .await?;
    // Return an error if the job has failed or was cancelled. The description of a successful job is not needed.
    describe_job_result(omma, &job).await?;

    // `Unspecified` selects the default kinds of duplicates: copies and crops.
    let groups = list_groups(omma, collection, DuplicateKind::Unspecified).await?;
    let contains = |group: &DuplicateGroup, id: &String| group.images.iter().any(|image| image.id == *id);
    let match_count = copy_and_original_ids
        .iter()
        .filter(|pair| groups.iter().any(|group| pair.iter().all(|id| contains(group, id))))
        .count();
    let summary = format!(
        "`omma duplicates` grouped {match_count} of {} altered copies with their originals.",
        copy_and_original_ids.len()
    );

    let table = group_table(&groups[..groups.len().min(MAX_PRINTED_GROUPS)]);
    output.print_status(format!("\n{summary} The web UI shows them under Duplicates.\n{table}"))?;
    Ok((groups, summary))
}
