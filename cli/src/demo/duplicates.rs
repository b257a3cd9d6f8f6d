//! Stores altered copies among the pictures, and lets the cluster find them.

use omma_client::proto::{DuplicateGroup, DuplicateKind};
use omma_client::{Omma, image_from_content};
use omma_sync::PictureFile;

use super::searching::{prepare, spread};
use super::transforms::TRANSFORMS;
use crate::commands::duplicates::{groups_of, table_of};
use crate::exit::CliError;
use crate::job_progress::outcome;
use crate::output::Output;

/// Most groups that are printed.
const SHOWN: usize = 12;

/// Prints the groups. Returns them, and a sentence about them.
pub(super) async fn find(
    omma: &Omma,
    collection: &str,
    stored: &[PictureFile],
    output: Output,
) -> Result<(Vec<DuplicateGroup>, String), CliError> {
    let mut pairs = Vec::new();
    for (transform, at) in TRANSFORMS.iter().zip(spread(stored.len(), TRANSFORMS.len())) {
        let Some((copy, _)) = prepare(&stored[at], transform).await else {
            continue;
        };
        let id = format!("copies/{}.jpg", transform.label);
        omma.upsert_images(collection, vec![image_from_content(&id, copy)])
            .await?;
        pairs.push([id, stored[at].id.clone()]);
    }
    let job = omma
        .wait_for_job(omma.find_duplicates(collection).await?.job_id, |_| {})
        .await?;
    outcome(omma, &job).await?;
    let groups = groups_of(omma, collection, DuplicateKind::Unspecified).await?;
    let has = |group: &DuplicateGroup, id: &String| group.images.iter().any(|image| image.id == *id);
    let found = pairs
        .iter()
        .filter(|pair| groups.iter().any(|group| pair.iter().all(|id| has(group, id))))
        .count();
    let sentence = format!(
        "With the altered copies stored, `omma duplicates` put {found} of {} beside their originals.",
        pairs.len()
    );
    let table = table_of(&groups[..groups.len().min(SHOWN)]);
    output.say(format!(
        "\n{sentence} The web page shows them under Duplicates.\n{table}"
    ))?;
    Ok((groups, sentence))
}
