//! Places images on the embedding map, a 2D visualization of a collection in which similar images are close together.
//!
//! When the map was created, a sample of the images, the *landmarks*, was laid out with UMAP. The resulting *layout* is
//! stored as an array of floats, the `weights` of the collection's map field. This module places each image next to the
//! landmarks with the most similar embeddings.
//!
//! A *flow* is the unit of fair queuing in the encoder: either the queries ("urgent") or the writes of one tenant.

use omma_cluster::schema::FieldView;
use omma_cluster::uid::HasUid;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::MAP_PCA_DIMENSION;
use omma_common::source;
use omma_index::dot;
use omma_proto::attributes::{float, string};
use omma_proto::v1::{FieldKind, MapSettings};

use super::deriver::{Deriver, ImageContext, Input, Source, ValueFuture, encode_attributes};
use super::projection::center_and_multiply;

/// Registers this module as a source of field values, which the server computes for each image.
pub(super) const SOURCE: Source = Source {
    attributes: &["x", "y", "cluster"],
    ..Source::new(source::MAP, &MapDeriver)
        .user_addable(FieldKind::Attributes, "the position on a map of similar images")
};

/// The number of nearest landmarks that determine an image's position.
const NEIGHBOR_COUNT: usize = 8;
/// The distance on the map at which the mean shift kernel falls to one half. The map is a unit square.
const KERNEL_BANDWIDTH: f32 = 0.003;
const MEAN_SHIFT_STEPS: usize = 8;
/// Prevents a division by zero in inverse distance weighting.
const MIN_SQUARED_DISTANCE: f32 = 1e-6;

struct MapDeriver;

impl Deriver for MapDeriver {
    fn input(&self) -> Input {
        Input::Field
    }

    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move {
            let embedding = image.input_embedding(field)?;
            let settings = current_settings(field, image);
            let weights = image
                .node
                .models
                .weights
                .get(&settings.layout.unwrap_or_default())
                .await?;
            let placement = image
                .node
                .run_blocking_for_client(image.flow.tenant, move || place_on_map(&weights, &embedding))
                .await;
            let ([x, y], cluster) = placement.ok_or_else(|| {
                ApiError::new(
                    Reason::Internal,
                    "an embedding does not match the shape of the map's layout",
                )
            })?;
            let cluster = settings.cluster_names.get(cluster).map(string);
            Ok(encode_attributes(
                field,
                [Some(float(x.into())), Some(float(y.into())), cluster],
            ))
        })
    }
}

/// Returns the settings of the map `field` according to this node. A coordinator's request may still name a layout that
/// has been replaced, and whose file is gone.
fn current_settings(field: FieldView<'_>, image: &ImageContext<'_>) -> MapSettings {
    let metadata = image.node.cluster.metadata.current();
    let mut collections = metadata.collections.iter().flat_map(|entry| &entry.collection);
    let current_field = collections
        .find(|collection| Some(collection.uid()) == image.collection_uid)
        .and_then(|collection| collection.fields.iter().find(|other| other.id == field.id));
    let settings = &current_field.unwrap_or(field.definition()).map;
    settings.as_deref().cloned().unwrap_or_default()
}

/// A landmark that is close to an image in the projected embedding space.
struct Neighbor {
    squared_distance: f32,
    position: [f32; 2],
    cluster: usize,
}

/// Returns the position and the cluster index of an embedding, or `None` if `layout` does not have the shape that
/// `MapSettings.layout` specifies.
fn place_on_map(layout: &[f32], embedding: &[f32]) -> Option<([f32; 2], usize)> {
    // The layout holds the mean embedding, the rows of the projection matrix, and then the landmarks.
    let (projection, landmarks) = layout.split_at_checked(embedding.len() * (1 + MAP_PCA_DIMENSION))?;
    let projected_embedding = center_and_multiply(projection, embedding)?;
    let neighbors = nearest_landmarks(landmarks, &projected_embedding);

    // With inverse distance weighting, an image that is itself a landmark gets that landmark's position.
    let weighted_positions: Vec<_> = neighbors
        .iter()
        .map(|neighbor| {
            (
                neighbor.squared_distance.max(MIN_SQUARED_DISTANCE).powi(-2),
                neighbor.position,
            )
        })
        .collect();
    let position = find_mode(&weighted_positions)?;

    let map_distance = |neighbor: &Neighbor| squared_distance(neighbor.position, position);
    let closest_landmark = neighbors
        .iter()
        .min_by(|a, b| map_distance(a).total_cmp(&map_distance(b)))?;
    let clamped_position = position.map(|value| if value.is_finite() { value.clamp(0.0, 1.0) } else { 0.0 });
    Some((clamped_position, closest_landmark.cluster))
}

/// Returns the [`NEIGHBOR_COUNT`] landmarks that are nearest to a projected embedding, in ascending order of distance.
fn nearest_landmarks(landmarks: &[f32], projected_embedding: &[f32]) -> Vec<Neighbor> {
    let squared_norm = dot(projected_embedding, projected_embedding);
    let mut nearest = Vec::<Neighbor>::new();
    // Each landmark is stored as its projected embedding followed by three values: x, y and its cluster index.
    for [landmark @ .., x, y, cluster] in landmarks.as_chunks::<{ MAP_PCA_DIMENSION + 3 }>().0 {
        let squared_distance = squared_norm - 2.0 * dot(projected_embedding, landmark) + dot(landmark, landmark);
        if nearest
            .get(NEIGHBOR_COUNT - 1)
            .is_none_or(|farthest| squared_distance < farthest.squared_distance)
        {
            let rank = nearest.partition_point(|other| other.squared_distance <= squared_distance);
            let neighbor = Neighbor {
                squared_distance,
                position: [*x, *y],
                cluster: *cluster as usize,
            };
            nearest.insert(rank, neighbor);
            nearest.truncate(NEIGHBOR_COUNT);
        }
    }
    nearest
}

/// Finds the mode of weighted points by mean shift (Cheng, 1995). A simple mean could lie between two clusters.
/// Each point is a weight and a position.
fn find_mode(points: &[(f32, [f32; 2])]) -> Option<[f32; 2]> {
    let kernel_weights = |center: [f32; 2]| {
        points.iter().map(move |&(weight, point)| {
            let falloff = 1.0 + squared_distance(point, center) / (KERNEL_BANDWIDTH * KERNEL_BANDWIDTH);
            (weight / falloff, point)
        })
    };
    let density = |center: [f32; 2]| kernel_weights(center).map(|(weight, _)| weight).sum::<f32>();

    let mut center = points
        .iter()
        .map(|&(_, point)| point)
        .max_by(|a, b| density(*a).total_cmp(&density(*b)))?;
    for _ in 0..MEAN_SHIFT_STEPS {
        center = [0, 1].map(|axis| {
            let weighted_sum: f32 = kernel_weights(center).map(|(weight, point)| weight * point[axis]).sum();
            weighted_sum / density(center)
        });
    }
    Some(center)
}

fn squared_distance([ax, ay]: [f32; 2], [bx, by]: [f32; 2]) -> f32 {
    (ax - bx).powi(2) + (ay - by).powi(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds the layout of a map for one-dimensional embeddings. Each landmark is `(embedding, [x, y, cluster])`.
    fn build_layout(landmarks: &[(f32, [f32; 3])]) -> Vec<f32> {
        let row = |first: f32| (0..MAP_PCA_DIMENSION).map(move |index| if index == 0 { first } else { 0.0 });
        [0.0]
            .into_iter()
            .chain(row(1.0))
            .chain(landmarks.iter().flat_map(|(value, rest)| row(*value).chain(*rest)))
            .collect()
    }

    #[test]
    fn an_image_joins_its_neighbors_and_never_the_gap_between_them() {
        let weights = build_layout(&[
            (0.0, [0.10, 0.1, 0.0]),
            (0.1, [0.102, 0.1, 0.0]),
            (0.5, [0.9, 0.9, 1.0]),
        ]);
        let ([x, y], cluster) = place_on_map(&weights, &[0.5]).unwrap();
        assert!((x - 0.9).abs() < 1e-4 && (y - 0.9).abs() < 1e-4 && cluster == 1);
        assert!((0.1008..0.1012).contains(&place_on_map(&weights, &[0.05]).unwrap().0[0]));
        for between in [0.25, 0.3, 0.35] {
            let ([x, _], cluster) = place_on_map(&weights, &[between]).unwrap();
            assert!((x - [0.101, 0.9][cluster]).abs() < 0.01, "{between}: {x}");
        }
        assert_eq!(
            [
                place_on_map(&build_layout(&[]), &[0.0]),
                place_on_map(&weights, &[0.0; 9])
            ],
            [None, None]
        );
    }
}
