//! Conversions between generated types. Rust's orphan rule requires them to be in this crate.
//!
//! A target is what a query searches for. The messages `Query` and `WeightedTarget` declare the same alternatives for
//! it, but prost generates a separate enum for each message.

use crate::v1::Filter;
use crate::v1::filter::Condition;
use crate::v1::query::Target;
use crate::v1::weighted_target::Target as WeightedTargetKind;

impl From<Condition> for Filter {
    fn from(condition: Condition) -> Self {
        Self {
            condition: Some(condition),
            ..Self::default()
        }
    }
}

impl From<WeightedTargetKind> for Target {
    fn from(target: WeightedTargetKind) -> Self {
        match target {
            WeightedTargetKind::Image(content) => Self::Image(content),
            WeightedTargetKind::Embedding(embedding) => Self::Embedding(embedding),
            WeightedTargetKind::ImageId(id) => Self::ImageId(id),
            WeightedTargetKind::Text(text) => Self::Text(text),
        }
    }
}

impl From<Target> for WeightedTargetKind {
    fn from(target: Target) -> Self {
        match target {
            Target::Image(content) => Self::Image(content),
            Target::Embedding(embedding) => Self::Embedding(embedding),
            Target::ImageId(id) => Self::ImageId(id),
            Target::Text(text) => Self::Text(text),
        }
    }
}
