//! Rejects reads within a namespace if the coordinator may have failed to mask a field.
//!
//! The coordinator masks the attributes that reveal other namespaces' images, but only those of the fields in the
//! request's header. A replica can have more: a field that was just added, or one that it has not dropped yet.

use omma_cluster::schema::Schema;
use omma_cluster::uid::HasUid;
use omma_common::error::{ApiError, Reason};
use omma_engine::images::{ImageState, schema_of};
use omma_proto_internal::v1::{GroupRequestHeader, StoredSchema};

use super::shard_api::ApiResult;

/// Fails if the read has a namespace, and the replica indexes attributes of a field that `header` lacks.
///
/// Must be called both before and after the read, because a field can be dropped or added while it runs.
pub(super) fn check(state: &ImageState, header: &GroupRequestHeader) -> ApiResult<()> {
    if header.namespace_prefix.is_empty() {
        return Ok(());
    }
    match state.collection(header.uid()) {
        Some(collection) => check_schema(schema_of(&collection), header),
        None => Ok(()),
    }
}

fn check_schema(schema: &StoredSchema, header: &GroupRequestHeader) -> ApiResult<()> {
    for (id, field) in &schema.fields {
        let has_attributes = !field.name.is_empty() || !field.attributes.is_empty();
        if !has_attributes || Schema::from(header).get(*id).is_some() {
            continue;
        }

        let reason = if *id > header.last_field_id {
            // The coordinator reloads the schema, and builds the request again.
            Reason::FieldNotFound
        } else {
            // The coordinator repeats the request until a replica has dropped the field.
            Reason::SchemaChanged
        };
        return Err(ApiError::new(reason, "the collection's fields have changed: try again"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use omma_cluster::schema::stored;
    use omma_proto::v1::Field;

    use super::*;

    #[test]
    fn the_header_must_have_every_field_with_attributes() {
        let current = GroupRequestHeader {
            fields: vec![Field {
                id: 17,
                attributes: vec!["mislabeled.label".into()],
                ..Default::default()
            }],
            last_field_id: 17,
            ..Default::default()
        };
        let schema = stored::from_header(&current);
        assert!(check_schema(&schema, &current).is_ok());

        for (last_field_id, reason) in [(16, Reason::FieldNotFound), (17, Reason::SchemaChanged)] {
            let without_field = GroupRequestHeader {
                last_field_id,
                ..Default::default()
            };
            assert_eq!(check_schema(&schema, &without_field).unwrap_err().reason, reason);
            assert!(check_schema(&stored::from_header(&without_field), &current).is_ok());
        }
    }
}
