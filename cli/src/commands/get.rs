//! `omma get`: shows stored images.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use omma_client::ReadOptions;
use omma_client::proto::{Consistency, Image};
use omma_common::schema::built_in;
use serde_json::json;

use super::Context;
use super::search::consistency_parser;
use crate::args::CollectionArg;
use crate::exit::CliError;
use crate::output::print_note;
use crate::table::{Column, Table};
use crate::text::hex;

/// The table shows only this many leading bytes of an image file's digest.
const DIGEST_PREFIX_BYTES: usize = 8;

#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// IDs of the images.
    #[arg(required = true, num_args = 1..=omma_common::limits::MAX_IDS)]
    ids: Vec<String>,
    #[command(flatten)]
    collection_arg: CollectionArg,
    /// Include the embeddings in the --json output, keyed by field name.
    #[arg(long, alias = "embedding")]
    embeddings: bool,
    /// Write the thumbnail of the first image, a small JPEG, to this file.
    #[arg(long, value_name = "FILE")]
    thumbnail: Option<PathBuf>,
    /// Read consistency level.
    #[arg(long, default_value = "linearizable", value_parser = consistency_parser())]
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
        .batch_get_images(&args.collection_arg.collection, args.ids.clone(), &options)
        .await?;
    if let Some(file) = &args.thumbnail
        && let Some(image) = images.first()
    {
        if image.thumbnail.is_empty() {
            return Err(CliError::Failed(format!("the image {:?} has no thumbnail", image.id)));
        }
        std::fs::write(file, &image.thumbnail).map_err(CliError::write_error(file))?;
    }

    let missing_ids: Vec<&String> = args
        .ids
        .iter()
        .filter(|id| !images.iter().any(|image| image.id == **id))
        .collect();
    context.output.print_result(
        || json!({ "images": images, "missing": missing_ids }),
        || {
            if images.is_empty() {
                String::new()
            } else {
                image_table(&images) + &describe_file_metadata(&images)
            }
        },
    )?;

    // Omma stores only thumbnails. `needs_content` means that a value such as OCR text requires the original file.
    for Image { id, .. } in images.iter().filter(|image| image.needs_content) {
        print_note(format!(
            "omma: {id:?} is missing a field that cannot be computed from a thumbnail: index its file again"
        ));
    }

    for id in &missing_ids {
        print_note(format!(
            "omma: there is no image {id:?} in {}",
            args.collection_arg.collection
        ));
    }
    if missing_ids.is_empty() {
        Ok(())
    } else {
        Err(CliError::Incomplete(missing_ids.len()))
    }
}

/// Formats one line for each image that has file metadata.
fn describe_file_metadata(images: &[Image]) -> String {
    images
        .iter()
        .filter(|image| !image.file_attributes.is_empty())
        .map(|image| format!("\nFile metadata of {}: {}", image.id, json!(image.file_attributes)))
        .collect()
}

pub(super) fn image_table(images: &[Image]) -> String {
    let mut table = Table::new(&[Column::left("id"), Column::left("BLAKE3"), Column::left("attributes")]);
    for image in images {
        let digest = match image.content_digest.as_slice() {
            // The client stored a precomputed embedding, so there was no file to hash.
            [] => "(embedding only)".to_owned(),
            digest => hex(&digest[..digest.len().min(DIGEST_PREFIX_BYTES)]) + "…",
        };
        // `fields` holds the values that the server has computed, such as tags. Show them together with the attributes,
        // except for the built-in fields, whose names have a reserved prefix.
        let user_fields = image
            .fields
            .iter()
            .filter(|(name, _)| !name.starts_with(built_in::PREFIX));
        let values: BTreeMap<_, _> = user_fields.chain(&image.attributes).collect();
        table.add_row([image.id.clone(), digest, json!(values).to_string()]);
    }
    table.render()
}
