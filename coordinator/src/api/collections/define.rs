//! Completes new collections and fields, by what the cluster has.

use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAX_FIELDS;
use omma_common::models::whole_space;
use omma_common::schema::{Schema, source};
use omma_proto::internal::v1::FieldSource;
use omma_proto::v1 as pb;

use crate::cluster_map::ClusterMap;
use crate::context::Context;
use crate::validate::{self, Surroundings};

/// What the cluster has that fields need.
pub(crate) struct Means {
    pub(crate) map: Arc<ClusterMap>,
    sources: Vec<FieldSource>,
}

impl Means {
    /// Reads them from the metadata leader, for these new `fields`.
    pub(crate) async fn read(context: &Context, fields: &[pb::Field]) -> Result<Self, ApiError> {
        let map = context.cluster().fresh_map(context.deadline).await?;
        let mut sources = Vec::new();
        if fields
            .iter()
            .any(|field| !field.source.is_empty() || reads_text(&map, field))
        {
            let _turn = context
                .coordinator
                .limiters
                .transfers
                .acquire(context.client.0, 1)
                .await;
            sources = context.cluster().read_metadata(0, context.deadline).await?.sources;
        }
        Ok(Self { map, sources })
    }

    /// Checks a new field of `collection`, and completes it. `path` is the field's place in the request, with a dot.
    pub(crate) fn field(&self, path: &str, new: pb::Field, collection: &pb::Collection) -> Result<pb::Field, ApiError> {
        validate::new_field(
            path,
            new,
            Surroundings {
                collection,
                models: &self.map.models,
                sources: &self.sources,
            },
        )
    }
}

fn reads_text(map: &ClusterMap, field: &pb::Field) -> bool {
    map.models
        .iter()
        .any(|model| model.name == field.model && omma_common::models::reads_text(model))
}

/// Checks that the caller may give a collection to `tenant`, who is then charged with it.
pub(super) fn check_tenant(context: &Context, path: &str, tenant: &str) -> Result<(), ApiError> {
    validate::collection_name(path, tenant)?;
    let denied = || {
        ApiError::new(
            Reason::PermissionDenied,
            "only an admin of all collections may choose the tenant of one",
        )
    };
    context.caller.has_all_collections().then_some(()).ok_or_else(denied)
}

/// Checks a new collection, and completes it. Unless one of its fields is a vector, it gets one of its `vector_space`, or else of the
/// cluster's default model. `path` is empty, or its place in the request with a dot.
pub(crate) async fn collection(
    context: &Context,
    path: &str,
    mut new: pb::Collection,
) -> Result<pb::Collection, ApiError> {
    validate::quantization(&format!("{path}quantization"), new.quantization)?;
    validate::image_url(&format!("{path}image_url"), &new.image_url)?;
    validate::expiry_attribute(&format!("{path}expiry_attribute"), &new.expiry_attribute)?;
    validate::text_attributes(&format!("{path}text_attributes"), &new.text_attributes)?;
    validate::target_recall(&format!("{path}target_recall"), new.target_recall)?;
    validate::at_most(
        &format!("{path}fields"),
        ["has", "entries"],
        new.fields.len(),
        "fields",
        MAX_FIELDS,
    )?;
    match context.caller.tenant_for(&new.name) {
        own if new.tenant.is_empty() || new.tenant == own => new.tenant = own.to_owned(),
        _ => check_tenant(context, &format!("{path}tenant"), &new.tenant)?,
    }
    let means = Means::read(context, &new.fields).await?;
    let given = std::mem::take(&mut new.fields).into_iter().enumerate();
    let mut wanted = Vec::from_iter(given.map(|(i, field)| (format!("{path}fields[{i}]."), field)));
    let is_vector = |field: &pb::Field| {
        ["", source::MODEL, source::SUPPLIED].contains(&field.source.as_str()) && !reads_text(&means.map, field)
    };
    if !wanted.iter().any(|(_, field)| is_vector(field)) {
        let no_model = || {
            ApiError::new(
                Reason::NoEncoder,
                "the cluster has no model: give the collection a vector_space",
            )
        };
        let space = new
            .vector_space
            .take()
            .or_else(|| means.map.encoder_space.as_ref().map(whole_space))
            .ok_or_else(no_model)?;
        wanted.insert(
            0,
            (
                path.to_owned(),
                pb::Field {
                    vector_space: Some(space),
                    ..Default::default()
                },
            ),
        );
    }
    for (path, field) in wanted {
        let field = means.field(&path, field, &new)?;
        if Schema::from(&new)
            .added()
            .any(|earlier| earlier.name == field.name || earlier.is_twin_of(&field))
        {
            return Err(ApiError::field(
                path.trim_end_matches('.'),
                "has the name or the model of an earlier one",
            ));
        }
        if new.default_field.is_empty() && field.kind() == pb::FieldKind::Vector {
            (new.default_field, new.embedding_field) = (field.name.clone(), field.name.clone());
        }
        new.fields.push(field);
    }
    Ok(new)
}
