//! Computes a 2D map of a sample of embeddings with PCA and UMAP, and divides the map into clusters.

mod clusters;
mod neighbors;
mod umap;

use nalgebra::DVector;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::linalg::{Matrix, min_max, pairwise_dot_products, stack_columns};

/// A position `[x, y]` on the map.
type Point = [f32; 2];

/// The number of subspace iterations for the PCA. With this few iterations, the last components are inexact. That is
/// acceptable, because the PCA only preselects nearest neighbors, which are then rescored with the full embeddings.
const PCA_ITERATIONS: usize = 4;
/// The maximum width of an empty horizontal or vertical band in the layout, in UMAP's output units.
const MAX_GAP: f32 = 1.0;
/// The empty margin on each side of the map, as a fraction of its width.
const MARGIN: f32 = 0.02;
/// The lower bound on the size of a layout before scaling. It avoids a division by zero if all points coincide.
const MIN_EXTENT: f32 = 1e-9;

/// A 2D map of a sample of embeddings.
#[derive(Debug, Clone, PartialEq)]
pub struct Layout {
    /// The PCA projection: the mean embedding, followed by each principal component. All of these vectors have the
    /// dimension of the embeddings. If more components were requested than that dimension, the extra ones are zero.
    pub projection: Vec<f32>,
    /// The position and cluster of each sampled embedding, in input order.
    pub landmarks: Vec<Landmark>,
    /// The clusters, from largest to smallest.
    pub clusters: Vec<Cluster>,
}

/// A group of landmarks that are close together on the map.
#[derive(Debug, Clone, PartialEq)]
pub struct Cluster {
    /// The mean of the members' positions.
    pub position: [f32; 2],
}

/// A sampled embedding with its position on the map.
#[derive(Debug, Clone, PartialEq)]
pub struct Landmark {
    /// The embedding after the PCA projection, with one value for each component.
    pub projected: Vec<f32>,
    /// The position `[x, y]`, from 0 to 1. Both axes have the same scale.
    pub position: [f32; 2],
    /// The index into [`Layout::clusters`].
    pub cluster: usize,
}

/// Lays out embeddings in two dimensions with UMAP (McInnes, Healy and Melville, 2018), and clusters the result.
///
/// `component_count` is the number of principal components to compute. The result is deterministic. The computation
/// takes about one second per 2,000 embeddings.
///
/// # Panics
/// May panic if `embeddings` is empty, or if `component_count` is less than 2.
pub fn compute_layout(embeddings: &[Vec<f32>], component_count: usize) -> Layout {
    let mut rng = SmallRng::seed_from_u64(1);

    let (mean, centered) = center(embeddings);
    let components = principal_components(&centered, component_count, &mut rng);
    let projected = pairwise_dot_products(&components, &centered);

    // UMAP starts from the first two principal components.
    let mut positions: Vec<Point> = projected.column_iter().map(|column| [column[0], column[1]]).collect();
    scale_to_unit_square(&mut positions);
    let knn_graph = neighbors::build_knn_graph(embeddings, &projected, umap::NEIGHBOR_COUNT);
    umap::optimize_layout(&mut positions, &knn_graph, &mut rng);
    close_gaps(&mut positions);
    scale_to_unit_square(&mut positions);

    let labels = clusters::assign_clusters(&positions);
    let landmarks = (0..embeddings.len())
        .map(|index| Landmark {
            projected: projected.column(index).as_slice().to_vec(),
            position: positions[index],
            cluster: labels[index],
        })
        .collect();
    Layout {
        projection: [mean.as_slice(), components.as_slice()].concat(),
        landmarks,
        clusters: summarize_clusters(&positions, &labels),
    }
}

/// Fits the PCA of a map without laying it out. The result has the format of [`Layout::projection`].
///
/// # Panics
/// May panic if `embeddings` is empty.
pub fn fit_pca(embeddings: &[Vec<f32>], component_count: usize) -> Vec<f32> {
    let (mean, centered) = center(embeddings);
    let components = principal_components(&centered, component_count, &mut SmallRng::seed_from_u64(1));
    [mean.as_slice(), components.as_slice()].concat()
}

/// Returns [`Landmark::projected`] for each embedding. `projection` has the format of [`Layout::projection`].
///
/// # Panics
/// Panics if the embeddings do not have the dimension of the projection.
pub fn apply_pca(projection: &[f32], embeddings: &[Vec<f32>]) -> Vec<Vec<f32>> {
    let Some(dimension) = embeddings.first().map(Vec::len) else {
        return Vec::new();
    };
    let (mean, components) = projection.split_at(dimension);
    let components = Matrix::from_column_slice(dimension, components.len() / dimension, components);

    let centered = subtract(stack_columns(embeddings), &DVector::from_column_slice(mean));
    let projected = pairwise_dot_products(&components, &centered);
    projected
        .column_iter()
        .map(|column| column.as_slice().to_vec())
        .collect()
}

/// Returns the mean of the embeddings, and a column with each embedding's difference from it.
fn center(embeddings: &[Vec<f32>]) -> (DVector<f32>, Matrix) {
    let columns = stack_columns(embeddings);
    let mean = columns.column_mean();
    let centered = subtract(columns, &mean);
    (mean, centered)
}

fn subtract(mut columns: Matrix, mean: &DVector<f32>) -> Matrix {
    for mut column in columns.column_iter_mut() {
        column -= mean;
    }
    columns
}

/// Computes the mean position of each cluster. `labels` holds the cluster of each position.
fn summarize_clusters(positions: &[Point], labels: &[usize]) -> Vec<Cluster> {
    let cluster_count = labels.iter().max().map_or(0, |max_label| max_label + 1);
    let summarize = |cluster: usize| {
        let members = (0..labels.len()).filter(|&index| labels[index] == cluster);
        let member_positions: Vec<Point> = members.map(|index| positions[index]).collect();
        let center = stack_columns(&member_positions).column_mean();
        Cluster {
            position: [center[0], center[1]],
        }
    };
    (0..cluster_count).map(summarize).collect()
}

/// Approximates the `count` leading principal components by randomized subspace iteration (Halko, Martinsson and Tropp,
/// 2011). Returns them as the columns of a matrix, padded with zero columns if `count` exceeds the dimension.
fn principal_components(centered: &Matrix, count: usize, rng: &mut SmallRng) -> Matrix {
    let dimension = centered.nrows();
    let transposed = centered.transpose();

    let mut basis = Matrix::from_fn(dimension, count.min(dimension), |_, _| rng.random_range(-1.0..1.0));
    for _ in 0..PCA_ITERATIONS {
        basis = (centered * (&transposed * basis)).qr().q();
    }
    basis.resize_horizontally(count, 0.0)
}

/// Narrows every empty horizontal or vertical band to at most [`MAX_GAP`]. UMAP lets disconnected groups drift apart,
/// and the distances between them carry no information.
fn close_gaps(positions: &mut [Point]) {
    for axis in 0..2 {
        let mut coordinates: Vec<&mut f32> = positions.iter_mut().map(|position| &mut position[axis]).collect();
        coordinates.sort_by(|a, b| a.total_cmp(b));

        let mut previous = coordinates.first().map_or(0.0, |first| **first);
        let mut total_shift = 0.0;
        for coordinate in coordinates {
            total_shift += (*coordinate - previous - MAX_GAP).max(0.0);
            previous = *coordinate;
            *coordinate -= total_shift;
        }
    }
}

/// Centers the positions in the unit square, and scales both axes equally so that they fill it up to the [`MARGIN`].
fn scale_to_unit_square(positions: &mut [Point]) {
    let bounds = [0, 1].map(|axis| min_max(positions.iter().map(|position| position[axis])));
    let center = bounds.map(|(min, max)| min.midpoint(max));
    let extent = bounds.iter().map(|(min, max)| max - min).fold(MIN_EXTENT, f32::max);
    let scale = (1.0 - 2.0 * MARGIN) / extent;

    for position in positions {
        *position = [0, 1].map(|axis| 0.5 + (position[axis] - center[axis]) * scale);
    }
}

fn squared_distance([ax, ay]: Point, [bx, by]: Point) -> f32 {
    (ax - bx).powi(2) + (ay - by).powi(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separates_classes_that_two_principal_components_cannot() {
        const DIMENSION: usize = 40;
        const CLASS_COUNT: usize = 20;
        const SAMPLE_COUNT: usize = 600;

        // Each class is a noisy one-hot vector.
        let class = |index: usize| index % CLASS_COUNT;
        let mut rng = SmallRng::seed_from_u64(3);
        let mut embeddings = Vec::new();
        for index in 0..SAMPLE_COUNT {
            let noisy = (0..DIMENSION).map(|i| f32::from(i == class(index)) + rng.random_range(-0.2..0.2));
            embeddings.push(DVector::from_vec(noisy.collect()).normalize().as_slice().to_vec());
        }

        let component_count = 64;
        let layout = compute_layout(&embeddings, component_count);

        // The projection consists of the mean and the components.
        assert_eq!(layout.projection.len(), DIMENSION * (1 + component_count));
        assert!(layout.clusters.len() > 5);

        let landmarks = &layout.landmarks;
        let nearest_on_map = |index: usize| {
            let distance = |other: usize| squared_distance(landmarks[index].position, landmarks[other].position);
            let others = (0..SAMPLE_COUNT).filter(|&other| other != index);
            others.min_by(|&a, &b| distance(a).total_cmp(&distance(b))).unwrap()
        };
        let next_to_same_class = (0..SAMPLE_COUNT)
            .filter(|&index| class(nearest_on_map(index)) == class(index))
            .count();
        assert!(next_to_same_class > 590, "{next_to_same_class}");

        let clustered_with_same_class = (CLASS_COUNT..SAMPLE_COUNT)
            .filter(|&index| landmarks[index].cluster == landmarks[index - CLASS_COUNT].cluster)
            .count();
        assert!(clustered_with_same_class > 550, "{clustered_with_same_class}");
    }

    #[test]
    fn few_or_identical_embeddings_give_a_valid_layout() {
        let x_axis = vec![1.0, 0.0];
        let y_axis = vec![0.0, 1.0];
        let samples = [
            vec![vec![1.0]],
            vec![x_axis.clone(), y_axis.clone()],
            vec![x_axis.clone(); 50],
            [vec![x_axis; 30], vec![y_axis]].concat(),
        ];

        for embeddings in samples {
            let layout = compute_layout(&embeddings, 4);

            assert!(layout.projection.iter().all(|value| value.is_finite()));
            for cluster in &layout.clusters {
                assert!(cluster.position.iter().all(|value| value.is_finite()));
            }
            for landmark in &layout.landmarks {
                assert!(
                    landmark
                        .position
                        .iter()
                        .all(|coordinate| (0.0..=1.0).contains(coordinate))
                );
                assert!(landmark.cluster < layout.clusters.len());
            }
        }
    }
}
