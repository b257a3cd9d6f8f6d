//! The fields of a collection, and their values. Pure.
//!
//! [`FieldView`] answers what a field can do, whatever its source. Replicas know less of it: see [`stored`].

pub mod built_in;
mod field;
pub mod file_value;
pub mod image;
pub mod stored;
pub mod succession;
pub mod update;
pub mod values;

pub use field::{FieldView, source};
use omma_proto::internal::v1::GroupRequestHeader;
use omma_proto::v1::{Collection, Field};

use crate::ids::FieldId;

/// The fields of a collection.
#[derive(Debug, Clone, Copy, Default)]
pub struct Schema<'a> {
    added: &'a [Field],
    default_field: &'a str,
    embedding_field: &'a str,
}

impl<'a> From<&'a Collection> for Schema<'a> {
    fn from(
        Collection {
            fields,
            default_field,
            embedding_field,
            ..
        }: &'a Collection,
    ) -> Self {
        Self {
            added: fields,
            default_field,
            embedding_field,
        }
    }
}

impl<'a> From<&'a GroupRequestHeader> for Schema<'a> {
    fn from(
        GroupRequestHeader {
            fields,
            default_field,
            embedding_field,
            ..
        }: &'a GroupRequestHeader,
    ) -> Self {
        Self {
            added: fields,
            default_field,
            embedding_field,
        }
    }
}

impl<'a> Schema<'a> {
    /// Those that were added to the collection, the oldest first. So each comes after its input.
    pub fn added(self) -> impl DoubleEndedIterator<Item = FieldView<'a>> + Clone {
        self.added.iter().map(move |field| self.view(field))
    }

    /// The built-in fields, and then the added ones.
    pub fn all(self) -> impl Iterator<Item = FieldView<'a>> + Clone {
        built_in::fields()
            .iter()
            .chain(self.added)
            .map(move |field| self.view(field))
    }

    /// `field`, which need not be among these yet.
    pub fn view(self, field: &'a Field) -> FieldView<'a> {
        FieldView {
            field,
            added: self.added,
        }
    }

    /// The added field of this name.
    pub fn named(self, name: &str) -> Option<FieldView<'a>> {
        self.added().find(|field| field.name == name)
    }

    /// The added field whose values filters know by this name.
    pub fn with_attribute(self, name: &str) -> Option<FieldView<'a>> {
        self.added()
            .find(|field| field.attribute_names().any(|own| own == name))
    }

    /// The added or built-in field with this id.
    pub fn get(self, id: FieldId) -> Option<FieldView<'a>> {
        self.all().find(|field| field.id == id)
    }

    /// The field that searches use unless they name others.
    pub fn default_field(self) -> Option<FieldView<'a>> {
        self.named(self.default_field)
    }

    /// The field of embeddings that name none; `None` once it is dropped.
    pub fn embedding_field(self) -> Option<FieldView<'a>> {
        self.named(self.embedding_field)
    }

    /// The field that names the candidates for duplicates.
    pub fn for_duplicates(self, built_in_model: &str) -> Option<FieldView<'a>> {
        let is_sure =
            |field: &FieldView| field.is_vector() && field.has_model() && field.is_ready() && !field.background;
        // The built-in model names copies more surely than those that understand sentences.
        let built_in = self.added().filter(is_sure).find(|field| field.model == built_in_model);
        // A projection has learned to ignore what tells pictures of one class apart.
        let default = self.default_field().map(FieldView::base);
        built_in
            .or(default.filter(|field| field.has_model()))
            .or_else(|| self.added().find(is_sure))
            .or(default)
    }
}

/// What each request to a shard group says of its collection. `last_field_id` is the highest id that one of its fields has had.
pub fn header(collection: &Collection, last_field_id: FieldId) -> GroupRequestHeader {
    GroupRequestHeader {
        collection_uid: collection.uid,
        fields: collection.fields.clone(),
        last_field_id,
        default_field: collection.default_field.clone(),
        embedding_field: collection.embedding_field.clone(),
        quantization: collection.quantization,
        without_thumbnails: collection.without_thumbnails,
        keep_gps: collection.keep_gps,
        expiry_attribute: collection.expiry_attribute.clone(),
        ..GroupRequestHeader::default()
    }
}

/// Why the images of `wanted` cannot be restored into `actual`, as in `without_thumbnails is true instead of false`.
pub fn differences(actual: &Collection, wanted: &Collection) -> Vec<String> {
    let [actual, wanted] = [actual, wanted].map(|collection| {
        // The pattern names every setting, so that a new one does not compile until restores compare it.
        let Collection {
            quantization: _,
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
            vector_space: _,
            default_field: _,
            create_time: _,
            image_count: _,
            digest: _,
            thumbnail_bytes: _,
            memory_bytes: _,
            // It changes no image.
            target_recall: _,
            recalls: _,
        } = collection;
        let field = |field: FieldView| {
            let mut traits = vec![field.source.clone()];
            traits.extend(field.input().map(|input| format!("of {}", input.name)));
            traits.extend(field.background.then(|| "in the background".to_owned()));
            traits.extend(field.gated.then(|| "gated".to_owned()));
            traits.extend(
                field
                    .words
                    .iter()
                    .chain([&field.label_attribute])
                    .filter(|own| !own.is_empty())
                    .cloned(),
            );
            let space = || format!("vector_space {}, dimension {}", field.space_id(), field.dimension());
            traits.extend(field.has_embeddings().then(space));
            format!("{} ({})", field.name, traits.join(", "))
        };
        [
            (
                "its schema",
                Vec::from_iter(Schema::from(collection).added().map(field)).join(" and "),
            ),
            ("embedding_field", format!("{embedding_field:?}")),
            ("quantization", collection.quantization().as_str_name().to_owned()),
            ("without_thumbnails", without_thumbnails.to_string()),
            ("keep_gps", keep_gps.to_string()),
            ("image_url", format!("{image_url:?}")),
            ("text_attributes", format!("{text_attributes:?}")),
            ("expiry_attribute", format!("{expiry_attribute:?}")),
        ]
    });
    let differing = actual
        .into_iter()
        .zip(wanted)
        .filter(|(actual, wanted)| actual != wanted);
    differing
        .map(|((name, actual), (_, wanted))| format!("{name} is {actual} instead of {wanted}"))
        .collect()
}

#[cfg(test)]
mod tests;
