//! Reads the file with attributes for `omma index`, and compares its types with those of the collection.

use std::collections::BTreeMap;
use std::path::PathBuf;

use omma_cli_common::text::class;
use omma_client::proto::{AttributeValue, Collection, Image};
use omma_client::{ClientError, ListOptions, Omma, filter};
use omma_common::limits::MAX_IDS;

use crate::attributes::{self, AsText, Table, type_name};
use crate::error::{SyncError, blocking};
use crate::ids::file_of;
use crate::observer::{Event, Observer};
use crate::sources::picture_file::PictureFile;

pub(super) async fn read_table(path: PathBuf, as_text: AsText) -> Result<Table, SyncError> {
    let read = blocking("reading the attributes", move || attributes::read(&path, &as_text));
    read.await?.map_err(SyncError::Usage)
}

/// Reads columns again as text if other images of the collection have text there: a filter would find either those or
/// the new ones. `is_replacing`: the table alone decides. Warns if types still differ. Then says how the table was
/// read.
///
/// # Errors
/// Fails if the table has a value of the expiry attribute that is not a time.
pub(super) async fn check_types(
    omma: &Omma,
    collection: &Collection,
    mut table: Table,
    path: PathBuf,
    files: &[PictureFile],
    is_replacing: bool,
    observer: &dyn Observer,
) -> Result<Table, SyncError> {
    let file = path.display().to_string();
    let name = &collection.name;
    table
        .check_expiry_times(&collection.expiry_attribute)
        .map_err(|problem| SyncError::Usage(format!("{file}: {problem}")))?;

    // Without an answer the table is read as it is. Sending the pictures will show what is wrong.
    let others = match collection.image_count() {
        0 => BTreeMap::new(),
        _ => other_types(omma, name, &table, files, is_replacing)
            .await
            .unwrap_or_default(),
    };
    let why = |(attribute, value): (&str, &AttributeValue)| {
        let (id, _) = others.get(attribute).filter(|(_, old)| class(old) == Some("a text"))?;
        let why = format!(
            "as for {id} in {name}; call it {attribute}:{} to change that",
            type_name(value)
        );
        Some((attribute.to_owned(), why))
    };
    let mut as_text: AsText = table.examples().into_iter().filter_map(why).collect();
    as_text.remove(&collection.expiry_attribute);
    if !as_text.is_empty() && !is_replacing {
        table = read_table(path, as_text).await?;
    }
    for (attribute, value) in table.examples() {
        let other = others.get(attribute).map(|(_, old)| (old, class(old), class(value)));
        if let Some((old, Some(before), Some(now))) = other.filter(|(_, before, now)| before != now) {
            let difference = &format!("{attribute} is {now} in {file}, but {before} in {name}");
            observer.event(Event::MixedTypes {
                difference,
                example: old,
            })?;
        }
    }
    if let Some(understood) = &table.understood {
        observer.note(&format!("{file}: {understood}"));
    }
    Ok(table)
}

/// Attributes that have another type in the collection, each with an image that keeps its value there, and that value.
async fn other_types(
    omma: &Omma,
    collection: &str,
    table: &Table,
    files: &[PictureFile],
    is_replacing: bool,
) -> Result<BTreeMap<String, (String, AttributeValue)>, ClientError> {
    let mut others = BTreeMap::new();
    let mut given = None;
    for (attribute, value) in table.examples() {
        let differs = |old: &AttributeValue| class(old) != class(value);
        let mut options = ListOptions {
            filter: Some(filter::exists(attribute)),
            page_size: 1,
            ..ListOptions::default()
        };
        let first = omma
            .list_images(collection, &options, "")
            .await?
            .images
            .into_iter()
            .next();
        if !first.is_some_and(|image| image.attributes.get(attribute).is_some_and(differs)) {
            continue;
        }
        let given = given.get_or_insert_with(|| table.clone().for_files(files).given);
        let is_replaced = |id: &str| {
            given
                .get(file_of(id))
                .is_some_and(|attributes| is_replacing || attributes.contains_key(attribute))
        };
        options.page_size = MAX_IDS as u32;
        let take = |mut image: Image| {
            let old = image
                .attributes
                .remove(attribute)
                .filter(|old| differs(old) && !is_replaced(&image.id));
            let is_found = old.is_some();
            others.extend(old.map(|old| (attribute.to_owned(), (image.id, old))));
            !is_found
        };
        omma.each_image(collection, &options, take).await?;
    }
    Ok(others)
}
