//! Computed fields: values that the server derives for each image, such as its embedding, its text or its sharpness.
//!
//! A *source* is a named way to compute a field, and its *deriver* is the code that computes the value for one image.
//! Each source has its own module and an entry in [`SOURCES`], and [`deriver`] defines their interface. [`on_write`]
//! runs the derivers for new images, and the backfill job runs them for images that are already stored.

pub(crate) mod colors;
mod darkness;
pub(crate) mod deriver;
pub(crate) mod duplicates;
mod embedding;
mod emptiness;
mod file;
mod map;
mod mislabeled;
mod objects;
mod ocr;
pub(crate) mod on_write;
mod outlier;
mod overexposure;
pub(crate) mod projection;
mod regions;
mod sharpness;
mod tags;
mod thumbnail;

use omma_cluster::schema::FieldView;
use omma_common::error::{ApiError, Reason};
use omma_proto_internal::v1::FieldSource;

use self::deriver::{Deriver, Input, Source};

/// The registry of all field sources.
const SOURCES: &[Source] = &[
    colors::SOURCE,
    darkness::SOURCE,
    duplicates::SOURCE,
    embedding::SOURCE,
    emptiness::SOURCE,
    file::SOURCE,
    map::SOURCE,
    mislabeled::SOURCE,
    objects::SOURCE,
    ocr::SOURCE,
    outlier::SOURCE,
    overexposure::SOURCE,
    projection::SOURCE,
    regions::SOURCE,
    sharpness::SOURCE,
    tags::SOURCE,
    thumbnail::SOURCE,
];

/// Returns the deriver of a field, or `None` if clients or a dedicated job supply its values.
///
/// # Errors
/// Fails if this version of Omma does not know the field's source.
pub(crate) fn find_deriver(field: FieldView) -> Result<Option<&'static dyn Deriver>, ApiError> {
    if !field.is_computed() {
        return Ok(None);
    }

    let Some(source) = SOURCES.iter().find(|source| source.name == field.source) else {
        let problem = format!(
            "this node does not know the source {:?} of the field {:?}: upgrade it",
            field.source, field.name
        );
        return Err(ApiError::new(Reason::Internal, problem));
    };
    Ok(source.deriver)
}

/// Describes the sources that users can add to a collection by name.
pub(crate) fn user_addable_sources() -> Vec<FieldSource> {
    let describe = |source: &Source| {
        let (kind, description) = source.user_addable?;
        let input = source.deriver?.input();
        Some(FieldSource {
            name: source.name.to_owned(),
            kind: kind.into(),
            description: description.to_owned(),
            attributes: source.attributes.iter().map(|name| (*name).to_owned()).collect(),
            has_input: matches!(input, Input::Field | Input::Neighbors),
            uses_neighbors: input == Input::Neighbors,
            uses_labels: source.requires_labels,
        })
    };
    SOURCES.iter().filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use omma_cluster::schema::Schema;
    use omma_proto::v1::Field;

    use super::*;

    /// Such fields must be hidden from callers with a namespace.
    #[test]
    fn sources_that_use_neighbors_are_known_to_depend_on_other_images() {
        for source in user_addable_sources()
            .into_iter()
            .filter(|source| source.uses_neighbors)
        {
            let field = Field {
                source: source.name,
                ..Field::default()
            };
            assert!(Schema::default().view(&field).depends_on_other_images(), "{field:?}");
        }
    }
}
