//! The place of an image on the map. The coordinator has laid out a sample, the *landmarks*; each image goes beside the nearest of them.

use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAP_ROWS;
use omma_common::schema::{FieldView, source};
use omma_index::dot;
use omma_proto::attributes::{float, string};
use omma_proto::v1::FieldKind;

use super::deriver::{Deriver, Draft, Input, Source, ValueFuture, attributes_of};
use super::projection::products;

pub(super) const SOURCE: Source = Source {
    attributes: &["x", "y", "cluster"],
    ..Source::new(source::MAP, &Placer).addable(FieldKind::Attributes, "a place among alike images")
};

/// Landmarks that pull at an image.
const NEIGHBORS: usize = 8;
/// A landmark pulls half as much from so far away. The whole map has a side of 1.
const REACH: f32 = 0.003;
const STEPS: usize = 8;

struct Placer;

impl Deriver for Placer {
    fn input(&self) -> Input {
        Input::Field
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a Draft) -> ValueFuture<'a> {
        Box::pin(async move {
            let embedding = image.input_embedding(field)?;
            let weights = image
                .node
                .models
                .projections
                .get(&field.projection.clone().unwrap_or_default())
                .await?;
            let placed = image
                .node
                .compute(image.flow.client, move || place(&weights, &embedding))
                .await;
            let ([x, y], cluster) =
                placed.ok_or_else(|| ApiError::new(Reason::Internal, "an embedding does not fit its map"))?;
            let cluster = field.words.get(cluster).map(string);
            Ok(attributes_of(
                field,
                [Some(float(x.into())), Some(float(y.into())), cluster],
            ))
        })
    }
}

/// The place and the cluster of an embedding. For the `weights`, see `Projection.weights`.
fn place(weights: &[f32], embedding: &[f32]) -> Option<([f32; 2], usize)> {
    let (projection, landmarks) = weights.split_at_checked(embedding.len() * (1 + MAP_ROWS))?;
    let own = products(projection, embedding)?;
    let mut near = Vec::<(f32, [f32; 2], usize)>::new();
    let own_squares = dot(&own, &own);
    for [row @ .., x, y, cluster] in landmarks.as_chunks::<{ MAP_ROWS + 3 }>().0 {
        let squares = own_squares - 2.0 * dot(&own, row) + dot(row, row);
        if near.get(NEIGHBORS - 1).is_none_or(|(worst, ..)| squares < *worst) {
            near.insert(
                near.partition_point(|(other, ..)| *other <= squares),
                (squares, [*x, *y], *cluster as usize),
            );
            near.truncate(NEIGHBORS);
        }
    }
    // A landmark's own image has next to no distance, and so gets its place.
    let pulls = Vec::from_iter(near.iter().map(|(squares, at, _)| (squares.max(1e-6).powi(-2), *at)));
    let at = mode(&pulls)?;
    let nearest = near
        .iter()
        .min_by(|a, b| squared_distance(a.1, at).total_cmp(&squared_distance(b.1, at)))?;
    Some((
        at.map(|side| if side.is_finite() { side.clamp(0.0, 1.0) } else { 0.0 }),
        nearest.2,
    ))
}

/// Where weighted places are densest, by mean shift (Cheng, 1995). Their mean could lie in the gap between two clusters.
fn mode(places: &[(f32, [f32; 2])]) -> Option<[f32; 2]> {
    let pulls = |at: [f32; 2]| {
        places
            .iter()
            .map(move |(weight, other)| (weight / (1.0 + squared_distance(*other, at) / (REACH * REACH)), *other))
    };
    let density = |at: &[f32; 2]| pulls(*at).map(|(pull, _)| pull).sum::<f32>();
    let first = places
        .iter()
        .map(|(_, at)| *at)
        .max_by(|a, b| density(a).total_cmp(&density(b)))?;
    let shift =
        |at, _| [0, 1].map(|side| pulls(at).map(|(pull, other)| pull * other[side]).sum::<f32>() / density(&at));
    Some((0..STEPS).fold(first, shift))
}

fn squared_distance([ax, ay]: [f32; 2], [bx, by]: [f32; 2]) -> f32 {
    (ax - bx).powi(2) + (ay - by).powi(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A map of embeddings with one number.
    fn map(landmarks: &[(f32, [f32; 3])]) -> Vec<f32> {
        let row = |first: f32| (0..MAP_ROWS).map(move |at| if at == 0 { first } else { 0.0 });
        [0.0]
            .into_iter()
            .chain(row(1.0))
            .chain(landmarks.iter().flat_map(|(own, rest)| row(*own).chain(*rest)))
            .collect()
    }

    #[test]
    fn an_image_joins_its_neighbors_and_never_the_gap_between_them() {
        let weights = map(&[
            (0.0, [0.10, 0.1, 0.0]),
            (0.1, [0.102, 0.1, 0.0]),
            (0.5, [0.9, 0.9, 1.0]),
        ]);
        let ([x, y], cluster) = place(&weights, &[0.5]).unwrap();
        assert!((x - 0.9).abs() < 1e-4 && (y - 0.9).abs() < 1e-4 && cluster == 1);
        assert!((0.1008..0.1012).contains(&place(&weights, &[0.05]).unwrap().0[0]));
        for between in [0.25, 0.3, 0.35] {
            let ([x, _], cluster) = place(&weights, &[between]).unwrap();
            assert!((x - [0.101, 0.9][cluster]).abs() < 0.01, "{between}: {x}");
        }
        assert_eq!([place(&map(&[]), &[0.0]), place(&weights, &[0.0; 9])], [None, None]);
    }
}
