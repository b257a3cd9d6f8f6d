//! Reads the class of each image, from a table or from an attribute.

use std::collections::HashMap;
use std::path::PathBuf;

use omma_client::proto::Image;
use omma_client::proto::attribute_value::Kind;
use omma_client::{ListOptions, Omma};
use omma_common::filter::exists;
use omma_common::limits::MAX_IDS;
use omma_sync::read_column;

use super::measure::Labels;
use crate::exit::{CliError, blocking};
use crate::output::note;
use crate::text::count;

/// Names of the column with the class. The first existing one is used.
const CLASS_COLUMNS: [&str; 3] = ["label", "class", "category"];

/// The class of each id, from a `column` of the table in a file. `prefix` turns its file names into ids.
pub(crate) async fn read_labels(path: PathBuf, column: Option<String>, prefix: &str) -> Result<Labels, CliError> {
    let read = move || read_column(&path, column.as_deref(), &CLASS_COLUMNS);
    Ok(by_id(
        blocking("reading the table", read).await?.map_err(CliError::Usage)?,
        prefix,
    ))
}

/// The class of each image by its id, which is its name in the table after the prefix.
fn by_id(named: HashMap<String, String>, prefix: &str) -> Labels {
    let id = |name: &str| format!("{prefix}{}", name.trim_start_matches("./").replace('\\', "/"));
    named.into_iter().map(|(name, class)| (id(&name), class)).collect()
}

/// The class of each image that has a text, an integer or a boolean in `attribute`. Fails if none has.
pub(super) async fn of_attribute(omma: &Omma, collection: &str, attribute: &str) -> Result<Labels, CliError> {
    let options = ListOptions {
        filter: Some(exists(attribute)),
        page_size: MAX_IDS as u32,
        ..ListOptions::default()
    };
    let mut labels = Labels::new();
    let mut others = 0;
    let take = |image: Image| {
        let class = class_of(&image, attribute);
        others += u64::from(class.is_none());
        labels.extend(class.map(|class| (image.id, class)));
        true
    };
    omma.each_image(collection, &options, take).await?;
    if labels.is_empty() {
        return Err(CliError::Usage(format!(
            "no image has a text, an integer or a boolean in {attribute:?}"
        )));
    }
    if others > 0 {
        let images = count(others, "image", "images");
        note(format!(
            "omma: left out {images} whose {attribute:?} is no text, integer or boolean"
        ));
    }
    Ok(labels)
}

fn class_of(image: &Image, attribute: &str) -> Option<String> {
    match image
        .attributes
        .get(attribute)
        .or_else(|| image.file_attributes.get(attribute))?
        .kind
        .as_ref()?
    {
        Kind::StringValue(text) => Some(text.clone()),
        Kind::IntegerValue(number) => Some(number.to_string()),
        Kind::BoolValue(is) => Some(is.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_ids() {
        let named = [("./a.jpg", "cat"), ("sub\\b.jpg", "dog")]
            .map(|(name, class)| (name.into(), class.into()))
            .into();
        let expected: Labels = [("p/a.jpg", "cat"), ("p/sub/b.jpg", "dog")]
            .map(|(a, b)| (a.into(), b.into()))
            .into();
        assert_eq!(by_id(named, "p/"), expected);
    }
}
