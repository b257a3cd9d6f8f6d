//! Conversions between generated types, which only this crate may implement.

use crate::v1::query::Target;
use crate::v1::weighted_target::Target as Part;

impl From<Part> for Target {
    fn from(part: Part) -> Self {
        match part {
            Part::Picture(picture) => Self::Picture(picture),
            Part::Embedding(embedding) => Self::Embedding(embedding),
            Part::ImageId(id) => Self::ImageId(id),
            Part::Text(text) => Self::Text(text),
        }
    }
}
