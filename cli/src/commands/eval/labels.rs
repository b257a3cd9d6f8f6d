//! Reads the class of each image, from a CSV or TSV table or from an attribute.

use std::collections::HashMap;
use std::path::PathBuf;

use omma_cli_common::text::format_count;
use omma_client::proto::Image;
use omma_client::proto::attribute_value::Kind;
use omma_client::{ListOptions, Omma};
use omma_common::filter::exists;
use omma_common::limits::MAX_IDS;
use omma_sync::read_column;
use omma_terminal::exit::{CliError, run_blocking};
use omma_terminal::output::print_note;

use super::measure::Labels;

/// The default names of the class column, in order of preference.
const CLASS_COLUMNS: [&str; 3] = ["label", "class", "category"];

/// Reads each image's class from `column` of a table file. Image IDs are the file names with `prefix` prepended.
pub(crate) async fn read_labels(path: PathBuf, column: Option<String>, prefix: &str) -> Result<Labels, CliError> {
    let read = move || read_column(&path, column.as_deref(), &CLASS_COLUMNS);
    let classes_by_name = run_blocking("reading the table", read)
        .await?
        .map_err(CliError::Usage)?;
    Ok(key_by_id(classes_by_name, prefix))
}

/// Converts the table's file names to image IDs, by normalizing them and prepending `prefix`.
fn key_by_id(classes_by_name: HashMap<String, String>, prefix: &str) -> Labels {
    let id = |name: &str| format!("{prefix}{}", name.trim_start_matches("./").replace('\\', "/"));
    classes_by_name
        .into_iter()
        .map(|(name, class)| (id(&name), class))
        .collect()
}

/// Reads each image's class from a string, integer or boolean attribute. Fails if no image has one.
pub(super) async fn from_attribute(omma: &Omma, collection: &str, attribute: &str) -> Result<Labels, CliError> {
    let options = ListOptions {
        filter: Some(exists(attribute)),
        page_size: MAX_IDS as u32,
        ..ListOptions::default()
    };
    let mut labels = Labels::new();
    let mut skipped_count = 0;
    let collect_label = |image: Image| {
        if let Some(class) = image_class(&image, attribute) {
            labels.insert(image.id, class);
        } else {
            skipped_count += 1;
        }
        true // Continue with the next image.
    };
    omma.for_each_image(collection, &options, collect_label).await?;
    if labels.is_empty() {
        return Err(CliError::Usage(format!(
            "no image has a string, an integer or a boolean in {attribute:?}"
        )));
    }

    if skipped_count > 0 {
        let images = format_count(skipped_count, "image", "images");
        print_note(format!(
            "omma: skipped {images} whose {attribute:?} is not a string, integer or boolean"
        ));
    }
    Ok(labels)
}

/// Returns the value of `attribute` as a class name. A value that the user has set overrides the file's own metadata.
fn image_class(image: &Image, attribute: &str) -> Option<String> {
    let value = image
        .attributes
        .get(attribute)
        .or_else(|| image.file_attributes.get(attribute))?;
    match value.kind.as_ref()? {
        Kind::StringValue(text) => Some(text.clone()),
        Kind::IntegerValue(number) => Some(number.to_string()),
        Kind::BoolValue(flag) => Some(flag.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_ids() {
        let classes_by_name = [("./a.jpg", "cat"), ("sub\\b.jpg", "dog")]
            .map(|(name, class)| (name.into(), class.into()))
            .into();
        let expected: Labels = [("p/a.jpg", "cat"), ("p/sub/b.jpg", "dog")]
            .map(|(id, class)| (id.into(), class.into()))
            .into();
        assert_eq!(key_by_id(classes_by_name, "p/"), expected);
    }
}
