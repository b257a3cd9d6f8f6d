//! What a field can do. No other code works that out from its settings.

use std::ops::Deref;

use omma_proto::internal::v1::Origin;
use omma_proto::v1::{Field, FieldKind, FieldState};

use super::built_in;
use crate::limits::MAP_ROWS;
use crate::models::has_views;

/// The sources with settings of their own: see `Field.source`.
pub mod source {
    /// Callers send the values.
    pub const SUPPLIED: &str = "supplied";
    /// A model embeds the picture.
    pub const MODEL: &str = "model";
    /// The model of the input embeds parts of the picture.
    pub const REGIONS: &str = "regions";
    /// A linear map of the input's embeddings.
    pub const PROJECTION: &str = "projection";
    /// The word that fits the input's embedding best.
    pub const TAGS: &str = "tags";
    /// A place in the plane for the input's embedding.
    pub const MAP: &str = "map";
}

/// A field among the others of its collection. It dereferences to its settings.
#[derive(Debug, Clone, Copy)]
pub struct FieldView<'a> {
    pub(super) field: &'a Field,
    pub(super) added: &'a [Field],
}

impl Deref for FieldView<'_> {
    type Target = Field;

    fn deref(&self) -> &Field {
        self.field
    }
}

impl<'a> FieldView<'a> {
    /// Its settings, for as long as the schema lives.
    pub fn settings(self) -> &'a Field {
        self.field
    }

    fn others(self) -> impl Iterator<Item = Self> {
        self.added.iter().map(move |field| Self { field, ..self })
    }

    /// Whether it has an embedding of each whole image. Only such a field can be named in a query, or be the default.
    pub fn is_vector(self) -> bool {
        self.kind() == FieldKind::Vector
    }

    /// Whether it has a vector index.
    pub fn has_embeddings(self) -> bool {
        matches!(self.kind(), FieldKind::Vector | FieldKind::MultiVector)
    }

    /// Whether its values are attributes with its own name.
    pub fn is_scalar(self) -> bool {
        matches!(self.kind(), FieldKind::Number | FieldKind::Keywords | FieldKind::Text)
    }

    /// The names by which filters, counts and orders know its values. Built-in fields of attributes have none of their own.
    pub fn attribute_names(self) -> impl Iterator<Item = &'a String> {
        self.is_scalar()
            .then_some(&self.field.name)
            .into_iter()
            .chain(&self.field.attributes)
    }

    /// Whether the weights of its projection may be so many floats.
    pub fn may_have_weights(self, floats: usize) -> bool {
        let from = self.base().dimension();
        match self.source.as_str() {
            source::TAGS => floats == from * (1 + self.words.len()),
            source::MAP => floats
                .checked_sub(from * (1 + MAP_ROWS))
                .is_some_and(|rest| rest > 0 && rest % (MAP_ROWS + 3) == 0),
            _ => floats == from * (1 + self.dimension()),
        }
    }

    /// Whether it is computed from the embeddings of its input, and is none itself.
    pub fn describes_its_input(self) -> bool {
        self.computed_from().is_some() && !self.is_vector()
    }

    /// Whether it has the text in the picture, which a model reads. Searches look for their words in it, and a thumbnail is too small
    /// to compute it from.
    pub fn is_text(self) -> bool {
        self.kind() == FieldKind::Text
    }

    /// Whether the images from before it was added have got its values.
    pub fn is_ready(self) -> bool {
        self.state() == FieldState::Ready
    }

    /// Of its embeddings; 0 if it has none.
    pub fn dimension(self) -> usize {
        self.vector_space.as_ref().map_or(0, |space| space.dimension as usize)
    }

    /// The id of its vector space; empty if it has none.
    pub fn space_id(self) -> &'a str {
        self.field.vector_space.as_ref().map_or("", |space| &space.id)
    }

    /// The field that it belongs to.
    pub fn input(self) -> Option<Self> {
        self.others().find(|other| other.name == self.field.input)
    }

    /// The field whose values it is computed from.
    pub fn computed_from(self) -> Option<Self> {
        self.input().filter(|_| !self.is_regions())
    }

    /// The field in whose vector space its queries begin: the input of a projection, or else itself.
    pub fn base(self) -> Self {
        self.computed_from().unwrap_or(self)
    }

    /// Whether it has the regions of its input.
    pub fn is_regions(self) -> bool {
        self.source == source::REGIONS
    }

    /// The field with its regions. A projection has none, but those of its [`base`](Self::base) can verify its hits.
    pub fn regions_field(self) -> Option<Self> {
        self.others()
            .find(|other| other.is_regions() && other.field.input == self.name)
    }

    /// Whether a model computes it from pictures. After a restore without models, not even regions have one.
    pub fn has_model(self) -> bool {
        let whole = if self.is_regions() { self.input() } else { Some(self) };
        whole.is_some_and(|whole| whole.source == source::MODEL)
    }

    /// Whether an image may have embeddings of its parts in it.
    pub fn has_parts(self) -> bool {
        self.is_regions() || has_views(self.base().space_id())
    }

    /// Whether a write returns before the image has its value.
    pub fn follows_writes(self) -> bool {
        self.background || self.base().background
    }

    /// Whether a model would compute the same for `other`.
    pub fn is_twin_of(self, other: &Field) -> bool {
        (self.has_model() || self.is_regions() || self.is_text())
            && (&self.source, &self.vector_space) == (&other.source, &other.vector_space)
    }

    /// Where its values come from.
    pub fn origin(self) -> Origin {
        match built_in::origin(self.id) {
            Some(origin) => origin,
            None if self.computed_from().is_some() => Origin::Input,
            None if self.has_embeddings() && !self.has_model() => Origin::Caller,
            // After a restore without models.
            None if self.is_text() && self.model.is_empty() => Origin::Caller,
            None => Origin::Content,
        }
    }

    /// Whether the cluster computes its values from pictures.
    pub fn needs_content(self) -> bool {
        self.origin() == Origin::Content
    }

    /// Whether the cluster computes its values, so that a job can backfill them.
    pub fn is_computed(self) -> bool {
        matches!(self.origin(), Origin::Content | Origin::Input)
    }
}
