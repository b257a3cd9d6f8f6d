//! Compares the values that callers have supplied for two images, and that indexing a file cannot restore. Pure.

use std::collections::BTreeMap;

use omma_client::proto::Image;
use omma_common::file_attributes::Attributes;
use omma_common::ids::FieldId;
use omma_common::schema::built_in::{FILE, LAST_RESERVED};
use omma_common::schema::values::{self, Values};
use omma_proto::internal::v1::RenameToken;
use prost::Message;

/// The values of an image that a caller has supplied, apart from its attributes.
#[derive(Debug)]
pub(super) struct Supplied {
    /// File attributes such as boxes or a caption.
    file_attributes: Attributes,
    /// The digests of the embeddings and the text, by field.
    digests: BTreeMap<FieldId, blake3::Hash>,
}

impl Supplied {
    /// Reads the values from `Image.rename_token`. Returns `None` if that cannot be decoded.
    pub(super) fn from_rename_token(rename_token: &[u8]) -> Option<Self> {
        let values: Values = RenameToken::decode(rename_token).ok()?.values;
        let added_fields = values.iter().filter(|(field, _)| **field > LAST_RESERVED);

        Some(Self {
            file_attributes: values::attributes_value(&values, FILE).attributes,
            digests: added_fields
                .map(|(field, value)| (*field, blake3::hash(value)))
                .collect(),
        })
    }

    /// Describes the values that the image `kept`, with its own `kept_values`, lacks or has with a different value.
    pub(super) fn missing_from(&self, kept: &Image, kept_values: &Self) -> Vec<String> {
        let mut missing = Vec::new();
        for (name, value) in &self.file_attributes {
            if kept.file_attributes.get(name) != Some(value) {
                missing.push(format!("the file attribute {name}"));
            }
        }

        let is_kept = |(field, digest): (&FieldId, &blake3::Hash)| kept_values.digests.get(field) == Some(digest);
        if !self.digests.iter().all(is_kept) {
            missing.push("supplied embeddings or text".to_owned());
        }
        missing
    }
}
