//! The sources of fields, each in a folder of its own with a row in [`SOURCES`]. `deriver` says what a source must do; `on_write`
//! and the backfill job run it.

pub(crate) mod colors;
mod darkness;
pub(crate) mod deriver;
pub(crate) mod duplicates;
mod embedding;
mod emptiness;
mod file;
mod map;
mod mislabeled;
mod ocr;
pub(crate) mod on_write;
mod outlier;
mod overexposure;
pub(crate) mod projection;
mod regions;
mod sharpness;
mod tags;
mod thumbnail;

use omma_common::error::{ApiError, Reason};
use omma_common::schema::FieldView;
use omma_proto::internal::v1::FieldSource;

use self::deriver::{Deriver, Input, Source};

/// All sources that the nodes run.
const SOURCES: &[Source] = &[
    colors::SOURCE,
    darkness::SOURCE,
    duplicates::SOURCE,
    embedding::SOURCE,
    emptiness::SOURCE,
    file::SOURCE,
    map::SOURCE,
    mislabeled::SOURCE,
    ocr::SOURCE,
    outlier::SOURCE,
    overexposure::SOURCE,
    projection::SOURCE,
    regions::SOURCE,
    sharpness::SOURCE,
    tags::SOURCE,
    thumbnail::SOURCE,
];

/// Who computes the values of a field; `None` if callers or a job of its own give them.
///
/// # Errors
/// If this version does not have its source.
pub(crate) fn deriver_of(field: FieldView) -> Result<Option<&'static dyn Deriver>, ApiError> {
    let unknown = || {
        let problem = format!(
            "this node does not know the source {:?} of the field {:?}: upgrade it",
            field.source, field.name
        );
        ApiError::new(Reason::Internal, problem)
    };
    match field.is_computed() {
        true => Ok(SOURCES
            .iter()
            .find(|source| source.name == field.source)
            .ok_or_else(unknown)?
            .deriver),
        false => Ok(None),
    }
}

/// The sources that can be added to a collection by their names.
pub(crate) fn addable() -> Vec<FieldSource> {
    let described = |source: &Source| {
        let (kind, description) = source.addable?;
        let input = source.deriver?.input();
        Some(FieldSource {
            name: source.name.to_owned(),
            kind: kind.into(),
            description: description.to_owned(),
            attributes: source.attributes.iter().map(|name| (*name).to_owned()).collect(),
            has_input: matches!(input, Input::Field | Input::Neighbors),
            has_neighbors: input == Input::Neighbors,
            has_labels: source.has_labels,
        })
    };
    SOURCES.iter().filter_map(described).collect()
}
