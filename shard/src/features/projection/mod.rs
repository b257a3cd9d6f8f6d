//! A linear map of the embeddings of another field, which was learned from labels.

use omma_common::embeddings::Embeddings;
use omma_common::error::{ApiError, Reason};
use omma_common::schema::{FieldView, source};
use omma_common::vector;
use omma_index::dot;
use omma_proto::v1::Projection;

use super::deriver::{Deriver, Draft, Input, Source, ValueFuture};
use crate::node::Node;

pub(super) const SOURCE: Source = Source::new(source::PROJECTION, &Projector);

struct Projector;

impl Deriver for Projector {
    fn input(&self) -> Input {
        Input::Field
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a Draft) -> ValueFuture<'a> {
        Box::pin(async move {
            let unfit = |problem| ApiError::new(Reason::Internal, format!("the input of a projection {problem}"));
            let input = Embeddings::from_value(&image.values.get(&field.base().id).cloned().unwrap_or_default())
                .map_err(unfit)?;
            Ok(project(
                image.node,
                image.flow.client,
                &field.projection.clone().unwrap_or_default(),
                input,
            )
            .await?
            .to_value())
        })
    }
}

/// Projects embeddings, and keeps their boxes.
pub(crate) async fn project(
    node: &Node,
    client: u64,
    projection: &Projection,
    input: Embeddings,
) -> Result<Embeddings, ApiError> {
    let weights = node.models.projections.get(projection).await?;
    let projected = node.compute(client, move || {
        let parts = input
            .parts
            .iter()
            .map(|(place, numbers)| Some((*place, apply(&weights, numbers)?)));
        Some(Embeddings {
            whole: apply(&weights, &input.whole)?,
            parts: parts.collect::<Option<_>>()?,
        })
    });
    projected
        .await
        .ok_or_else(|| ApiError::new(Reason::Internal, "an embedding does not fit its projection"))
}

/// The product of each row of `Projection.weights` with an embedding less the center. `None` if they are not for one of this length.
pub(super) fn products(weights: &[f32], embedding: &[f32]) -> Option<Vec<f32>> {
    let dimension = embedding.len();
    let (center, rows) = weights
        .split_at_checked(dimension)
        .filter(|(_, rows)| dimension > 0 && rows.len() % dimension == 0)?;
    let centered: Vec<f32> = embedding.iter().zip(center).map(|(own, mean)| own - mean).collect();
    Some(rows.chunks_exact(dimension).map(|row| dot(row, &centered)).collect())
}

/// These products, with unit length.
fn apply(weights: &[f32], embedding: &[f32]) -> Option<Vec<f32>> {
    let mut projected = products(weights, embedding)?;
    let rows = projected.len();
    // The center itself has no direction, but its image must be stored.
    if vector::normalise(&mut projected, rows).is_err() {
        projected.fill((1.0 / rows as f32).sqrt());
    }
    Some(projected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_embedding_is_centered_mapped_and_scaled() {
        let weights = [[0.5, 0.0, 0.0], [6.0, 0.0, 0.0], [0.0, 0.0, 0.0]].concat();
        assert_eq!(apply(&weights, &[1.0, 0.0, 0.0]), Some(vec![1.0, 0.0]));
        assert_eq!(apply(&weights, &[0.0, 1.0, 0.0]), Some(vec![-1.0, 0.0]));
        assert_eq!(apply(&weights, &[0.5, 0.0, 0.0]), Some(vec![0.5f32.sqrt(); 2]));
        assert_eq!([apply(&weights, &[]), apply(&weights, &[1.0, 0.0])], [None, None]);
    }
}
