//! Validates the targets of queries.

use omma_common::boxes;
use omma_common::error::ApiError;
use omma_common::limits::MAX_TERMS;
use omma_proto::v1 as pb;
use omma_proto::v1::weighted_target::Target;

use super::{at_most, count, image_id, picture};
use crate::config::Limits;

/// Most bytes of a text: the encoder's limit.
const MAX_TEXT_BYTES: usize = 1000;
/// Largest absolute weight of a term.
const MAX_WEIGHT: f32 = 100.0;

/// One target of a query, with its path in the request.
#[derive(Debug, Clone)]
pub(crate) struct QueryTerm {
    pub(crate) path: String,
    pub(crate) weight: f32,
    pub(crate) target: Target,
    /// Only this part of its picture counts.
    pub(crate) crop: Option<pb::BoundingBox>,
}

/// The terms of a query, or its only target as one. They are checked as far as is possible without the collection.
pub(crate) fn terms(path: &str, query: &pb::Query, limits: &Limits) -> Result<Vec<QueryTerm>, ApiError> {
    const ONE_OF: &str = "has neither a picture nor a text nor an embedding nor a stored image";
    let field = format!("{path}.terms");
    let terms = match (&query.target, query.targets.len()) {
        (target, 0) => vec![(path.to_owned(), 1.0, target.clone().map(Target::from), query.r#box)],
        (Some(_), _) => {
            return Err(ApiError::field(
                field,
                "cannot be combined with another target: make that a term, too",
            ));
        }
        _ if query.r#box.is_some() => {
            return Err(ApiError::field(
                format!("{path}.box"),
                "belongs to one of the terms: put it there",
            ));
        }
        (None, number) => {
            count(&field, number, "terms", MAX_TERMS)?;
            let term = |(i, term): (usize, &pb::WeightedTarget)| {
                (
                    format!("{field}[{i}]"),
                    term.weight.unwrap_or(1.0),
                    term.target.clone(),
                    term.r#box,
                )
            };
            query.targets.iter().enumerate().map(term).collect()
        }
    };
    let check = |(path, weight, target, crop): (String, f32, Option<Target>, Option<pb::BoundingBox>)| {
        if weight == 0.0 || !(-MAX_WEIGHT..=MAX_WEIGHT).contains(&weight) {
            let problem = format!("is {weight}; -{MAX_WEIGHT} to {MAX_WEIGHT} are allowed, but not 0");
            return Err(ApiError::field(format!("{path}.weight"), problem));
        }
        let target = target.ok_or_else(|| ApiError::field(&path, ONE_OF))?;
        let name = match &target {
            Target::Image(_) => "picture",
            Target::Embedding(_) => "embedding",
            Target::ImageId(_) => "image_id",
            Target::Text(_) => "text",
        };
        let field = format!("{path}.{name}");
        match &target {
            Target::Image(bytes) => picture(&field, bytes, limits)?,
            Target::ImageId(id) => image_id(&field, id)?,
            Target::Text(text) => at_most(&field, ["has", "bytes"], text.len(), "text bytes", MAX_TEXT_BYTES)?,
            // It needs its field's dimension.
            Target::Embedding(_) => {}
        }
        let checked = |crop| match target {
            Target::Image(_) | Target::ImageId(_) => boxes::check(crop),
            Target::Text(_) | Target::Embedding(_) => Err("needs a picture or a stored image".to_owned()),
        };
        let crop = crop
            .map(checked)
            .transpose()
            .map_err(|problem| ApiError::field(format!("{path}.box"), problem))?;
        Ok(QueryTerm {
            path: field,
            weight,
            target,
            crop,
        })
    };
    terms.into_iter().map(check).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(target: Option<Target>, weight: Option<f32>) -> pb::WeightedTarget {
        pb::WeightedTarget {
            target,
            weight,
            r#box: None,
        }
    }

    #[test]
    fn errors_name_the_invalid_term() {
        let id = || Some(Target::ImageId("a".into()));
        let only = |target: Target| pb::Query {
            target: Some(target.into()),
            ..Default::default()
        };
        let several = |terms| pb::Query {
            targets: terms,
            ..Default::default()
        };
        for (query, path) in [
            (several(vec![]), "query"),
            (only(Target::ImageId(String::new())), "query.image_id"),
            (only(Target::Text("x".repeat(1001))), "query.text"),
            (
                pb::Query {
                    targets: vec![part(id(), None)],
                    ..only(Target::Text("x".into()))
                },
                "query.terms",
            ),
            (several(vec![part(id(), None); 17]), "query.terms"),
            (several(vec![part(None, None)]), "query.terms[0]"),
            (
                several(vec![part(id(), None), part(id(), Some(0.0))]),
                "query.terms[1].weight",
            ),
            (several(vec![part(id(), Some(f32::NAN))]), "query.terms[0].weight"),
        ] {
            let error = terms("query", &query, &Limits::default()).unwrap_err();
            assert_eq!(error.fields[0].0, path, "{error}");
        }
        let good = several(vec![
            part(id(), None),
            part(Some(Target::Text("red".into())), Some(-0.5)),
        ]);
        let good = terms("query", &good, &Limits::default()).unwrap();
        let weights: Vec<_> = good.iter().map(|term| (term.path.as_str(), term.weight)).collect();
        assert_eq!(
            weights,
            [("query.terms[0].image_id", 1.0), ("query.terms[1].text", -0.5)]
        );
    }
}
