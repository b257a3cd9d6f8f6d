//! The models of the cluster. Pure.

use omma_common::ids::check_collection_name;
use omma_common::limits::{MAX_DIMENSION, MAX_MODELS};
use omma_proto::internal::v1::{Metadata, MetadataRefusal};
use omma_proto::v1::{Model, VectorSpace};

use super::effect::Changed;

/// Adds a model. Two models never have the same name, or the same vector space.
pub(super) fn put(metadata: &mut Metadata, model: Model) -> Changed {
    if check_collection_name(&model.name).is_err() || !model.vector_space.as_ref().is_some_and(is_valid_space) {
        return Err(MetadataRefusal::Invalid);
    }
    let equal = |known: &Model| [known.name == model.name, known.vector_space == model.vector_space];
    match metadata.models.iter().map(equal).find(|equal| equal.contains(&true)) {
        Some([true, true]) => Ok(false),
        Some(_) => Err(MetadataRefusal::ModelExists),
        None if metadata.models.len() >= MAX_MODELS => Err(MetadataRefusal::TooManyModels),
        None => {
            metadata
                .models
                .insert(metadata.models.partition_point(|known| known.name < model.name), model);
            Ok(true)
        }
    }
}

/// Deletes a model, unless it is the default or a field uses it.
pub(super) fn delete(metadata: &mut Metadata, name: &str) -> Changed {
    let at = metadata
        .models
        .iter()
        .position(|model| model.name == name)
        .ok_or(MetadataRefusal::ModelNotFound)?;
    let mut fields = metadata
        .collections
        .iter()
        .flat_map(|entry| &entry.collection)
        .flat_map(|c| &c.fields);
    if metadata.models[at].vector_space == metadata.encoder_space || fields.any(|field| field.model == name) {
        return Err(MetadataRefusal::ModelInUse);
    }
    metadata.models.remove(at);
    Ok(true)
}

pub(super) fn is_valid_space(space: &VectorSpace) -> bool {
    !space.id.is_empty() && (1..=MAX_DIMENSION).contains(&space.dimension)
}
