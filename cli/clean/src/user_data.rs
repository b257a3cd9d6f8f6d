//! Compares the user-supplied data of two images, such as precomputed embeddings and bounding boxes. Such data is lost
//! when an image is deleted, because it cannot be recomputed from the image file.

use std::collections::BTreeMap;

use omma_client::proto::Image;
use omma_cluster::schema::built_in::{FILE_ATTRIBUTES, LAST_RESERVED_ID};
use omma_cluster::schema::values::{self, Values};
use omma_common::file_attributes::Attributes;
use omma_common::ids::FieldId;
use omma_proto_internal::v1::RenameToken;
use prost::Message;

/// The user-supplied data of an image, other than its regular attributes.
#[derive(Debug)]
pub(crate) struct UserSuppliedData {
    /// The file metadata that the user has supplied, such as bounding boxes or a caption.
    file_attributes: Attributes,
    /// The digest of each user-supplied embedding or text, by field.
    digests: BTreeMap<FieldId, blake3::Hash>,
}

impl UserSuppliedData {
    /// Decodes `Image.rename_token`, in which the server exports an image's user-supplied data so that a client can
    /// carry it over to a renamed file. Returns `None` if the token is invalid.
    pub(crate) fn from_rename_token(rename_token: &[u8]) -> Option<Self> {
        let values: Values = RenameToken::decode(rename_token).ok()?.values;
        let non_builtin_fields = values.iter().filter(|(field, _)| **field > LAST_RESERVED_ID);

        Some(Self {
            file_attributes: values::decode_attributes(&values, FILE_ATTRIBUTES).attributes,
            digests: non_builtin_fields
                .map(|(field, value)| (*field, blake3::hash(value)))
                .collect(),
        })
    }

    /// Describes the data that would be lost if only the image `kept` remained. `kept_data` is the user-supplied data
    /// of that image.
    pub(crate) fn missing_from(&self, kept: &Image, kept_data: &Self) -> Vec<String> {
        let mut missing = Vec::new();
        for (name, value) in &self.file_attributes {
            if kept.file_attributes.get(name) != Some(value) {
                missing.push(format!("the file attribute {name}"));
            }
        }

        let is_in_kept_image =
            |(field, digest): (&FieldId, &blake3::Hash)| kept_data.digests.get(field) == Some(digest);
        if !self.digests.iter().all(is_in_kept_image) {
            missing.push("supplied embeddings or text".to_owned());
        }
        missing
    }
}
