//! The settings of a collection, as a manifest has them.

use omma_client::CollectionOptions;
use omma_client::proto::{Collection, Quantization, VectorSpace};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settings {
    vector_space: String,
    dimension: u32,
    /// Name of the enum value in the protocol.
    #[serde(default)]
    quantization: String,
    #[serde(default)]
    without_thumbnails: bool,
    #[serde(default)]
    picture_url: String,
    #[serde(default)]
    expiry_attribute: String,
}

impl Settings {
    pub(super) fn of(collection: &Collection) -> Self {
        // The pattern names every field, so that a new setting does not compile until backups keep it.
        let Collection {
            vector_space,
            quantization,
            without_thumbnails,
            picture_url,
            expiry_attribute,
            name: _,
            uid: _,
            create_time: _,
            image_count: _,
            digest: _,
            thumbnail_bytes: _,
        } = collection.clone();
        let VectorSpace { id: vector_space, dimension } = vector_space.unwrap_or_default();
        let quantization = Quantization::try_from(quantization).unwrap_or_default().as_str_name().to_owned();
        Self { vector_space, dimension, quantization, without_thumbnails, picture_url, expiry_attribute }
    }

    /// The options that create such a collection.
    pub(super) fn options(&self) -> CollectionOptions {
        let Self { vector_space: id, dimension, quantization: _, without_thumbnails, picture_url, expiry_attribute } =
            self.clone();
        let (vector_space, quantization) = (Some(VectorSpace { id, dimension }), self.quantization());
        CollectionOptions { vector_space, quantization, without_thumbnails, picture_url, expiry_attribute }
    }

    fn quantization(&self) -> Quantization {
        match self.quantization.as_str() {
            // Its names in older backups.
            "QUANTIZATION_F16" | "QUANTIZATION_F32" => Quantization::I16,
            name => Quantization::from_str_name(name).unwrap_or_default(),
        }
    }

    /// Each setting in which `collection` differs, as in `dimension is 2 instead of 4`.
    pub(super) fn differences(&self, collection: &Collection) -> Vec<String> {
        let wanted = Self { quantization: self.quantization().as_str_name().to_owned(), ..self.clone() };
        let [wanted, actual] = [wanted, Self::of(collection)].map(|settings| serde_json::json!(settings));
        let differing = wanted.as_object().into_iter().flatten().filter(|(name, value)| actual[name] != **value);
        differing.map(|(name, value)| format!("{name} is {} instead of {value}", actual[name])).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_are_named_and_old_names_are_none() {
        let collection = Collection { quantization: Quantization::I16.into(), ..Collection::default() };
        let old = Settings { quantization: "QUANTIZATION_F16".into(), ..Settings::of(&collection) };
        assert!(old.differences(&collection).is_empty());
        let expiring = Settings { expiry_attribute: "until".into(), ..old };
        assert_eq!(expiring.differences(&collection), [r#"expiry_attribute is "" instead of "until""#]);
    }
}
