//! `omma get`: shows stored images.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use omma_client::ReadOptions;
use omma_client::proto::{Consistency, Image};
use omma_common::schema::built_in;
use serde_json::json;

use super::Context;
use super::search::consistency;
use crate::args::InCollection;
use crate::exit::CliError;
use crate::output::note;
use crate::table::Table;
use crate::text::hex;

#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// Ids of the images.
    #[arg(required = true, num_args = 1..=omma_common::limits::MAX_IDS)]
    ids: Vec<String>,
    #[command(flatten)]
    within: InCollection,
    /// Include the embeddings (with --json), by the names of their fields.
    #[arg(long, alias = "embedding")]
    embeddings: bool,
    /// Write the thumbnail of the first image, a small JPEG, to this file.
    #[arg(long, value_name = "FILE")]
    thumbnail: Option<PathBuf>,
    /// How fresh the answer must be.
    #[arg(long, default_value = "linearizable", value_parser = consistency())]
    consistency: Consistency,
}

pub(crate) async fn run(context: &Context, args: GetArgs) -> Result<(), CliError> {
    let omma = context.connect().await?;
    let options = ReadOptions {
        consistency: args.consistency,
        include_embeddings: args.embeddings,
        include_thumbnail: args.thumbnail.is_some(),
        ..ReadOptions::default()
    };
    let images = omma
        .batch_get_images(&args.within.collection, args.ids.clone(), &options)
        .await?;
    if let (Some(file), Some(image)) = (&args.thumbnail, images.first()) {
        if image.thumbnail.is_empty() {
            return Err(CliError::Failed(format!("the image {:?} has no thumbnail", image.id)));
        }
        std::fs::write(file, &image.thumbnail).map_err(CliError::writing(file))?;
    }
    let missing: Vec<&String> = args
        .ids
        .iter()
        .filter(|id| !images.iter().any(|i| i.id == **id))
        .collect();
    context.output.result(
        || json!({ "images": images, "missing": missing }),
        || {
            if images.is_empty() {
                String::new()
            } else {
                table(&images) + &of_files(&images)
            }
        },
    )?;
    for Image { id, .. } in images.iter().filter(|image| image.needs_content) {
        note(format!(
            "omma: a model has not seen {id:?}, which has no thumbnail: index its picture again"
        ));
    }
    for id in &missing {
        note(format!("omma: there is no image {id:?} in {}", args.within.collection));
    }
    if missing.is_empty() {
        Ok(())
    } else {
        Err(CliError::Some(missing.len()))
    }
}

/// A line for each image whose file knows something.
fn of_files(images: &[Image]) -> String {
    let known = images.iter().filter(|image| !image.file_attributes.is_empty());
    known
        .map(|image| format!("\nThe file of {} says: {}", image.id, json!(image.file_attributes)))
        .collect()
}

pub(super) fn table(images: &[Image]) -> String {
    let mut table = Table::new(&["id", "picture's BLAKE3", "attributes"]);
    for image in images {
        let digest = match image.content_digest.as_slice() {
            [] => "(put as an embedding)".to_owned(),
            digest => hex(&digest[..digest.len().min(8)]) + "…",
        };
        let added = image
            .fields
            .iter()
            .filter(|(name, _)| !name.starts_with(built_in::PREFIX));
        let known = BTreeMap::from_iter(added.chain(&image.attributes));
        table.row([image.id.clone(), digest, json!(known).to_string()]);
    }
    table.render()
}
