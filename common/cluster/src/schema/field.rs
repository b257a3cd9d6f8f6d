//! The capabilities of a field. Other code queries [`FieldView`] instead of interpreting a field's settings.
//!
//! A field is a value that a collection stores for each image. Its *kind* is the data type, and its *source* says what
//! generates the values. A derived field is computed from the embeddings of another field, its *input*. A *regions
//! field* holds embeddings of parts of each image, such as the objects in it.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use std::ops::Deref;

use omma_common::limits::{MAP_PCA_DIMENSION, MAX_SAMPLE_QUERIES, MIN_SAMPLE_QUERIES};
use omma_common::models::is_uncropped_space;
use omma_common::source;
use omma_proto::v1::{Field, FieldKind, FieldState};
use omma_proto_internal::v1::Origin;

use super::built_in;

/// A field together with the schema that it belongs to. It dereferences to the [`Field`].
#[derive(Debug, Clone, Copy)]
pub struct FieldView<'a> {
    pub(super) field: &'a Field,
    pub(super) user_fields: &'a [Field],
}

impl Deref for FieldView<'_> {
    type Target = Field;

    fn deref(&self) -> &Field {
        self.field
    }
}

impl<'a> FieldView<'a> {
    /// Returns the field's definition, with the lifetime of the schema.
    pub fn definition(self) -> &'a Field {
        self.field
    }

    fn sibling_fields(self) -> impl Iterator<Item = Self> {
        self.user_fields.iter().map(move |field| Self { field, ..self })
    }

    /// Whether the field has one embedding of each whole image. A query can only choose such a field to search in, and
    /// only such a field can be the collection's default for queries.
    pub fn is_vector(self) -> bool {
        self.kind() == FieldKind::Vector
    }

    /// Whether the field has a vector index.
    pub fn has_embeddings(self) -> bool {
        matches!(self.kind(), FieldKind::Vector | FieldKind::MultiVector)
    }

    /// Whether filters see the field as a single attribute with the field's name.
    pub fn is_scalar(self) -> bool {
        matches!(self.kind(), FieldKind::Number | FieldKind::Keywords | FieldKind::Text)
    }

    /// Returns the attribute names under which the field's values can be filtered, counted and sorted. The result is
    /// empty for built-in fields such as `omma.attributes`, whose attribute names vary from image to image.
    pub fn attribute_names(self) -> impl Iterator<Item = &'a String> {
        let scalar_name = self.is_scalar().then_some(&self.field.name);
        scalar_name.into_iter().chain(&self.field.attributes)
    }

    /// Whether `float_count` is a valid size for the field's weights: its query sample, or the matrix with which a
    /// derived field transforms its input embeddings. `field.proto` specifies their layout.
    pub fn is_valid_weight_count(self, float_count: usize) -> bool {
        if self.query_sample.is_some() {
            let dimension = self.dimension();
            return float_count.is_multiple_of(dimension)
                && (MIN_SAMPLE_QUERIES * dimension..=MAX_SAMPLE_QUERIES * dimension).contains(&float_count);
        }

        let input_dimension = self.base_field().dimension();
        // All other weights begin with one row that holds the mean embedding.
        match self.source.as_str() {
            // One row follows for each tag.
            source::TAGS => float_count == input_dimension * (1 + self.class_names().len()),
            source::MAP => {
                // One row follows for each principal component. The rest describes the landmarks: sample images whose
                // positions on the map are known. Each has its PCA values and three more floats: x, y and its cluster.
                let landmark_floats = float_count.saturating_sub(input_dimension * (1 + MAP_PCA_DIMENSION));
                landmark_floats > 0 && landmark_floats.is_multiple_of(MAP_PCA_DIMENSION + 3)
            }
            // For a projection, one row follows for each output dimension.
            _ => float_count == input_dimension * (1 + self.dimension()),
        }
    }

    /// Whether the field's values are attributes that are computed from another field's embeddings, as tags are.
    pub fn is_derived_attribute(self) -> bool {
        self.computed_from().is_some() && !self.is_vector()
    }

    /// Whether the field holds OCR text. Keyword search covers it, and it cannot be computed from a thumbnail.
    pub fn is_ocr_text(self) -> bool {
        self.kind() == FieldKind::Text
    }

    /// Whether an image's value reveals something about other images, such as their IDs, labels or similarity.
    pub fn depends_on_other_images(self) -> bool {
        self.origin() == Origin::Annotation
            || [source::MAP, source::OUTLIER, source::MISLABELED].contains(&self.source.as_str())
    }

    /// Whether the field holds detected objects: see [`super::objects`].
    pub fn is_objects(self) -> bool {
        self.source == source::OBJECTS
    }

    /// Whether the field's values come from a model that computes no embeddings: an OCR model or a detector.
    pub fn uses_recognition_model(self) -> bool {
        self.is_ocr_text() || self.is_objects()
    }

    /// For a regions field, returns the field whose detected objects are the regions, if there is one.
    pub fn objects_field(self) -> Option<Self> {
        let name = &self.field.regions.as_ref()?.objects_field;
        self.sibling_fields()
            .find(|other| other.is_objects() && other.name == *name)
    }

    /// Whether the field's backfill is complete.
    pub fn is_ready(self) -> bool {
        self.state() == FieldState::Ready
    }

    /// Returns the dimension of the field's embeddings, or 0 if it has none.
    pub fn dimension(self) -> usize {
        self.vector_space.as_ref().map_or(0, |space| space.dimension as usize)
    }

    /// Returns the ID of the field's vector space, or an empty string if it has none.
    pub fn space_id(self) -> &'a str {
        self.field.vector_space.as_ref().map_or("", |space| &space.id)
    }

    /// Returns the field that `Field.input` names.
    pub fn input(self) -> Option<Self> {
        self.sibling_fields().find(|other| other.name == self.field.input)
    }

    /// Returns the field whose embeddings this field is derived from. Returns `None` for a regions field, which uses the
    /// model of its input field, but is computed from the image.
    pub fn computed_from(self) -> Option<Self> {
        if self.is_regions() { None } else { self.input() }
    }

    /// Returns the field whose model embeds queries for this one: the input of a derived field, or else this field.
    pub fn base_field(self) -> Self {
        self.computed_from().unwrap_or(self)
    }

    /// Whether the field holds the region embeddings of its input field.
    pub fn is_regions(self) -> bool {
        self.source == source::REGIONS
    }

    /// Returns the field that holds the region embeddings for this field. A projection has no regions field of its own:
    /// look it up on the projection's [`Self::base_field`] instead.
    pub fn regions_field(self) -> Option<Self> {
        self.sibling_fields()
            .find(|other| other.is_regions() && other.field.input == self.name)
    }

    /// Whether a model embeds images for this field. This is false if the collection was restored from a backup
    /// without its models.
    pub fn has_model(self) -> bool {
        let vector_field = if self.is_regions() { self.input() } else { Some(self) };
        vector_field.is_some_and(|field| field.source == source::MODEL)
    }

    /// Whether the field can hold embeddings of parts of an image. Besides regions fields, this applies to *uncropped*
    /// vector spaces: instead of center-cropping a very wide or tall image, they embed several crops that cover it.
    pub fn has_regions_or_crops(self) -> bool {
        self.is_regions() || is_uncropped_space(self.base_field().space_id())
    }

    /// Whether the field is computed after the write is acknowledged, because it or its input is a background field.
    pub fn is_background(self) -> bool {
        self.background || self.base_field().background
    }

    /// Whether `other` would run the same model in the same way, and so be redundant.
    pub fn computes_same_values_as(self, other: &Field) -> bool {
        (self.has_model() || self.is_regions() || self.is_ocr_text())
            && (&self.source, &self.vector_space) == (&other.source, &other.vector_space)
    }

    /// Returns where the field's values come from.
    pub fn origin(self) -> Origin {
        match built_in::origin(self.id) {
            Some(origin) => origin,
            None if self.computed_from().is_some() => Origin::InputField,
            None if self.has_embeddings() && !self.has_model() => Origin::Client,
            // The cluster cannot recompute a field that was restored from a backup without its model, so the
            // values are treated as if a client had sent them.
            None if self.uses_recognition_model() && self.model.is_empty() => Origin::Client,
            None => Origin::Content,
        }
    }

    /// Whether the cluster computes the field's values from the image file or its thumbnail.
    pub fn needs_content(self) -> bool {
        self.origin() == Origin::Content
    }

    /// Whether the cluster computes the field's values, so that a job can backfill them.
    pub fn is_computed(self) -> bool {
        matches!(self.origin(), Origin::Content | Origin::InputField)
    }
}
