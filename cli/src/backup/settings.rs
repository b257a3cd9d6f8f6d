//! The settings of a collection, as a manifest has them.

use omma_client::proto::{Collection, NamedVector, Projection, Quantization, VectorSpace};
use omma_client::{ClientError, CollectionOptions, Omma};
use omma_common::ids::{FIRST_VECTOR, VectorId};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// That of the default vector, as is the dimension.
    vector_space: String,
    dimension: u32,
    /// Empty in format 1, which has one vector without a name.
    #[serde(default)]
    vectors: Vec<Vector>,
    #[serde(default)]
    default_vector: String,
    /// Name of the enum value in the protocol.
    #[serde(default)]
    quantization: String,
    #[serde(default)]
    without_thumbnails: bool,
    #[serde(default)]
    keep_places: bool,
    #[serde(default)]
    picture_url: String,
    #[serde(default)]
    expiry_attribute: String,
}

/// A named vector.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Vector {
    pub(super) name: String,
    pub(super) id: VectorId,
    pub(super) vector_space: String,
    dimension: u32,
    /// Empty: callers supply the embeddings.
    pub(super) model: String,
    pub(super) background: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) regions: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) projection: Option<Projection>,
}

impl Vector {
    fn of(vector: NamedVector) -> Self {
        let NamedVector { name, id, vector_space, model, background, regions, projection, state: _, image_count: _ } =
            vector;
        let VectorSpace { id: vector_space, dimension } = vector_space.unwrap_or_default();
        Self { name, id, vector_space, dimension, model, background, regions, projection }
    }

    pub(super) fn space(&self) -> VectorSpace {
        VectorSpace { id: self.vector_space.clone(), dimension: self.dimension }
    }

    /// Whether this vector's embeddings would be restored into `other`. Those of the first vector have no name.
    fn fits(&self, other: &Self) -> bool {
        (self.space(), self.regions) == (other.space(), other.regions)
            && if self.id == FIRST_VECTOR { other.id == self.id } else { other.name == self.name }
    }
}

impl Settings {
    pub(super) fn of(collection: &Collection) -> Self {
        // The pattern names every field, so that a new setting does not compile until backups keep it.
        let Collection {
            vector_space,
            vectors,
            default_vector,
            quantization,
            without_thumbnails,
            keep_places,
            picture_url,
            expiry_attribute,
            name: _,
            uid: _,
            create_time: _,
            image_count: _,
            digest: _,
            thumbnail_bytes: _,
            memory_bytes: _,
        } = collection.clone();
        let VectorSpace { id: vector_space, dimension } = vector_space.unwrap_or_default();
        let vectors = vectors.into_iter().map(Vector::of).collect();
        let quantization = Quantization::try_from(quantization).unwrap_or_default().as_str_name().to_owned();
        Self {
            vector_space,
            dimension,
            vectors,
            default_vector,
            quantization,
            without_thumbnails,
            keep_places,
            picture_url,
            expiry_attribute,
        }
    }

    /// The same with the numbers of the projections, which a collection only names by their digests.
    pub(super) async fn read(omma: &Omma, collection: &Collection) -> Result<Self, ClientError> {
        let mut settings = Self::of(collection);
        for vector in settings.vectors.iter_mut().filter(|vector| vector.projection.is_some()) {
            vector.projection = Some(omma.get_projection(&collection.name, &vector.name).await?);
        }
        Ok(settings)
    }

    /// At least one, the oldest first.
    pub(super) fn vectors(&self) -> Vec<Vector> {
        let (vector_space, dimension) = (self.vector_space.clone(), self.dimension);
        let only = Vector { id: FIRST_VECTOR, vector_space, dimension, ..Vector::default() };
        if self.vectors.is_empty() { vec![only] } else { self.vectors.clone() }
    }

    /// Empty in format 1.
    pub(super) fn default_vector(&self) -> &str {
        &self.default_vector
    }

    /// The options that create such a collection, except for its vectors.
    pub(super) fn options(&self) -> CollectionOptions {
        let Self { without_thumbnails, keep_places, picture_url, expiry_attribute, .. } = self.clone();
        let (vector_space, vectors, quantization) = (None, Vec::new(), self.quantization());
        CollectionOptions {
            vector_space,
            vectors,
            quantization,
            without_thumbnails,
            keep_places,
            picture_url,
            expiry_attribute,
        }
    }

    fn quantization(&self) -> Quantization {
        match self.quantization.as_str() {
            // Its names in older backups.
            "QUANTIZATION_F16" | "QUANTIZATION_F32" => Quantization::I16,
            name => Quantization::from_str_name(name).unwrap_or_default(),
        }
    }

    /// Each setting in which `collection` differs, as in `without_thumbnails is true instead of false`. The default vector
    /// does not count, since a restore sets it.
    pub(super) fn differences(&self, collection: &Collection) -> Vec<String> {
        let wanted = Self { quantization: self.quantization().as_str_name().to_owned(), ..self.clone() };
        let actual = Self::of(collection);
        let [ours, theirs] = [&wanted, &actual].map(Self::vectors);
        let vectors_fit = ours.len() == theirs.len() && ours.iter().zip(&theirs).all(|(a, b)| a.fits(b));
        let list = |vectors: &[Vector]| {
            let one = |v: &Vector| format!("{} (vector_space {}, dimension {})", v.name, v.vector_space, v.dimension);
            vectors.iter().map(|vector| one(vector).trim().to_owned()).collect::<Vec<_>>().join(" and ")
        };
        let vectors = (!vectors_fit).then(|| format!("it has {} instead of {}", list(&theirs), list(&ours)));
        let [wanted, actual] = [wanted, actual].map(|settings| serde_json::json!(settings));
        let is_about_vectors = |name: &str| name.contains("vector") || name == "dimension";
        let all = wanted.as_object().into_iter().flatten();
        let differing = all.filter(|(name, value)| !is_about_vectors(name) && actual[name] != **value);
        let others = differing.map(|(name, value)| format!("{name} is {} instead of {value}", actual[name]));
        vectors.into_iter().chain(others).collect()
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

    #[test]
    fn embeddings_are_never_restored_into_another_vector() {
        let with = |vectors: &[(&str, u32, &str)]| {
            let vector = |&(name, id, space): &(&str, u32, &str)| {
                let vector_space = Some(VectorSpace { id: space.into(), dimension: 2 });
                NamedVector { name: name.into(), id, vector_space, ..NamedVector::default() }
            };
            Collection { vectors: vectors.iter().map(vector).collect(), ..Collection::default() }
        };
        let backup = Settings::of(&with(&[("a", 1, "x"), ("b", 5, "y")]));
        assert!(backup.differences(&with(&[("first", 1, "x"), ("b", 2, "y")])).is_empty());
        for other in [
            &[("a", 1, "x")][..],
            &[("a", 1, "x"), ("b", 2, "z")],
            &[("a", 1, "x"), ("c", 2, "y")],
            &[("a", 2, "x"), ("b", 3, "y")],
        ] {
            assert_eq!(backup.differences(&with(other)).len(), 1, "{other:?}");
        }
    }
}
