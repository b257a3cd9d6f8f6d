//! Decides where the query sample of a field comes from.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use std::fmt;

use omma_cluster::schema::{FieldView, Schema};
use omma_cluster::uid::{CollectionUid, HasUid};
use omma_common::ids::FieldId;
use omma_common::models::strip_uncropped_suffix;
use omma_metadata::lookup::stored_collections;
use omma_proto::v1::Weights;
use omma_proto_internal::v1::Metadata;

/// Identifies a query sample. Equal sources yield equal samples.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum SampleSource {
    /// A matrix of shape `[queries, dimension]` that a client has supplied. `weights` holds only its digest and size.
    Supplied { weights: Weights, dimension: usize },
    /// The built-in prompts, embedded by the model of a vector space.
    Prompts { space_id: String, text_encoder_id: String },
}

impl SampleSource {
    /// Returns the source for `field`, or `None` if the field has no sample.
    ///
    /// `text_encoder_id` looks up a vector space, and returns `None` unless its model is loaded and can embed text.
    pub(super) fn for_field(field: FieldView<'_>, text_encoder_id: impl Fn(&str) -> Option<String>) -> Option<Self> {
        // A regions field is searched with the same queries as its input field.
        let field = if field.is_regions() { field.input()? } else { field };
        if let Some(weights) = &field.query_sample {
            return Some(Self::Supplied {
                weights: weights.clone(),
                dimension: field.dimension(),
            });
        }
        if !field.has_model() {
            return None;
        }

        // The variants of a vector space differ only in how they crop images, which does not affect text.
        let space_id = strip_uncropped_suffix(field.space_id());
        Some(Self::Prompts {
            space_id: space_id.to_owned(),
            text_encoder_id: text_encoder_id(space_id)?,
        })
    }
}

impl fmt::Display for SampleSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Supplied { weights, .. } => {
                write!(formatter, "supplied queries with the digest ")?;
                weights
                    .digest
                    .iter()
                    .try_for_each(|byte| write!(formatter, "{byte:02x}"))
            }
            Self::Prompts { space_id, .. } => write!(formatter, "built-in prompts in the vector space {space_id}"),
        }
    }
}

/// Looks up a field of the collection with the given UID.
pub(super) fn find_field(metadata: &Metadata, uid: CollectionUid, field: FieldId) -> Option<FieldView<'_>> {
    let mut collections = stored_collections(metadata);
    let collection = collections.find(|collection| collection.uid() == uid)?;
    Schema::from(collection).get(field)
}

#[cfg(test)]
mod tests {
    use omma_common::source::{CLIENT_SUPPLIED, MODEL, PROJECTION, REGIONS};
    use omma_common::vector;
    use omma_proto::v1::{Collection, Field, VectorSpace};

    use super::*;

    /// Returns the sources of a vector field, of its regions field, and of a projection of it. Only the model of the
    /// vector space "clip" can embed text.
    fn sources(source: &str, space_id: &str, query_sample: Option<Weights>) -> Vec<Option<SampleSource>> {
        let field = |source: &str, input: &str| Field {
            name: source.into(),
            source: source.into(),
            input: input.into(),
            vector_space: Some(VectorSpace {
                id: space_id.into(),
                dimension: 2,
            }),
            ..Field::default()
        };
        let vector_field = Field {
            query_sample,
            ..field(source, "")
        };
        let collection = Collection {
            fields: vec![vector_field, field(REGIONS, source), field(PROJECTION, source)],
            ..Collection::default()
        };
        Schema::from(&collection)
            .user_fields()
            .map(|field| SampleSource::for_field(field, |space_id| (space_id == "clip").then(|| "text".to_owned())))
            .collect()
    }

    #[test]
    fn the_prompts_are_the_default_for_a_model_that_embeds_text() {
        let prompts = Some(SampleSource::Prompts {
            space_id: "clip".into(),
            text_encoder_id: "text".into(),
        });
        assert_eq!(sources(MODEL, "clip", None), [prompts.clone(), prompts, None]);
        assert_eq!(sources(MODEL, "dinov2", None), [None, None, None]);
        assert_eq!(sources(CLIENT_SUPPLIED, "clip", None), [None, None, None]);
    }

    #[test]
    fn a_supplied_sample_takes_precedence() {
        let weights = Weights::new(vector::to_bytes(&[1.0, 0.0]));
        let supplied = Some(SampleSource::Supplied {
            weights: weights.clone(),
            dimension: 2,
        });
        let expected = [supplied.clone(), supplied, None];
        assert_eq!(sources(MODEL, "clip", Some(weights.clone())), expected);
        assert_eq!(sources(CLIENT_SUPPLIED, "custom", Some(weights)), expected);
    }
}
