//! Describes collections and their fields.

use indicatif::DecimalBytes;
use omma_client::Omma;
use omma_client::proto::Collection;
use omma_common::limits::DEFAULT_TARGET_RECALL;
use omma_common::schema::{FieldView, Schema};

use crate::exit::CliError;
use crate::json;
use crate::table::Table;
use crate::text::{count, thousands};

/// One collection, of whose images so many have `expired`.
pub(super) fn describe(collection: &Collection, expired: u64) -> String {
    let images = collection
        .image_count
        .map(|n| format!(", with {}", count(n, "image", "images")));
    let created = collection
        .create_time
        .map(|time| prost_types::Timestamp { nanos: 0, ..time });
    let tenant = if collection.tenant.is_empty() {
        String::new()
    } else {
        format!(" of the tenant {}", collection.tenant)
    };
    let searched = match collection.text_attributes.join(", ") {
        names if names.is_empty() => names,
        names => format!("\nSearches also look for their words in: {names}."),
    };
    format!(
        "Collection {}{tenant}, created at {}{}\n\n{}{}{}{searched}{}",
        collection.name,
        created.unwrap_or_default(),
        images.unwrap_or_default(),
        rows(std::slice::from_ref(collection), false),
        expiry(collection, expired),
        if collection.keep_gps {
            "\nIt keeps where pictures were taken."
        } else {
            ""
        },
        recall(collection)
    )
}

/// Says what the indexes have measured, unless they miss nothing and no recall was asked for.
fn recall(collection: &Collection) -> String {
    let of = |(name, recall)| {
        if collection.recalls.len() > 1 {
            format!("{recall:.3} for {name}")
        } else {
            format!("{recall:.3}")
        }
    };
    let measured = Vec::from_iter(collection.recalls.iter().map(of)).join(", ");
    let target = collection.target_recall.unwrap_or(DEFAULT_TARGET_RECALL);
    match collection.target_recall {
        None if collection.recalls.values().all(|recall| *recall == 1.0) => String::new(),
        _ if measured.is_empty() => format!("\nThe target for its recall is {target}."),
        _ => format!("\nThe measured recall is {measured}; the target is {target}."),
    }
}

/// A row for each field of each collection.
pub(in crate::commands) fn table(collections: &[Collection]) -> String {
    rows(collections, true)
}

fn rows(collections: &[Collection], is_named: bool) -> String {
    let is_counted = collections.iter().any(|collection| collection.image_count.is_some());
    let columns = [
        "collection",
        "field",
        "model",
        "state",
        ">dimension",
        "vector space",
        ">images",
        ">memory",
    ];
    let shown = usize::from(!is_named)..columns.len() - 2 * usize::from(!is_counted);
    let mut table = Table::new(&columns[shown.clone()]);
    for collection in collections {
        // Only the first row of a collection names it, and has the memory of all.
        let mut name = collection.name.clone();
        let mut memory = collection.memory_bytes;
        for field in Schema::from(collection).added() {
            let space = field.vector_space.clone().unwrap_or_default();
            let cells = [
                std::mem::take(&mut name),
                field.name.clone(),
                match field.computed_from() {
                    Some(input) if field.is_vector() => format!("(learned from {})", input.name),
                    Some(input) => format!("({} of {})", field.source, input.name),
                    None if field.has_model() => field.model.clone(),
                    None if field.is_computed() => format!("({})", field.source),
                    None => "(supplied)".into(),
                },
                state(field, collection),
                if field.has_embeddings() {
                    space.dimension.to_string()
                } else {
                    String::new()
                },
                space.id,
                field.image_count.map(thousands).unwrap_or_default(),
                memory
                    .take()
                    .map(|bytes| DecimalBytes(bytes).to_string())
                    .unwrap_or_default(),
            ];
            table.row(cells[shown.clone()].to_vec());
        }
    }
    table.render()
}

/// "ready, default"
fn state(field: FieldView, collection: &Collection) -> String {
    let background = if field.background { ", background" } else { "" };
    let default = if field.name == collection.default_field {
        ", default"
    } else {
        ""
    };
    let regions = if field.is_regions() { ", regions" } else { "" };
    let gated = if field.gated { ", gated" } else { "" };
    format!("{}{regions}{gated}{background}{default}", json::name(field.state()))
}

/// Number of images that have expired, but are still counted because they are not deleted yet.
pub(super) async fn expired(omma: &Omma, collection: &Collection) -> Result<u64, CliError> {
    if collection.expiry_attribute.is_empty() {
        return Ok(0);
    }
    let found = omma.count_images(&collection.name, None, vec![], 0).await?.image_count;
    Ok(collection.image_count().saturating_sub(found))
}

/// Explains when images of the collection expire, if they do.
fn expiry(collection: &Collection, expired: u64) -> String {
    let has_expired = match expired {
        0 => String::new(),
        n => format!(
            " Already expired, still counted here, and soon deleted: {}.",
            count(n, "image", "images")
        ),
    };
    match collection.expiry_attribute.as_str() {
        "" => String::new(),
        name => format!("\nImages expire at the time in their attribute {name}.{has_expired}\n"),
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
        assert_eq!(expiry(&collection(""), 0), "");
        assert_eq!(
            expiry(&collection("until"), 0),
            "\nImages expire at the time in their attribute until.\n"
        );
        let some = expiry(&collection("until"), 3);
        assert!(
            some.contains("until. Already expired, still counted here, and soon deleted: 3 images."),
            "{some}"
        );
    }
}
