//! Test values. Each is a number that an image stores as an attribute and as an embedding, so that both can be compared.

use omma_client::attributes::{integer, string};
use omma_client::filter::equals;
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::{AttributeUpdate, AttributeValue, Image, NewImage};

use crate::client::vector_image;
use crate::history::model::{marked, unmarked};
use crate::vectors::{generator, unit_vector};

/// Dimension of the embeddings. From this one on, searches walk a graph by half of the stored bytes.
pub const DIMENSION: usize = 128;
/// Least score between equal embeddings. Different ones do not reach it by chance.
pub const SAME: f32 = 0.999;
const ATTRIBUTE: &str = "value";
const MARKS: [&str; 2] = ["first", "second"];
/// Offset of the random generator for values.
const PART: u64 = 0x7A1E_0000_0000_0000;

/// The embedding of `value`.
pub fn vector(seed: u64, value: u64) -> Vec<f32> {
    unit_vector(&mut generator(seed, PART ^ unmarked(value)), DIMENSION)
}

/// An image with this value.
pub fn image(seed: u64, id: &str, value: u64) -> NewImage {
    let mut image = vector_image(id, vector(seed, value));
    let kind = Some(Kind::IntegerValue(i64::try_from(value).unwrap_or(i64::MAX)));
    image.attributes.insert(ATTRIBUTE.to_owned(), AttributeValue { kind });
    image.attributes.insert("title".to_owned(), string(title(value)));
    image
}

/// The title of an image with this value.
pub fn title(value: u64) -> String {
    format!("put {}", unmarked(value))
}

/// See [`crate::history::model::Call::Update`].
pub fn update(id: &str, is_second: bool, mark: u8, condition: Option<u64>) -> AttributeUpdate {
    let name = MARKS[usize::from(is_second)];
    AttributeUpdate {
        remove: Vec::from_iter((mark == 0).then(|| name.to_owned())),
        condition: condition.map(|value| equals(ATTRIBUTE, integer(value as i64))),
        ..omma_client::attribute_update(id, (mark > 0).then(|| (name, integer(mark.into()))))
    }
}

/// The value in the attributes, without its marks.
pub fn of_attributes<'a>(attributes: impl IntoIterator<Item = (&'a String, &'a AttributeValue)>) -> Option<u64> {
    let (_, found) = attributes.into_iter().find(|(name, _)| *name == ATTRIBUTE)?;
    match found.kind {
        Some(Kind::IntegerValue(value)) => u64::try_from(value).ok(),
        _ => None,
    }
}

/// The value of a stored image.
///
/// # Errors
/// If the attributes and the embedding have different values.
pub fn of_image(seed: u64, image: &Image) -> Result<u64, String> {
    let value = of_attributes(&image.attributes).ok_or_else(|| format!("{image:?} has no value"))?;
    let stored = image
        .embeddings
        .values()
        .next()
        .map(|e| e.values.as_slice())
        .unwrap_or_default();
    let [first, second] = MARKS.map(
        |name| match image.attributes.get(name).and_then(|mark| mark.kind.as_ref()) {
            Some(Kind::IntegerValue(mark)) => *mark as u8,
            _ => 0,
        },
    );
    match dot(&vector(seed, value), stored) >= SAME {
        true => Ok(marked(marked(value, false, first), true, second)),
        false => Err(format!("{image:?} has another value's embedding")),
    }
}

/// Cosine of unit vectors.
pub fn dot(a: &[f32], b: &[f32]) -> f32 {
    a.iter().zip(b).map(|(x, y)| x * y).sum()
}

#[cfg(test)]
mod tests {
    use omma_proto::v1::Embedding;

    use super::*;

    #[test]
    fn a_value_is_told_by_both_and_torn_images_are_noticed() {
        let new = image(1, "a", 7);
        let stored = |vector| Image {
            id: "a".to_owned(),
            attributes: new.attributes.clone(),
            embeddings: [("default".to_owned(), Embedding { values: vector })].into(),
            ..Default::default()
        };
        assert_eq!(of_image(1, &stored(vector(1, 7))), Ok(7));
        assert!(of_image(1, &stored(vector(1, 8))).is_err());
        assert!(of_image(1, &Image::default()).is_err());
    }
}
