//! Reads the attribute file for `omma index`, and compares its types with those in the collection.

use std::collections::BTreeMap;
use std::path::PathBuf;

use omma_cli_common::text::describe_type;
use omma_client::proto::attribute_value::Kind;
use omma_client::proto::{AttributeValue, Collection, Image};
use omma_client::{ClientError, ListOptions, Omma, filter};
use omma_common::limits::MAX_IDS;

use crate::attributes::{self, StringColumns, Table, type_name};
use crate::error::{SyncError, blocking};
use crate::ids::file_id;
use crate::observer::{Event, Observer};
use crate::sources::listing::SourceFile;

pub(super) async fn read_table(path: PathBuf, string_columns: StringColumns) -> Result<Table, SyncError> {
    let read = blocking("reading the attributes", move || {
        attributes::read(&path, &string_columns)
    });
    read.await?.map_err(SyncError::Usage)
}

/// Reconciles the table's types with the collection, and reports how the table was parsed.
///
/// If other images store an attribute as a string, its column is parsed again as strings, because a filter matches only
/// one type. This is skipped if `is_replacing` is set. Any remaining mismatch causes a warning.
///
/// # Errors
/// Fails if a value of the expiry attribute is not a time.
pub(super) async fn check_types(
    omma: &Omma,
    collection: &Collection,
    mut table: Table,
    path: PathBuf,
    files: &[SourceFile],
    is_replacing: bool,
    observer: &dyn Observer,
) -> Result<Table, SyncError> {
    let file = path.display().to_string();
    let name = &collection.name;
    table
        .check_expiry_times(&collection.expiry_attribute)
        .map_err(|problem| SyncError::Usage(format!("{file}: {problem}")))?;

    // If the lookup fails, keep the inferred types. The upload will report the underlying error.
    let conflicts = match collection.image_count() {
        0 => BTreeMap::new(),
        _ => find_type_conflicts(omma, name, &table, files, is_replacing)
            .await
            .unwrap_or_default(),
    };
    let string_override = |(attribute, value): (&str, &AttributeValue)| {
        let (id, _) = conflicts
            .get(attribute)
            .filter(|(_, old)| matches!(old.kind, Some(Kind::StringValue(_) | Kind::StringListValue(_))))?;
        let reason = format!(
            "as for {id} in {name}; call it {attribute}:{} to change that",
            type_name(value)
        );
        Some((attribute.to_owned(), reason))
    };
    let mut string_columns: StringColumns = table.examples().into_iter().filter_map(string_override).collect();
    string_columns.remove(&collection.expiry_attribute);
    if !string_columns.is_empty() && !is_replacing {
        table = read_table(path, string_columns).await?;
    }

    for (attribute, value) in table.examples() {
        let other = conflicts
            .get(attribute)
            .map(|(_, old)| (old, describe_type(old), describe_type(value)));
        if let Some((old, Some(old_type), Some(new_type))) =
            other.filter(|(_, old_type, new_type)| old_type != new_type)
        {
            let difference = &format!("{attribute} is {new_type} in {file}, but {old_type} in {name}");
            observer.event(Event::MixedTypes {
                difference,
                example: old,
            })?;
        }
    }
    if let Some(summary) = &table.summary {
        observer.note(&format!("{file}: {summary}"));
    }
    Ok(table)
}

/// Finds the attributes that have a different type in the collection. For each, returns the ID and value of an image
/// that the table will not overwrite.
async fn find_type_conflicts(
    omma: &Omma,
    collection: &str,
    table: &Table,
    files: &[SourceFile],
    is_replacing: bool,
) -> Result<BTreeMap<String, (String, AttributeValue)>, ClientError> {
    let mut conflicts = BTreeMap::new();
    let mut user_attributes = None;
    for (attribute, value) in table.examples() {
        let differs = |old: &AttributeValue| describe_type(old) != describe_type(value);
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

        let user_attributes = user_attributes.get_or_insert_with(|| table.clone().match_files(files).user_attributes);
        let is_replaced = |id: &str| {
            user_attributes
                .get(file_id(id))
                .is_some_and(|attributes| is_replacing || attributes.contains_key(attribute))
        };
        options.page_size = MAX_IDS as u32;
        let visit = |mut image: Image| {
            let old = image
                .attributes
                .remove(attribute)
                .filter(|old| differs(old) && !is_replaced(&image.id));
            let Some(old) = old else { return true };
            conflicts.insert(attribute.to_owned(), (image.id, old));
            false
        };
        omma.for_each_image(collection, &options, visit).await?;
    }
    Ok(conflicts)
}
