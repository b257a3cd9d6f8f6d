//! Validates the targets of queries.

use omma_common::boxes;
use omma_common::error::ApiError;
use omma_proto::v1 as pb;
use omma_proto::v1::query::Target as QueryTarget;
use omma_proto::v1::weighted_target::Target;

use super::{at_most, count, image_id, picture};
use crate::config::Limits;

/// Most parts of a mixture.
const MAX_PARTS: usize = 16;
/// Most bytes of a text: the encoder's limit.
const MAX_TEXT_BYTES: usize = 1000;
/// Largest absolute weight of a part.
const MAX_WEIGHT: f32 = 100.0;

/// One part of a target, with its field in the request.
#[derive(Debug, Clone)]
pub(crate) struct QueryTerm {
    pub(crate) field: String,
    pub(crate) weight: f32,
    pub(crate) target: Target,
    /// Only this part of its picture counts.
    pub(crate) crop: Option<pb::BoundingBox>,
}

/// Splits a target into parts, and checks them as far as possible without the collection. `path` is the query's field.
pub(crate) fn target_parts(
    path: &str,
    target: Option<QueryTarget>,
    crop: Option<pb::BoundingBox>,
    limits: &Limits,
) -> Result<Vec<QueryTerm>, ApiError> {
    const ONE_OF: &str = "has neither a picture nor a text nor an embedding nor a stored image";
    let single = |target| vec![(path.to_owned(), 1.0, Some(target), crop)];
    let parts = match target {
        None => return Err(ApiError::field(path, ONE_OF)),
        Some(QueryTarget::Picture(picture)) => single(Target::Picture(picture)),
        Some(QueryTarget::Embedding(embedding)) => single(Target::Embedding(embedding)),
        Some(QueryTarget::ImageId(id)) => single(Target::ImageId(id)),
        Some(QueryTarget::Text(text)) => single(Target::Text(text)),
        Some(QueryTarget::Mixture(_)) if crop.is_some() => {
            return Err(ApiError::field(format!("{path}.box"), "belongs to one of the parts: put it there"));
        }
        Some(QueryTarget::Mixture(mixture)) => {
            let field = format!("{path}.mixture.parts");
            count(&field, mixture.parts.len(), "mixture parts", MAX_PARTS)?;
            let part = |(i, part): (usize, pb::WeightedTarget)| {
                (format!("{field}[{i}]"), part.weight.unwrap_or(1.0), part.target, part.r#box)
            };
            mixture.parts.into_iter().enumerate().map(part).collect()
        }
    };
    let check = |(path, weight, target, crop): (String, f32, Option<Target>, Option<pb::BoundingBox>)| {
        if weight == 0.0 || !(-MAX_WEIGHT..=MAX_WEIGHT).contains(&weight) {
            let problem = format!("is {weight}; -{MAX_WEIGHT} to {MAX_WEIGHT} are allowed, but not 0");
            return Err(ApiError::field(format!("{path}.weight"), problem));
        }
        let target = target.ok_or_else(|| ApiError::field(&path, ONE_OF))?;
        let name = match &target {
            Target::Picture(_) => "picture",
            Target::Embedding(_) => "embedding",
            Target::ImageId(_) => "image_id",
            Target::Text(_) => "text",
        };
        let field = format!("{path}.{name}");
        match &target {
            Target::Picture(bytes) => picture(&field, bytes, limits)?,
            Target::ImageId(id) => image_id(&field, id)?,
            Target::Text(text) => at_most(&field, ["has", "bytes"], text.len(), "text bytes", MAX_TEXT_BYTES)?,
            // It needs its vector's dimension.
            Target::Embedding(_) => {}
        }
        let checked = |crop| match target {
            Target::Picture(_) | Target::ImageId(_) => boxes::check(crop),
            Target::Text(_) | Target::Embedding(_) => Err("needs a picture or a stored image".to_owned()),
        };
        let crop = crop.map(checked).transpose().map_err(|problem| ApiError::field(format!("{path}.box"), problem))?;
        Ok(QueryTerm { field, weight, target, crop })
    };
    parts.into_iter().map(check).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(target: Option<Target>, weight: Option<f32>) -> pb::WeightedTarget {
        pb::WeightedTarget { target, weight, r#box: None }
    }

    #[test]
    fn errors_name_the_invalid_part() {
        let id = || Some(Target::ImageId("a".into()));
        let mixture = |parts| Some(QueryTarget::Mixture(pb::Mixture { parts }));
        for (target, field) in [
            (None, "query"),
            (Some(QueryTarget::ImageId(String::new())), "query.image_id"),
            (Some(QueryTarget::Text("x".repeat(1001))), "query.text"),
            (mixture(vec![]), "query.mixture.parts"),
            (mixture(vec![part(id(), None); 17]), "query.mixture.parts"),
            (mixture(vec![part(None, None)]), "query.mixture.parts[0]"),
            (mixture(vec![part(id(), None), part(id(), Some(0.0))]), "query.mixture.parts[1].weight"),
            (mixture(vec![part(id(), Some(f32::NAN))]), "query.mixture.parts[0].weight"),
        ] {
            let error = target_parts("query", target, None, &Limits::default()).unwrap_err();
            assert_eq!(error.fields[0].0, field, "{error}");
        }
        let good = mixture(vec![part(id(), None), part(Some(Target::Text("red".into())), Some(-0.5))]);
        let good = target_parts("query", good, None, &Limits::default()).unwrap();
        let weights: Vec<_> = good.iter().map(|p| (p.field.as_str(), p.weight)).collect();
        assert_eq!(weights, [("query.mixture.parts[0].image_id", 1.0), ("query.mixture.parts[1].text", -0.5)]);
    }
}
