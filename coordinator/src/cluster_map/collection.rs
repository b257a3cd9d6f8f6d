//! A collection, and its fields as requests name them.

use omma_common::error::{ApiError, Reason};
use omma_common::ids::{FieldId, GroupId};
use omma_common::schema::{self, FieldView, Schema};
use omma_proto::internal::v1::GroupRequestHeader;

/// What requests need to know of a collection.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Collection {
    pub(crate) entry: omma_proto::v1::Collection,
    pub(crate) deleting: bool,
    /// Highest id that one of its fields has had.
    pub(crate) last_field_id: FieldId,
    /// Its cluster: in another one, the same uid means another collection.
    pub(crate) cluster_id: String,
}

impl Collection {
    pub(crate) fn schema(&self) -> Schema<'_> {
        Schema::from(&self.entry)
    }

    /// The added field that a request names at `path`.
    pub(crate) fn field(&self, path: &str, name: &str) -> Result<FieldView<'_>, ApiError> {
        self.schema().named(name).ok_or_else(|| {
            let problem = format!("names the field {name:.64?}; the collection has {}", self.field_names());
            ApiError::bad_field(Reason::FieldNotFound, path, problem)
        })
    }

    /// The same where the field must have an embedding of each whole image.
    pub(crate) fn vector(&self, path: &str, name: &str) -> Result<FieldView<'_>, ApiError> {
        match self.field(path, name)? {
            field if field.is_vector() => Ok(field),
            field if field.is_regions() => Err(ApiError::field(
                path,
                format!(
                    "names {name:?}, which has only the regions of {:?}: name that",
                    field.input
                ),
            )),
            _ => Err(ApiError::field(
                path,
                format!("names {name:?}, which has no embeddings: use it in a filter"),
            )),
        }
    }

    /// The field that is meant where `path` names none.
    pub(crate) fn default_field(&self, path: &str) -> Result<FieldView<'_>, ApiError> {
        self.vector(path, &self.entry.default_field)
    }

    /// The field of the embedding at `path`, which names none.
    pub(crate) fn embedding_field(&self, path: &str) -> Result<FieldView<'_>, ApiError> {
        self.schema().embedding_field().ok_or_else(|| {
            let problem = format!(
                "must name its field, since the collection's first one was dropped: it has {}",
                self.field_names()
            );
            ApiError::bad_field(Reason::InvalidEmbedding, path, problem)
        })
    }

    fn field_names(&self) -> String {
        self.entry
            .fields
            .iter()
            .map(|field| field.name.as_str())
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Whether no field was added or dropped between `other` and this.
    pub(crate) fn has_fields_of(&self, other: &GroupRequestHeader) -> bool {
        (self.last_field_id, self.entry.fields.len()) == (other.last_field_id, other.fields.len())
    }

    /// The header of a request to `group`. Each attempt completes it: [`super::ClusterMap::for_attempt`].
    pub(crate) fn header(&self, group: GroupId) -> GroupRequestHeader {
        GroupRequestHeader {
            group_id: group,
            cluster_id: self.cluster_id.clone(),
            ..schema::header(&self.entry, self.last_field_id)
        }
    }
}
