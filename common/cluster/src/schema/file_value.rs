//! The stored value of the built-in field `omma.file`: an image's file attributes, and which of them a client supplied.
//!
//! File attributes are metadata such as the camera or the caption. Most are extracted from the image file or read from
//! its sidecar files, so they can be recovered at any time. Attributes that a client supplied, such as the boxes from
//! an object detector, cannot be recovered. Their names are therefore recorded, and their values are carried over when
//! the image is renamed or *re-encoded*, which recomputes its embeddings and metadata from the same file.

use std::collections::BTreeSet;

use omma_common::file_attributes::{
    self, Attributes, FILE_DIGEST, FILE_SYSTEM_ID, FROM_INDEXER, MISSING_FLAG, SYMLINK_FLAG, TAKEN_ATTRIBUTE,
    TAKEN_SOURCE,
};
use omma_proto::attributes::boolean;

use super::built_in::FILE_ATTRIBUTES;
use super::values::{self, Values};

/// Attributes that describe one file or its location, and not what the image shows. A renamed image does not inherit them.
const FILE_SPECIFIC_ATTRIBUTES: [&str; 11] = [
    "bytes",
    FILE_DIGEST,
    "folder",
    "format",
    "height",
    SYMLINK_FLAG,
    MISSING_FLAG,
    "page",
    "pages",
    "quality",
    "width",
];

/// The decoded value of `omma.file`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StoredFileAttributes {
    attributes: Attributes,
    /// Names of the attributes whose current value a client supplied. They are stored one per line in `payload`, the
    /// part of the encoded value that is not indexed.
    supplied_names: BTreeSet<String>,
}

impl StoredFileAttributes {
    /// Creates a value from the attributes that the decoder extracted.
    pub fn from_extracted(attributes: Attributes) -> Self {
        Self {
            attributes,
            supplied_names: BTreeSet::new(),
        }
    }

    /// Decodes `omma.file` from an image's field values. The result is empty if the image has no file attributes.
    pub fn from_values(values: &Values) -> Self {
        let stored_value = values::decode_attributes(values, FILE_ATTRIBUTES);
        let supplied_names = String::from_utf8_lossy(&stored_value.payload)
            .lines()
            .filter(|name| stored_value.attributes.contains_key(*name))
            .map(str::to_owned)
            .collect();

        Self {
            attributes: stored_value.attributes,
            supplied_names,
        }
    }

    /// Merges the file attributes of a write, by the rules of [`file_attributes::merge`].
    ///
    /// Each attribute that changes counts as client-supplied from now on, unless the write has the marker
    /// [`FROM_INDEXER`]. Such a write comes from `omma index`, the command that uploads a folder, which can read the
    /// attributes from disk again.
    pub fn merge(&mut self, mut incoming: Attributes) {
        let is_from_indexer = incoming.remove(FROM_INDEXER).is_some();
        let previous_attributes = self.attributes.clone();
        file_attributes::merge(&mut self.attributes, incoming.clone());

        let has_changed = |name: &str| previous_attributes.get(name) != self.attributes.get(name);
        for name in incoming.into_keys() {
            // `TAKEN_SOURCE` says where the capture time comes from, so the two attributes must be carried over
            // together. If either has changed, treat both as changed.
            let is_changed = if name == TAKEN_ATTRIBUTE || name == TAKEN_SOURCE {
                has_changed(TAKEN_ATTRIBUTE) || has_changed(TAKEN_SOURCE)
            } else {
                has_changed(&name)
            };

            if is_changed && is_from_indexer {
                self.supplied_names.remove(&name);
            } else if is_changed {
                self.supplied_names.insert(name);
            }
        }
    }

    /// Records that the image was uploaded by a client that indexes a folder.
    pub fn mark_as_from_folder(&mut self) {
        self.attributes.insert(FROM_INDEXER.to_owned(), boolean(true));
    }

    /// Whether the image was uploaded by a client that indexes a folder, and that would upload it again if it were
    /// gone.
    pub fn is_from_folder(&self) -> bool {
        // The first release did not store the marker, but only `omma index` sent a file system ID.
        self.attributes.contains_key(FROM_INDEXER) || self.attributes.contains_key(FILE_SYSTEM_ID)
    }

    /// Removes the GPS location, unless the collection's setting `keep_gps` is true.
    pub fn apply_gps_setting(&mut self, keep_gps: bool) {
        file_attributes::apply_gps_setting(&mut self.attributes, keep_gps);
    }

    /// Returns the attributes that a client supplied. The image keeps them when it is re-encoded.
    pub fn client_supplied(&self) -> Attributes {
        let mut supplied = self.attributes.clone();
        supplied.retain(|name, _| self.supplied_names.contains(name));
        supplied
    }

    /// Returns the supplied attributes that the image keeps when it is renamed.
    pub fn inherited_on_rename(&self) -> Attributes {
        let mut supplied = self.client_supplied();
        supplied.retain(|name, _| {
            !FILE_SPECIFIC_ATTRIBUTES.contains(&name.as_str()) && !file_attributes::is_internal_attribute(name)
        });
        supplied
    }

    /// Encodes the value for storage. The result is empty if there are no attributes.
    pub fn encode(mut self) -> bytes::Bytes {
        self.supplied_names.retain(|name| self.attributes.contains_key(name));
        let names: Vec<String> = self.supplied_names.into_iter().collect();
        values::encode_attributes(self.attributes, names.join("\n").into())
    }
}

#[cfg(test)]
mod tests {
    use omma_proto::attributes::{boolean, string};
    use proptest::prelude::*;

    use super::*;

    /// Generates up to three string attributes. There are few names and values, so that writes often repeat a value.
    fn attributes() -> impl Strategy<Value = Attributes> {
        let name = prop::sample::select(vec!["caption", "title", "camera", "folder"]).prop_map(str::to_owned);
        prop::collection::btree_map(name, "[a-c]".prop_map(string), 0..4)
    }

    fn store_and_load(value: StoredFileAttributes) -> StoredFileAttributes {
        StoredFileAttributes::from_values(&[(FILE_ATTRIBUTES, value.encode())].into())
    }

    proptest! {
        #[test]
        fn reencoding_keeps_the_result_of_any_writes(extracted in attributes(), writes in prop::collection::vec(attributes(), 0..5)) {
            let mut stored_value = StoredFileAttributes::from_extracted(extracted.clone());
            for incoming in writes {
                stored_value.merge(incoming);
                stored_value = store_and_load(stored_value);
            }

            let mut reencoded = StoredFileAttributes::from_extracted(extracted);
            reencoded.merge(stored_value.client_supplied());

            prop_assert_eq!(&reencoded.attributes, &stored_value.attributes);
            prop_assert!(!stored_value.inherited_on_rename().contains_key("folder"));
        }

        #[test]
        fn indexer_changes_are_not_client_supplied(supplied in attributes(), indexed in attributes()) {
            let mut stored_value = StoredFileAttributes::default();
            stored_value.merge(supplied.clone());
            let mut incoming = indexed.clone();
            incoming.insert(FROM_INDEXER.to_owned(), boolean(true));
            stored_value.merge(incoming);
            let stored_value = store_and_load(stored_value);

            let mut expected = supplied;
            expected.retain(|name, value| indexed.get(name).is_none_or(|new| new == value));
            prop_assert_eq!(stored_value.client_supplied(), expected);
            prop_assert!(!stored_value.attributes.contains_key(FROM_INDEXER));
        }

        #[test]
        fn sending_the_stored_values_changes_nothing(extracted in attributes()) {
            let stored_value = StoredFileAttributes::from_extracted(extracted.clone());
            let mut repeated = stored_value.clone();
            repeated.merge(extracted);

            prop_assert_eq!(repeated.encode(), stored_value.encode());
        }
    }
}
