//! The values that chaos tests write. A value is a number that determines both the attributes and the embedding of an
//! image, so that torn writes can be detected.

use omma_client::attributes::{integer, string};
use omma_client::filter::equals;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeUpdate, AttributeValue, Image, NewImage};

use crate::client::vector_image;
use crate::history::model::{marked, unmarked};
use crate::vectors::{generator, unit_vector};

/// The dimension of the embeddings. It is the lowest at which graph search reads only half of each stored vector's
/// bytes.
pub const DIMENSION: usize = 128;
/// The minimum similarity of identical embeddings. Different embeddings never reach it by chance.
pub const MIN_IDENTICAL_SCORE: f32 = 0.999;
const ATTRIBUTE: &str = "value";
const MARKS: [&str; 2] = ["first", "second"];
/// The base of the random number streams for embeddings.
const RNG_STREAM: u64 = 0x7A1E_0000_0000_0000;

/// Returns the embedding of `value`.
pub fn vector(seed: u64, value: u64) -> Vec<f32> {
    unit_vector(&mut generator(seed, RNG_STREAM ^ unmarked(value)), DIMENSION)
}

/// Builds an image that stores `value`.
pub fn image(seed: u64, id: &str, value: u64) -> NewImage {
    let mut image = vector_image(id, vector(seed, value));
    let kind = Some(Kind::IntegerValue(i64::try_from(value).unwrap_or(i64::MAX)));
    image.attributes.insert(ATTRIBUTE.to_owned(), AttributeValue { kind });
    image.attributes.insert("title".to_owned(), string(title(value)));
    image
}

/// Returns the title attribute for `value`.
pub fn title(value: u64) -> String {
    format!("put {}", unmarked(value))
}

/// Builds the attribute update for [`crate::history::model::Input::Update`].
pub fn update(id: &str, is_second: bool, mark: u8, condition: Option<u64>) -> AttributeUpdate {
    let name = MARKS[usize::from(is_second)];
    AttributeUpdate {
        remove: if mark == 0 { vec![name.to_owned()] } else { Vec::new() },
        condition: condition.map(|value| equals(ATTRIBUTE, integer(value as i64))),
        ..omma_client::attribute_update(id, (mark > 0).then(|| (name, integer(mark.into()))))
    }
}

/// Reads the value from an image's attributes, without its marks.
pub fn from_attributes<'a>(attributes: impl IntoIterator<Item = (&'a String, &'a AttributeValue)>) -> Option<u64> {
    let (_, attribute) = attributes.into_iter().find(|(name, _)| *name == ATTRIBUTE)?;
    match attribute.kind {
        Some(Kind::IntegerValue(value)) => u64::try_from(value).ok(),
        _ => None,
    }
}

/// Reads the value of a stored image. Fails if its attributes and its embedding belong to different values.
pub fn from_image(seed: u64, image: &Image) -> Result<u64, String> {
    let value = from_attributes(&image.attributes).ok_or_else(|| format!("{image:?} has no value"))?;
    let stored = image
        .embeddings
        .values()
        .next()
        .map(|embedding| embedding.values.as_slice())
        .unwrap_or_default();
    let [first, second] = MARKS.map(
        |name| match image.attributes.get(name).and_then(|mark| mark.kind.as_ref()) {
            Some(Kind::IntegerValue(mark)) => *mark as u8,
            _ => 0,
        },
    );
    if dot(&vector(seed, value), stored) >= MIN_IDENTICAL_SCORE {
        Ok(marked(marked(value, false, first), true, second))
    } else {
        Err(format!("{image:?} has another value's embedding"))
    }
}

/// Returns the dot product, which for unit vectors is the cosine similarity.
pub fn dot(a: &[f32], b: &[f32]) -> f32 {
    a.iter().zip(b).map(|(x, y)| x * y).sum()
}

#[cfg(test)]
mod tests {
    use omma_proto::v1::Embedding;

    use super::*;

    #[test]
    fn reads_value_and_detects_torn_writes() {
        let new = image(1, "a", 7);
        let stored = |vector| Image {
            id: "a".to_owned(),
            attributes: new.attributes.clone(),
            embeddings: [("default".to_owned(), Embedding { values: vector })].into(),
            ..Default::default()
        };
        assert_eq!(from_image(1, &stored(vector(1, 7))), Ok(7));
        assert!(from_image(1, &stored(vector(1, 8))).is_err());
        assert!(from_image(1, &Image::default()).is_err());
    }
}
