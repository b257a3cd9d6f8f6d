//! `omma get`: shows stored images.

use std::path::PathBuf;

use clap::Args;
use omma_cli_common::flags::CollectionArg;
use omma_client::ReadOptions;
use omma_client::proto::attribute_value::Kind;
use omma_client::proto::{Consistency, Image};
use omma_common::file_attributes::{Attributes, FILE_DIGEST, FRAME_MAC};
use omma_terminal::Context;
use omma_terminal::exit::CliError;
use omma_terminal::output::print_note;
use serde_json::json;

use super::hit_table::format_object;
use super::image_cells::{computed_values, file_cells, format_time};
use super::search::consistency_parser;

#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// IDs of the images.
    #[arg(required = true, num_args = 1..=omma_common::limits::MAX_IDS)]
    ids: Vec<String>,
    #[command(flatten)]
    collection_arg: CollectionArg,
    /// Include the embeddings in the --json output, keyed by field name.
    #[arg(long)]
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
        && let Some(image) = find_first_requested(&args.ids, &images)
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
        || images.iter().map(describe_image).collect::<Vec<_>>().join("\n"),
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

/// Returns the image with the first of `ids`, or `None` if it does not exist. `images` omits the missing IDs.
fn find_first_requested<'a>(ids: &[String], images: &'a [Image]) -> Option<&'a Image> {
    let first_id = ids.first()?;
    images.iter().find(|image| image.id == *first_id)
}

/// Formats a summary line, followed by the image's values under the names that filters use.
fn describe_image(image: &Image) -> String {
    let [_taken, dimensions, size] = file_cells(&image.file_attributes);
    let mut summary = vec![image.id.clone(), dimensions, size];
    summary.retain(|part| !part.is_empty());
    if image.content_digest.is_empty() {
        summary.push("embedding only".to_owned());
    }
    if let Some(version) = image.external_version {
        summary.push(format!("external version {version}"));
    }
    if let Some(time) = image.create_time {
        summary.push(format!("added {} UTC", format_time(time)));
    }

    let mut file_attributes = image.file_attributes.clone();
    // Omit the hashes that only serve to verify original files. They mean nothing to a user.
    file_attributes.remove(FILE_DIGEST);
    file_attributes.remove(FRAME_MAC);
    format!(
        "{}\n{}{}{}{}",
        summary.join(", "),
        describe_values("Attributes", &image.attributes),
        describe_values("Fields", &computed_values(image)),
        describe_objects(image),
        describe_values("File metadata", &file_attributes)
    )
}

/// Formats one line for each detected object, below a heading. Returns an empty string if there are none.
fn describe_objects(image: &Image) -> String {
    if image.objects.is_empty() {
        return String::new();
    }

    let mut section = "  Objects:\n".to_owned();
    for object in &image.objects {
        section.push_str(&format!(
            "    {}\n",
            format_object(&object.label, object.score, object.r#box)
        ));
    }
    section
}

/// Formats one line for each value, below a heading. Returns an empty string if there are no values.
fn describe_values(heading: &str, values: &Attributes) -> String {
    let Some(width) = values.keys().map(|name| name.chars().count()).max() else {
        return String::new();
    };

    let mut section = format!("  {heading}:\n");
    for (name, value) in values {
        let text = match &value.kind {
            Some(Kind::StringValue(text)) => text.replace(char::is_whitespace, " "),
            Some(Kind::StringListValue(list)) => list.values.join(", "),
            Some(Kind::TimestampValue(time)) => time.to_string(),
            _ => json!(value).to_string(),
        };
        section.push_str(&format!("    {name:width$}  {text}\n"));
    }
    section
}

#[cfg(test)]
mod tests {
    use omma_client::attributes::{integer, string};

    use super::*;

    #[test]
    fn a_later_image_does_not_replace_a_missing_first_image() {
        let images = [Image {
            id: "b".to_owned(),
            ..Image::default()
        }];
        let first_found_id = |ids: [&str; 2]| {
            let ids = ids.map(str::to_owned);
            find_first_requested(&ids, &images).map(|image| image.id.clone())
        };
        assert_eq!(first_found_id(["missing", "b"]), None);
        assert_eq!(first_found_id(["b", "missing"]).as_deref(), Some("b"));
    }

    #[test]
    fn digests_and_empty_sections_are_omitted() {
        let file_attributes = [("bytes", integer(38_000)), (FILE_DIGEST, string("00ab"))];
        let image = Image {
            id: "a.jpg".to_owned(),
            content_digest: vec![1; 32],
            file_attributes: file_attributes.map(|(name, value)| (name.to_owned(), value)).into(),
            ..Image::default()
        };
        assert_eq!(
            describe_image(&image),
            "a.jpg, 38 KB\n  File metadata:\n    bytes  38000\n"
        );
    }
}
