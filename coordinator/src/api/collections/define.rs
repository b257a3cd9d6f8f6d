//! Completes new collections and fields, by what the cluster has.

use std::sync::Arc;

use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_COLLECTIONS, MAX_FIELDS};
use omma_common::models::whole_space;
use omma_common::schema::{Schema, source};
use omma_proto::internal::v1::FieldSource;
use omma_proto::v1 as pb;

use super::projections;
use crate::api::call::refusals::too_many;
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
        let (map, mut sources) = (context.cluster().fresh_map(context.deadline).await?, Vec::new());
        if fields.iter().any(|field| !field.source.is_empty()) {
            sources = context.cluster().read_metadata(0, context.deadline).await?.sources;
        }
        Ok(Self { map, sources })
    }

    /// Checks a new field of `collection`, and completes it. The weights of a projection go to the shard nodes. `path` is the
    /// field's place in the request, with a dot.
    pub(crate) async fn field(
        &self,
        context: &Context,
        path: &str,
        new: pb::Field,
        collection: &pb::Collection,
    ) -> Result<pb::Field, ApiError> {
        let mut new = validate::new_field(
            path,
            new,
            Surroundings { collection, models: &self.map.models, sources: &self.sources },
        )?;
        if let Some(projection) = &mut new.projection {
            Box::pin(projections::store(context, projection)).await?;
        }
        Ok(new)
    }
}

/// Checks a new collection, and completes it. Unless one of its fields is a vector, it gets one of its `vector_space`, or else of the
/// cluster's default model. `path` is empty, or its place in the request with a dot.
pub(crate) async fn collection(
    context: &Context,
    path: &str,
    mut new: pb::Collection,
) -> Result<pb::Collection, ApiError> {
    validate::quantization(&format!("{path}quantization"), new.quantization)?;
    validate::picture_url(&format!("{path}picture_url"), &new.picture_url)?;
    validate::expiry_attribute(&format!("{path}expiry_attribute"), &new.expiry_attribute)?;
    validate::at_most(&format!("{path}fields"), ["has", "entries"], new.fields.len(), "fields", MAX_FIELDS)?;
    let means = Means::read(context, &new.fields).await?;
    let (most, known) = (context.coordinator.limits.max_collections, &means.map.collections);
    // The metadata group enforces its own limit exactly, and must accept the retry of a successful creation.
    if most < MAX_COLLECTIONS && known.len() >= most && !known.contains_key(&new.name) {
        return Err(too_many(most));
    }
    let given = std::mem::take(&mut new.fields).into_iter().enumerate();
    let mut wanted = Vec::from_iter(given.map(|(i, field)| (format!("{path}fields[{i}]."), field)));
    if !wanted.iter().any(|(_, field)| ["", source::MODEL, source::SUPPLIED].contains(&field.source.as_str())) {
        let no_model =
            || ApiError::new(Reason::NoEncoder, "the cluster has no model: give the collection a vector_space");
        let space = new
            .vector_space
            .take()
            .or_else(|| means.map.encoder_space.as_ref().map(whole_space))
            .ok_or_else(no_model)?;
        wanted.insert(0, (path.to_owned(), pb::Field { vector_space: Some(space), ..Default::default() }));
    }
    for (path, field) in wanted {
        let field = means.field(context, &path, field, &new).await?;
        if Schema::from(&new).added().any(|earlier| earlier.name == field.name || earlier.is_twin_of(&field)) {
            return Err(ApiError::field(path.trim_end_matches('.'), "has the name or the model of an earlier one"));
        }
        if new.default_field.is_empty() && field.kind() == pb::FieldKind::Vector {
            (new.default_field, new.embedding_field) = (field.name.clone(), field.name.clone());
        }
        new.fields.push(field);
    }
    Ok(new)
}
