//! Formats collections and their fields as text. A field stores one kind of value for each image, such as an embedding.

use std::time::Duration;

use futures::StreamExt;
use omma_cli_common::text::{duration_from_proto, format_count, format_retention, format_size, format_thousands};
use omma_client::Omma;
use omma_client::proto::{Collection, IndexType};
use omma_cluster::schema::{FieldView, Schema};
use omma_common::backup::unfinished_restore;
use omma_common::limits::DEFAULT_TARGET_RECALL;
use omma_terminal::exit::CliError;
use omma_terminal::json;
use omma_terminal::table::{Column, Table};

use super::attribute_settings;
use super::incomplete::{self, IncompleteField};

/// The time limit for counting the images of a list of collections. Listing must also work on an unhealthy cluster.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of collections that are counted concurrently.
const COUNT_CONCURRENCY: usize = 20;

/// Whether a table of fields starts with a column for the collection's name.
#[derive(Clone, Copy)]
enum CollectionColumn {
    Show,
    Hide,
}

/// Describes one collection, without mentioning expired images.
pub(super) async fn describe_collection(omma: &Omma, collection: &Collection) -> String {
    describe_with_expired_count(omma, collection, 0).await
}

/// Describes one collection. `expired_count` is the number of images that have expired but are not deleted yet.
pub(super) async fn describe_with_expired_count(omma: &Omma, collection: &Collection, expired_count: u64) -> String {
    let collections = std::slice::from_ref(collection);
    let incomplete_fields = incomplete::find(omma, collections).await;

    let images = collection
        .image_count
        .map(|n| format!(", with {}", format_count(n, "image", "images")));
    let create_time = collection
        .create_time
        .map(|time| prost_types::Timestamp { nanos: 0, ..time });
    let tenant = if collection.tenant.is_empty() {
        String::new()
    } else {
        format!(" of the tenant {}", collection.tenant)
    };

    let settings = attribute_settings::describe(collection);
    let tombstones = describe_tombstone_retention(collection);
    let index = match collection.index() {
        IndexType::Unspecified | IndexType::Auto => "",
        IndexType::Hnsw => "\nThe index type is hnsw: one HNSW graph at any size.",
    };
    let namespaces = if collection.namespaced {
        "\nThe images belong to namespaces."
    } else {
        ""
    };
    format!(
        "Collection {}{tenant}, created at {}{}\n\n{}{}{}{namespaces}{settings}{tombstones}{index}{}",
        collection.name,
        create_time.unwrap_or_default(),
        images.unwrap_or_default(),
        render_fields(collections, &incomplete_fields, CollectionColumn::Hide),
        describe_expiry(collection, expired_count),
        if collection.keep_gps {
            "\nGPS locations are stored."
        } else {
            ""
        },
        describe_recall(collection)
    )
}

/// Describes how long tombstones are kept. Returns an empty string if the collection uses the default.
fn describe_tombstone_retention(collection: &Collection) -> String {
    let Some(retention) = &collection.tombstone_retention else {
        return String::new();
    };
    let text = format_retention(duration_from_proto(Some(retention)));
    format!("\nThe external versions of deleted images are kept for {text}.")
}

/// Describes the measured and the target recall. Returns an empty string if recall is perfect and no target is set.
fn describe_recall(collection: &Collection) -> String {
    let format_recall = |(name, recall)| {
        if collection.recalls.len() > 1 {
            format!("{recall:.3} for {name}")
        } else {
            format!("{recall:.3}")
        }
    };
    let measured_recalls = collection
        .recalls
        .iter()
        .map(format_recall)
        .collect::<Vec<_>>()
        .join(", ");

    let target = collection.target_recall.unwrap_or(DEFAULT_TARGET_RECALL);
    match collection.target_recall {
        None if collection.recalls.values().all(|recall| *recall == 1.0) => String::new(),
        _ if measured_recalls.is_empty() => format!("\nThe target recall is {target}."),
        _ => format!("\nThe measured recall is {measured_recalls}; the target is {target}."),
    }
}

/// Adds image counts and memory usage, which `list_collections` omits, to the collections that respond in time.
pub(in crate::commands) async fn with_counts(omma: &Omma, mut collections: Vec<Collection>) -> Vec<Collection> {
    let requests = futures::stream::iter(&mut collections).for_each_concurrent(COUNT_CONCURRENCY, |entry| async move {
        let response = omma.get_collection(&entry.name).await;
        if let Ok(collection) = response {
            *entry = collection;
        }
    });
    // After a timeout, the remaining collections are shown without counts.
    let _ = tokio::time::timeout(COUNT_TIMEOUT, requests).await;
    collections
}

/// Renders a table with one row for each field of each collection.
pub(in crate::commands) async fn field_table(omma: &Omma, collections: &[Collection]) -> String {
    let incomplete_fields = incomplete::find(omma, collections).await;
    render_fields(collections, &incomplete_fields, CollectionColumn::Show)
}

fn render_fields(
    collections: &[Collection],
    incomplete_fields: &[IncompleteField],
    collection_column: CollectionColumn,
) -> String {
    let mut table = Table::new(&[
        Column::left("collection"),
        Column::left("field"),
        Column::left("model"),
        Column::left("state"),
        Column::right("dimension"),
        Column::left("vector space"),
        Column::right("images"),
        Column::right("memory"),
    ]);
    for collection in collections {
        // The collection's name and total memory usage only appear in its first row.
        let mut name = match collection_column {
            CollectionColumn::Show => collection.name.clone(),
            CollectionColumn::Hide => String::new(),
        };
        let mut memory = collection.memory_bytes;
        for field in Schema::from(collection).user_fields() {
            let space = field.vector_space.clone().unwrap_or_default();
            table.add_row([
                std::mem::take(&mut name),
                field.name.clone(),
                describe_producer(field),
                describe_state(field, collection, incomplete_fields),
                if field.has_embeddings() {
                    space.dimension.to_string()
                } else {
                    String::new()
                },
                // Users choose the ID of their own vector space. For a computed field, it is only a digest.
                if field.is_computed() { String::new() } else { space.id },
                field.image_count.map(format_thousands).unwrap_or_default(),
                memory.take().map(format_size).unwrap_or_default(),
            ]);
        }
    }

    let mut text = table.without_empty_columns().render();
    for field in incomplete_fields {
        text += &format!(
            "\n{} is incomplete in {}. {}\n",
            field.name, field.collection, field.advice
        );
    }
    for collection in collections {
        if let Some(backup_id) = unfinished_restore(collection) {
            text += &format!(
                "\nThe restore of {backup_id:?} into {} is unfinished, so it may lack images, and accepts no writes. If \
                 it was interrupted, run `omma restore --resume`.\n",
                collection.name
            );
        }
    }
    text
}

/// Describes what produces a field's values, for the "model" column. Anything other than a model is in parentheses.
/// `field.source` is the name of the algorithm that computes the field, such as `tags`.
fn describe_producer(field: FieldView) -> String {
    match field.computed_from() {
        // A learned projection of another field's embeddings.
        Some(input) if field.is_vector() => format!("(learned from {})", input.name),
        Some(input) => format!("({} of {})", field.source, input.name),
        None if field.has_model() || (field.is_objects() && field.is_computed()) => field.model.clone(),
        None if field.is_computed() => format!("({})", field.source),
        // Clients supply the values.
        None => "(supplied)".into(),
    }
}

/// Formats a field's state and options, such as "ready, default". The options are:
///
/// - `regions`: the field holds embeddings of parts of each image.
/// - `prefilter`: OCR only runs on images whose thumbnail shows text.
/// - `query sample`: the index is optimized for queries that the user has supplied.
/// - `background`: the values are computed by a background job instead of during writes.
/// - `default`: searches use this field unless they name another one.
fn describe_state(field: FieldView, collection: &Collection, incomplete_fields: &[IncompleteField]) -> String {
    let is_incomplete = incomplete_fields
        .iter()
        .any(|other| other.collection == collection.name && other.name == field.name);
    let state = if is_incomplete {
        "incomplete".to_owned()
    } else {
        json::enum_name(field.state())
    };

    let background = if field.background { ", background" } else { "" };
    let default = if field.name == collection.default_field {
        ", default"
    } else {
        ""
    };
    let regions = match field.objects_field() {
        Some(objects) => format!(", regions from {}", objects.name),
        None if field.is_regions() => ", regions".to_owned(),
        None => String::new(),
    };
    let prefilter = if field.has_ocr_prefilter() { ", prefilter" } else { "" };
    let query_sample = field.query_sample.as_ref().map_or("", |_| ", query sample");
    format!("{state}{regions}{prefilter}{query_sample}{background}{default}")
}

/// Returns the number of images that have expired but are not deleted yet.
pub(super) async fn count_expired(omma: &Omma, collection: &Collection) -> Result<u64, CliError> {
    if collection.expiry_attribute.is_empty() {
        return Ok(0);
    }
    // The collection's `image_count` includes expired images, whereas `count_images` excludes them.
    let max_facet_values = 0;
    let live_count = omma
        .count_images(&collection.name, None, vec![], max_facet_values)
        .await?
        .image_count;
    Ok(collection.image_count().saturating_sub(live_count))
}

/// Explains when images of the collection expire, if they do.
fn describe_expiry(collection: &Collection, expired_count: u64) -> String {
    let expired_note = match expired_count {
        0 => String::new(),
        n => format!(" Expired but not deleted yet: {}.", format_count(n, "image", "images")),
    };
    match collection.expiry_attribute.as_str() {
        "" => String::new(),
        name => format!("\nImages expire at the time in their attribute {name}.{expired_note}\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_is_explained() {
        let collection = |name: &str| Collection {
            expiry_attribute: name.into(),
            ..Collection::default()
        };
        assert_eq!(describe_expiry(&collection(""), 0), "");
        assert_eq!(
            describe_expiry(&collection("until"), 0),
            "\nImages expire at the time in their attribute until.\n"
        );
        let text = describe_expiry(&collection("until"), 3);
        assert!(text.contains("until. Expired but not deleted yet: 3 images."), "{text}");
    }
}
