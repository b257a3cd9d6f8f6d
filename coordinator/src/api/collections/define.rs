//! Validates the definitions of new collections and fields, and resolves them against the cluster's models and field
//! sources. A field's source says what produces its values, such as a model, OCR or the client.

use std::sync::Arc;

use omma_cluster::schema::Schema;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_FIELDS;
use omma_common::models::{is_embedding_model, uncropped_space};
use omma_common::source;
use omma_nodes::cluster_map::ClusterMap;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::FieldSource;
use omma_validate as validate;
use omma_validate::FieldContext;

use crate::context::Context;

/// The cluster state that is needed to resolve field definitions.
pub(crate) struct FieldResolver {
    pub(crate) map: Arc<ClusterMap>,
    sources: Vec<FieldSource>,
}

impl FieldResolver {
    /// Reads the state from the metadata leader. The list of sources is only fetched if one of the `fields` needs it.
    pub(crate) async fn fetch(context: &Context, fields: &[pb::Field]) -> Result<Self, ApiError> {
        let map = context.cluster().fresh_map(context.deadline).await?;
        let mut sources = Vec::new();
        if fields
            .iter()
            .any(|field| !field.source.is_empty() || uses_recognition_model(&map, field))
        {
            let _permit = context
                .coordinator
                .limiters
                .acquire_transfer_permit(context.client)
                .await;
            sources = context.cluster().read_metadata(None, context.deadline).await?.sources;
        }
        Ok(Self { map, sources })
    }

    /// Validates a new field of `collection`, and fills in its defaults. `path` locates the definition in the request,
    /// for error messages, such as `fields[0].`.
    pub(crate) fn resolve(
        &self,
        path: &str,
        definition: pb::Field,
        collection: &pb::Collection,
    ) -> Result<pb::Field, ApiError> {
        if definition.map.as_ref().is_some_and(|map| map.is_supplied) {
            self.map.check_upgraded("a map with a supplied layout")?;
        }
        validate::new_field(
            path,
            definition,
            FieldContext {
                collection,
                models: &self.map.models,
                sources: &self.sources,
            },
        )
    }
}

/// Whether the model of `field` is an OCR model or an object detector.
fn uses_recognition_model(map: &ClusterMap, field: &pb::Field) -> bool {
    map.models
        .iter()
        .any(|model| model.name == field.model && !is_embedding_model(model))
}

/// Checks that the caller may assign a collection to `tenant`. The collection then counts against that tenant's quotas.
pub(super) fn check_tenant(context: &Context, path: &str, tenant: &str) -> Result<(), ApiError> {
    validate::resource_name(path, tenant)?;
    if !context.caller.has_all_collections() {
        return Err(ApiError::new(
            Reason::PermissionDenied,
            "only an admin of all collections may choose a collection's tenant",
        ));
    }
    Ok(())
}

/// Validates a new collection, and fills in its defaults. If it has no vector field, one is added for its
/// `vector_space` (the ID and dimension of an embedding model), or else for the cluster's default model. `path` locates
/// the definition in the request, for error messages.
pub(crate) async fn resolve_collection(
    context: &Context,
    path: &str,
    mut definition: pb::Collection,
) -> Result<pb::Collection, ApiError> {
    validate::enum_value::<pb::Quantization>(&format!("{path}quantization"), definition.quantization)?;
    validate::enum_value::<pb::IndexType>(&format!("{path}index"), definition.index)?;
    validate::image_url(&format!("{path}image_url"), &definition.image_url)?;
    validate::expiry_attribute(&format!("{path}expiry_attribute"), &definition.expiry_attribute)?;
    validate::text_attributes(&format!("{path}text_attributes"), &definition.text_attributes)?;
    validate::languages(&format!("{path}languages"), &definition.languages)?;
    omma_text::validate_synonyms(&format!("{path}synonyms"), &definition.synonyms)?;
    validate::attribute_types(&format!("{path}attribute_types"), &mut definition.attribute_types)?;
    validate::target_recall(&format!("{path}target_recall"), definition.target_recall)?;
    validate::tombstone_retention(&format!("{path}tombstone_retention"), definition.tombstone_retention)?;
    validate::check_entry_count(
        &format!("{path}fields"),
        definition.fields.len(),
        validate::NamedLimit {
            name: "fields",
            max: MAX_FIELDS,
        },
    )?;

    let default_tenant = context.caller.default_tenant_for(&definition.name);
    if definition.tenant.is_empty() || definition.tenant == default_tenant {
        definition.tenant = default_tenant.to_owned();
    } else {
        check_tenant(context, &format!("{path}tenant"), &definition.tenant)?;
    }

    let resolver = FieldResolver::fetch(context, &definition.fields).await?;
    if definition.namespaced {
        resolver.map.check_upgraded("the setting namespaced")?;
    }
    let mut requested_fields: Vec<_> = std::mem::take(&mut definition.fields)
        .into_iter()
        .enumerate()
        .map(|(index, field)| (format!("{path}fields[{index}]."), field))
        .collect();
    // A field that names no source holds embeddings too, unless its model is an OCR model or a detector.
    let is_vector = |field: &pb::Field| {
        ["", source::MODEL, source::CLIENT_SUPPLIED].contains(&field.source.as_str())
            && !uses_recognition_model(&resolver.map, field)
    };
    if !requested_fields.iter().any(|(_, field)| is_vector(field)) {
        let no_model_error = || {
            ApiError::new(
                Reason::NoEncoder,
                "the cluster has no model: give the collection a vector_space",
            )
        };
        // `encoder_space` belongs to the default model. Use its variant that embeds the whole image, without cropping.
        let space = definition
            .vector_space
            .take()
            .or_else(|| resolver.map.encoder_space.as_ref().map(uncropped_space))
            .ok_or_else(no_model_error)?;
        let field = pb::Field {
            vector_space: Some(space),
            ..Default::default()
        };
        requested_fields.insert(0, (path.to_owned(), field));
    }

    for (path, field) in requested_fields {
        let field = resolver.resolve(&path, field, &definition)?;
        if Schema::from(&definition)
            .user_fields()
            .any(|earlier_field| earlier_field.name == field.name || earlier_field.computes_same_values_as(&field))
        {
            return Err(ApiError::invalid_field(
                path.trim_end_matches('.'),
                "has the same name or model as an earlier field",
            ));
        }
        // The first vector field becomes the default for searches (`default_field`), and receives the embeddings that
        // clients send without a field name (`embedding_field`).
        if definition.default_field.is_empty() && field.kind() == pb::FieldKind::Vector {
            definition.default_field.clone_from(&field.name);
            definition.embedding_field.clone_from(&field.name);
        }
        definition.fields.push(field);
    }
    Ok(definition)
}
