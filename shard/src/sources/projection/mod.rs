//! Computes the embeddings of a field by applying a learned linear projection to those of another field, its *base
//! field*. A field holds one value for each image.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use omma_cluster::embeddings::Embeddings;
use omma_cluster::schema::FieldView;
use omma_common::error::{ApiError, Reason};
use omma_common::source;
use omma_common::vector;
use omma_index::dot;
use omma_proto::v1::Weights;

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture};
use crate::node::Node;

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source = Source::new(source::PROJECTION, &Projector);

struct Projector;

impl Deriver for Projector {
    fn input(&self) -> Input {
        Input::Field
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move {
            let value = image.values.get(&field.base_field().id).cloned().unwrap_or_default();
            let input = Embeddings::from_value(&value)
                .map_err(|problem| ApiError::new(Reason::Internal, format!("the input of a projection {problem}")))?;

            let weights_reference = field.weights().cloned().unwrap_or_default();
            let projected = project(image.node, image.flow.tenant, &weights_reference, input).await?;
            Ok(projected.to_value())
        })
    }
}

/// Projects the embedding of a whole image, and the embeddings of its crops (`parts`), with the stored matrix that
/// `weights_reference` identifies. The crops keep their bounding boxes. `client` identifies the tenant or caller
/// whose fair share of the CPU this work counts toward.
pub(crate) async fn project(
    node: &Node,
    client: u64,
    weights_reference: &Weights,
    input: Embeddings,
) -> Result<Embeddings, ApiError> {
    let weights = node.models.weights.get(weights_reference).await?;
    let projected = node.run_blocking_for_client(client, move || {
        let parts = input
            .parts
            .iter()
            .map(|(region, embedding)| Some((*region, project_embedding(&weights, embedding)?)));
        Some(Embeddings {
            whole_image: project_embedding(&weights, &input.whole_image)?,
            parts: parts.collect::<Option<_>>()?,
        })
    });
    projected.await.ok_or_else(|| {
        ApiError::new(
            Reason::Internal,
            "an embedding does not match the projection's input dimension",
        )
    })
}

/// Centers an embedding by subtracting the first row of `weights`, and multiplies it by the matrix of the other rows.
/// Returns `None` if the dimensions do not match.
pub(super) fn center_and_multiply(weights: &[f32], embedding: &[f32]) -> Option<Vec<f32>> {
    let dimension = embedding.len();
    let (center, rows) = weights
        .split_at_checked(dimension)
        .filter(|(_, rows)| dimension > 0 && rows.len() % dimension == 0)?;
    let centered: Vec<f32> = embedding.iter().zip(center).map(|(value, mean)| value - mean).collect();
    Some(rows.chunks_exact(dimension).map(|row| dot(row, &centered)).collect())
}

/// Projects an embedding, and normalizes it to unit length.
fn project_embedding(weights: &[f32], embedding: &[f32]) -> Option<Vec<f32>> {
    let mut projected = center_and_multiply(weights, embedding)?;
    let output_dimension = projected.len();
    // An embedding that equals the center projects to zero, which cannot be normalized. Its image still needs a valid
    // vector, so use the unit vector whose components are all equal.
    if vector::normalize(&mut projected, output_dimension).is_err() {
        projected.fill((1.0 / output_dimension as f32).sqrt());
    }
    Some(projected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_embedding_is_centered_projected_and_normalized() {
        let weights = [[0.5, 0.0, 0.0], [6.0, 0.0, 0.0], [0.0, 0.0, 0.0]].concat();
        assert_eq!(project_embedding(&weights, &[1.0, 0.0, 0.0]), Some(vec![1.0, 0.0]));
        assert_eq!(project_embedding(&weights, &[0.0, 1.0, 0.0]), Some(vec![-1.0, 0.0]));
        assert_eq!(
            project_embedding(&weights, &[0.5, 0.0, 0.0]),
            Some(vec![0.5f32.sqrt(); 2])
        );
        assert_eq!(
            [
                project_embedding(&weights, &[]),
                project_embedding(&weights, &[1.0, 0.0])
            ],
            [None, None]
        );
    }
}
