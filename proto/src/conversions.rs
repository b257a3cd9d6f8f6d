//! Conversions between generated types, which only this crate may implement.

use crate::v1::Filter;
use crate::v1::filter::Condition;
use crate::v1::query::Target;
use crate::v1::weighted_target::Target as Part;

impl From<Condition> for Filter {
    fn from(condition: Condition) -> Self {
        Self {
            condition: Some(condition),
            ..Self::default()
        }
    }
}

impl From<Part> for Target {
    fn from(part: Part) -> Self {
        match part {
            Part::Image(picture) => Self::Image(picture),
            Part::Embedding(embedding) => Self::Embedding(embedding),
            Part::ImageId(id) => Self::ImageId(id),
            Part::Text(text) => Self::Text(text),
        }
    }
}

impl From<Target> for Part {
    fn from(target: Target) -> Self {
        match target {
            Target::Image(picture) => Self::Image(picture),
            Target::Embedding(embedding) => Self::Embedding(embedding),
            Target::ImageId(id) => Self::ImageId(id),
            Target::Text(text) => Self::Text(text),
        }
    }
}
