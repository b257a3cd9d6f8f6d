//! A collection in the cluster map, and the lookup of its fields by name.
//!
//! A field holds one value for each image, such as the embedding from one model. A regions field holds embeddings of
//! parts of each image, and its `input` names the field that has the embedding of the whole image.

use omma_cluster::schema::{self, FieldView, Schema};
use omma_common::error::{ApiError, Reason};
use omma_common::ids::{FieldId, GroupId};
use omma_proto_internal::v1::GroupRequestHeader;

/// The metadata of a collection that is needed to serve requests.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Collection {
    /// The name, UID, fields and settings of the collection.
    pub entry: omma_proto::v1::Collection,
    /// The highest field ID that has ever been assigned in this collection.
    pub last_field_id: FieldId,
    /// The cluster that the collection belongs to. Collection UIDs are only unique within a cluster.
    pub cluster_id: String,
}

impl Collection {
    /// Returns a view of the fields.
    pub fn schema(&self) -> Schema<'_> {
        Schema::from(&self.entry)
    }

    /// Looks up a field that is not built in. `parameter_path` locates `name` in the request, for error messages.
    ///
    /// # Errors
    /// Fails if there is no such field.
    pub fn field(&self, parameter_path: &str, name: &str) -> Result<FieldView<'_>, ApiError> {
        self.schema().field_by_name(name).ok_or_else(|| {
            let problem = format!(
                "refers to the unknown field {name:.64?}; the collection has {}",
                self.field_names()
            );
            ApiError::invalid_field_with_reason(Reason::FieldNotFound, parameter_path, problem)
        })
    }

    /// Looks up a field that stores one embedding per image.
    ///
    /// # Errors
    /// Fails if there is no such field, or if it is of another kind.
    pub fn vector_field(&self, parameter_path: &str, name: &str) -> Result<FieldView<'_>, ApiError> {
        match self.field(parameter_path, name)? {
            field if field.is_vector() => Ok(field),
            field if field.is_regions() => Err(ApiError::invalid_field(
                parameter_path,
                format!(
                    "refers to {name:?}, which only has the regions of {:?}: use that field instead",
                    field.input
                ),
            )),
            _ => Err(ApiError::invalid_field(
                parameter_path,
                format!("refers to {name:?}, which has no embeddings: use it in a filter"),
            )),
        }
    }

    /// Returns the vector field to use if the request does not specify one at `parameter_path`.
    ///
    /// # Errors
    /// Fails if the default field is missing, or has no embeddings.
    pub fn default_field(&self, parameter_path: &str) -> Result<FieldView<'_>, ApiError> {
        self.vector_field(parameter_path, &self.entry.default_field)
    }

    /// Returns the field to use for a client-supplied embedding that names no field. This is the collection's first
    /// field.
    ///
    /// # Errors
    /// Fails if that field was dropped.
    pub fn default_embedding_field(&self, parameter_path: &str) -> Result<FieldView<'_>, ApiError> {
        self.schema().embedding_field().ok_or_else(|| {
            let problem = format!(
                "must specify its field, because the collection's first field was dropped; the collection has {}",
                self.field_names()
            );
            ApiError::invalid_field_with_reason(Reason::InvalidEmbedding, parameter_path, problem)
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

    /// Returns whether no field has been added or dropped since `header` was created.
    pub fn has_same_fields(&self, header: &GroupRequestHeader) -> bool {
        // Adding a field raises `last_field_id`. If none was added, dropping a field lowers the number of fields.
        (self.last_field_id, self.entry.fields.len()) == (header.last_field_id, header.fields.len())
    }

    /// Returns the header of a request to `group`. [`super::ClusterMap::prepare_request`] adds the values that can
    /// change between retries, such as the routing version and the current time.
    pub fn request_header(&self, group: GroupId) -> GroupRequestHeader {
        GroupRequestHeader {
            group_id: group,
            cluster_id: self.cluster_id.clone(),
            ..schema::group_request_header(&self.entry, self.last_field_id)
        }
    }
}
