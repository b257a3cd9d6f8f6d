//! The fields of a collection, and the encoding of their values. This module does no I/O.
//!
//! A field is a value that a collection stores for each image, such as an embedding or a thumbnail. [`FieldView`] tells
//! what a field can be used for. Replicas do not need all settings of a field, and store a subset: see [`stored`].
//!
//! Some fields are computed from another field, their *input*. For example, a *projection* multiplies the embeddings of
//! its input by a matrix that was learned from labeled images.

pub mod built_in;
mod field;
pub mod file_edits;
pub mod file_value;
pub mod image;
pub mod inheritance;
pub mod objects;
pub mod stored;
pub mod update;
pub mod values;
pub mod warnings;

pub use field::FieldView;
use omma_common::ids::FieldId;
use omma_proto::v1::{Collection, Field, IndexType};
use omma_proto_internal::v1::GroupRequestHeader;

/// The fields of a collection.
#[derive(Debug, Clone, Copy, Default)]
pub struct Schema<'a> {
    user_fields: &'a [Field],
    /// The name of the field that a search uses if it names none.
    default_field: &'a str,
    /// The name of the field that stores the embeddings that clients send without a field name.
    embedding_field: &'a str,
}

impl<'a> From<&'a Collection> for Schema<'a> {
    fn from(collection: &'a Collection) -> Self {
        Self {
            user_fields: &collection.fields,
            default_field: &collection.default_field,
            embedding_field: &collection.embedding_field,
        }
    }
}

impl<'a> From<&'a GroupRequestHeader> for Schema<'a> {
    fn from(header: &'a GroupRequestHeader) -> Self {
        Self {
            user_fields: &header.fields,
            default_field: &header.default_field,
            embedding_field: &header.embedding_field,
        }
    }
}

impl<'a> Schema<'a> {
    /// Returns the user-defined fields in order of creation, so that each comes after its input.
    pub fn user_fields(self) -> impl DoubleEndedIterator<Item = FieldView<'a>> + Clone {
        self.user_fields.iter().map(move |field| self.view(field))
    }

    /// Returns the built-in fields, followed by the user-defined ones.
    pub fn all_fields(self) -> impl Iterator<Item = FieldView<'a>> + Clone {
        built_in::fields()
            .iter()
            .chain(self.user_fields)
            .map(move |field| self.view(field))
    }

    /// Returns a view of `field` in this schema. The field does not have to be part of the schema yet.
    pub fn view(self, field: &'a Field) -> FieldView<'a> {
        FieldView {
            field,
            user_fields: self.user_fields,
        }
    }

    /// Returns the user-defined field with this name.
    pub fn field_by_name(self, name: &str) -> Option<FieldView<'a>> {
        self.user_fields().find(|field| field.name == name)
    }

    /// Returns the user-defined field that provides the attribute `name` to filters.
    pub fn field_by_attribute(self, name: &str) -> Option<FieldView<'a>> {
        self.user_fields()
            .find(|field| field.attribute_names().any(|attribute| attribute == name))
    }

    /// Returns the user-defined or built-in field with this ID.
    pub fn get(self, id: FieldId) -> Option<FieldView<'a>> {
        self.all_fields().find(|field| field.id == id)
    }

    /// Returns the field that a search uses if it names none.
    pub fn default_field(self) -> Option<FieldView<'a>> {
        self.field_by_name(self.default_field)
    }

    /// Returns the field for client-supplied embeddings that come without a field name, or `None` if it was dropped.
    pub fn embedding_field(self) -> Option<FieldView<'a>> {
        self.field_by_name(self.embedding_field)
    }

    /// Chooses the field whose index is searched for duplicate candidates.
    pub fn duplicate_detection_field(self, built_in_model: &str) -> Option<FieldView<'a>> {
        let is_complete_model_field =
            |field: &FieldView| field.is_vector() && field.has_model() && field.is_ready() && !field.background;
        // The built-in model retrieves duplicates more reliably than image-text models do.
        let built_in_model_field = self
            .user_fields()
            .filter(is_complete_model_field)
            .find(|field| field.model == built_in_model);
        // If the default field is a projection, use its input. A projection is trained to make all images with the same
        // label similar, so it is poor at telling duplicates from other images with that label.
        let default_field = self.default_field().map(FieldView::base_field);
        built_in_model_field
            .or(default_field.filter(|field| field.has_model()))
            .or_else(|| self.user_fields().find(is_complete_model_field))
            .or(default_field)
    }
}

/// Builds the collection's part of the header for requests to shard groups. `last_field_id` is the highest field ID
/// that the collection has ever had.
pub fn group_request_header(collection: &Collection, last_field_id: FieldId) -> GroupRequestHeader {
    GroupRequestHeader {
        collection_uid: collection.uid,
        fields: collection.fields.clone(),
        last_field_id,
        default_field: collection.default_field.clone(),
        embedding_field: collection.embedding_field.clone(),
        quantization: collection.quantization,
        index: collection.index,
        without_thumbnails: collection.without_thumbnails,
        keep_gps: collection.keep_gps,
        namespaced: collection.namespaced,
        expiry_attribute: collection.expiry_attribute.clone(),
        ..GroupRequestHeader::default()
    }
}

/// Lists the settings that prevent restoring a backup of `expected` into `actual`, in the form
/// `without_thumbnails is true instead of false`.
pub fn incompatible_settings(actual: &Collection, expected: &Collection) -> Vec<String> {
    describe_settings(actual)
        .into_iter()
        .zip(describe_settings(expected))
        .filter(|(actual, expected)| actual != expected)
        .map(|((name, actual), (_, expected))| format!("{name} is {actual} instead of {expected}"))
        .collect()
}

/// Returns the name and the value of each setting that must match for a restore.
fn describe_settings(collection: &Collection) -> [(&'static str, String); 13] {
    // The pattern is exhaustive, so that a new setting does not compile until it is considered here.
    let Collection {
        quantization: _,
        index: _,
        without_thumbnails,
        keep_gps,
        image_url,
        expiry_attribute,
        embedding_field,
        fields: _,
        name: _,
        uid: _,
        tenant: _,
        text_attributes,
        languages,
        synonyms,
        attribute_types,
        vector_space: _,
        default_field: _,
        create_time: _,
        image_count: _,
        digest: _,
        thumbnail_bytes: _,
        memory_bytes: _,
        // The recall target does not affect the stored data.
        target_recall: _,
        recalls: _,
        // A restore enables it if the backup has it.
        namespaced: _,
        tombstone_retention,
        restore: _,
    } = collection;

    let fields: Vec<String> = Schema::from(collection).user_fields().map(describe_field).collect();
    let index = match collection.index() {
        IndexType::Unspecified | IndexType::Auto => "auto",
        IndexType::Hnsw => "hnsw",
    };
    let types: Vec<_> = attribute_types
        .iter()
        .map(|declaration| (&declaration.attribute, declaration.r#type()))
        .collect();
    let default_retention = omma_common::limits::DEFAULT_TOMBSTONE_RETENTION.as_secs() as i64;
    let retention_seconds = tombstone_retention.map_or(default_retention, |retention| retention.seconds);
    // The synonyms themselves may be too long for an error message.
    let digest = blake3::hash(format!("{synonyms:?}").as_bytes()).to_string();
    [
        ("its schema", fields.join(" and ")),
        ("embedding_field", format!("{embedding_field:?}")),
        ("quantization", collection.quantization().as_str_name().to_owned()),
        ("index", index.to_owned()),
        ("without_thumbnails", without_thumbnails.to_string()),
        ("keep_gps", keep_gps.to_string()),
        ("image_url", format!("{image_url:?}")),
        ("text_attributes", format!("{text_attributes:?}")),
        ("languages", format!("{languages:?}")),
        ("synonyms", format!("{} sets (digest {digest:.12})", synonyms.len())),
        ("attribute_types", format!("{types:?}")),
        ("expiry_attribute", format!("{expiry_attribute:?}")),
        ("tombstone_retention", format!("{retention_seconds} s")),
    ]
}

fn describe_field(field: FieldView) -> String {
    let mut properties = vec![field.source.clone()];
    if let Some(input) = field.input() {
        properties.push(format!("of {}", input.name));
    }
    if field.background {
        properties.push("in the background".to_owned());
    }
    if field.has_ocr_prefilter() {
        properties.push("prefilter".to_owned());
    }
    properties.extend_from_slice(field.class_names());
    if let Some(settings) = &field.objects {
        properties.push(format!("min_score {}", settings.min_score()));
    }
    if let Some(objects) = field.objects_field() {
        properties.push(format!("from {}", objects.name));
    }
    if let Some(settings) = &field.mislabeled {
        properties.push(settings.label_attribute.clone());
    }
    if field.has_embeddings() {
        properties.push(format!(
            "vector_space {}, dimension {}",
            field.space_id(),
            field.dimension()
        ));
    }
    format!("{} ({})", field.name, properties.join(", "))
}

#[cfg(test)]
mod tests;
