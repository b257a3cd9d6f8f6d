//! Commands that register and delete the models of the cluster.
//!
//! A model's *vector space* identifies its embeddings: it has a dimension, and an ID that is a digest of the model's
//! weights, graph and preprocessing.
//!
//! Each command returns `Ok(true)` if it changed the metadata, and `Ok(false)` if there was nothing to change.

use omma_common::ids::check_collection_name;
use omma_common::limits::{MAX_DIMENSION, MAX_MODELS};
use omma_proto::v1::{Model, VectorSpace};
use omma_proto_internal::v1::{Metadata, MetadataRejection};

use crate::effect::ChangeResult;
use crate::lookup::stored_collections;

/// Registers a model, unless it is already registered. Models are sorted by name.
///
/// # Errors
/// `ModelExists` if another model has the same name or the same vector space. Also fails if the model is invalid, or if
/// the cluster has [`MAX_MODELS`] models.
pub(crate) fn upsert(metadata: &mut Metadata, model: Model) -> ChangeResult {
    // Model names follow the same rules as collection names.
    if check_collection_name(&model.name).is_err() || !model.vector_space.as_ref().is_some_and(is_valid_space) {
        return Err(MetadataRejection::Invalid);
    }

    for existing in &metadata.models {
        let same_name = existing.name == model.name;
        let same_space = existing.vector_space == model.vector_space;
        if same_name && same_space {
            return Ok(false);
        }
        if same_name || same_space {
            return Err(MetadataRejection::ModelExists);
        }
    }
    if metadata.models.len() >= MAX_MODELS {
        return Err(MetadataRejection::TooManyModels);
    }

    let position = metadata.models.partition_point(|existing| existing.name < model.name);
    metadata.models.insert(position, model);
    Ok(true)
}

/// Deletes a model.
///
/// # Errors
/// Fails if the model does not exist, is the cluster's default model, or is used by a field, even in a deleted
/// collection.
pub(crate) fn delete(metadata: &mut Metadata, name: &str) -> ChangeResult {
    let position = metadata
        .models
        .iter()
        .position(|model| model.name == name)
        .ok_or(MetadataRejection::ModelNotFound)?;

    // `encoder_space` is the vector space of the cluster's default model.
    let is_default = metadata.models[position].vector_space == metadata.encoder_space;
    let is_used = stored_collections(metadata)
        .flat_map(|collection| &collection.fields)
        .any(|field| field.model == name);
    if is_default || is_used {
        return Err(MetadataRejection::ModelInUse);
    }

    metadata.models.remove(position);
    Ok(true)
}

pub(crate) fn is_valid_space(space: &VectorSpace) -> bool {
    !space.id.is_empty() && (1..=MAX_DIMENSION).contains(&space.dimension)
}
