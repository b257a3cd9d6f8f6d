//! Measures an overlap in small squares, in each of which brightness and contrast do not count.

use super::Overlap;
use crate::affine::Point;
use crate::plane::Plane;

/// The side of a block.
pub(super) const SIDE: usize = 12;
const AREA: usize = SIDE * SIDE;
/// The mean squared gradient at which a block counts half as one with details: above what JPEG does to flat places.
const DETAIL: f32 = 3.0;
/// Added to variances, so that the contrast of flat blocks is left alone.
const FAINT: f32 = 4.0;

/// The values of a block, row by row.
pub(super) type Patch = [f32; AREA];

/// One square of both pictures. Sums are means over its pixels.
pub(super) struct Block {
    pub(super) corner: [usize; 2],
    pub(super) means: [f32; 2],
    /// The squared gradient of each picture.
    pub(super) energies: [f32; 2],
    /// For x and y: twice the product of the pictures' gradients, and the sum of their squares.
    agreement: [[f32; 2]; 2],
    /// Products of the shared gradient: xx, xy, yy.
    pub(super) tensor: [f32; 3],
    /// The shared gradient times the difference of the pictures, coarser minus finer.
    pub(super) pull: Point,
    /// The squared difference.
    pub(super) residual: f32,
    /// The variance of the blur that the coarser picture has more than the finer, and the weight of that estimate.
    pub(super) blur: (f32, f32),
}

impl Block {
    pub(super) fn centre(&self) -> Point {
        self.corner.map(|at| (at + SIDE / 2) as f32)
    }

    /// From 0 if one of the pictures is flat here to 1 if both have details.
    pub(super) fn detail(&self) -> f32 {
        saturated(self.energies[0].min(self.energies[1]))
    }

    /// Of the gradients, from -1 to 1.
    pub(super) fn correlation(&self) -> f32 {
        let [x, y] = self.agreement;
        (x[0] + y[0]) / (x[1] + y[1]).max(f32::EPSILON)
    }
}

fn saturated(energy: f32) -> f32 {
    energy.powi(2) / (energy.powi(2) + DETAIL.powi(2))
}

/// All blocks that lie inside the overlap.
pub(super) fn measure(overlap: &Overlap) -> Vec<Block> {
    let starts = |side: usize| ((side.saturating_sub(SIDE) % SIDE + SIDE) / 2 % SIDE..side).step_by(SIDE);
    let corners = starts(overlap.planes[0].height).flat_map(|y| starts(overlap.planes[0].width).map(move |x| [x, y]));
    let is_inside = |&[x, y]: &[usize; 2]| {
        [y, y + SIDE - 1]
            .into_iter()
            .all(|y| overlap.contains(x, y) && overlap.contains(x + SIDE - 1, y))
    };
    corners
        .filter(is_inside)
        .map(|corner| block(&overlap.planes, corner))
        .collect()
}

/// The correlation of the details, along the axis where it is worse: lines of other words agree from top to bottom.
pub(super) fn correlation(blocks: &[Block]) -> f32 {
    let along = |axis: usize| {
        // An axis without details says nothing against the other.
        let (mut sum, mut weights) = (0.5, 0.5);
        for block in blocks {
            let [product, squares] = block.agreement[axis];
            let weight = saturated(squares).min(block.detail());
            sum += weight * product / squares.max(f32::EPSILON);
            weights += weight;
        }
        sum / weights
    };
    along(0).min(along(1))
}

/// How many blocks have details in both pictures.
pub(super) fn details(blocks: &[Block]) -> f32 {
    blocks.iter().map(Block::detail).sum()
}

#[inline]
pub(super) fn patch(plane: &Plane, [x, y]: [usize; 2]) -> Patch {
    let mut patch = [0.0; AREA];
    for (row, values) in patch.as_chunks_mut::<SIDE>().0.iter_mut().enumerate() {
        values.copy_from_slice(&plane.values[(y + row) * plane.width + x..][..SIDE]);
    }
    patch
}

/// The mean of the products; in lanes, so that the compiler takes several at once.
#[inline]
pub(super) fn dot(a: &Patch, b: &Patch) -> f32 {
    let mut sums = [0.0; 8];
    for (a, b) in a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0) {
        (0..8).for_each(|i| sums[i] += a[i] * b[i]);
    }
    sums.iter().sum::<f32>() / AREA as f32
}

#[inline]
pub(super) fn mix(a: &Patch, of_a: f32, b: &Patch, of_b: f32) -> Patch {
    let mut mixed = *a;
    mixed.iter_mut().zip(b).for_each(|(a, b)| *a = of_a * *a + of_b * b);
    mixed
}

fn mean(patch: &Patch) -> f32 {
    dot(patch, &[1.0; AREA])
}

/// One picture's values without their mean, their gradient and their Laplacian.
struct Side {
    mean: f32,
    values: Patch,
    gradient: [Patch; 2],
    curvature: Patch,
}

fn side(plane: &Plane, [x, y]: [usize; 2]) -> Side {
    let mut side = Side {
        mean: 0.0,
        values: [0.0; AREA],
        gradient: [[0.0; AREA]; 2],
        curvature: [0.0; AREA],
    };
    for row in 0..SIDE {
        let line = |dy: usize| &plane.values[(y + row + dy - 1) * plane.width + x - 1..][..SIDE + 2];
        let (above, here, below) = (line(0), line(1), line(2));
        for (column, i) in (row * SIDE..(row + 1) * SIDE).enumerate() {
            let (left, right, above, below) = (here[column], here[column + 2], above[column + 1], below[column + 1]);
            side.values[i] = here[column + 1];
            side.gradient[0][i] = (right - left) / 2.0;
            side.gradient[1][i] = (below - above) / 2.0;
            side.curvature[i] = left + right + above + below - 4.0 * here[column + 1];
        }
    }
    side.mean = mean(&side.values);
    side.values.iter_mut().for_each(|value| *value -= side.mean);
    side
}

fn block(planes: &[Plane; 2], corner: [usize; 2]) -> Block {
    let (a, b) = (side(&planes[0], corner), side(&planes[1], corner));
    // Both are brought to the contrast that lies between theirs.
    let gain = ((dot(&b.values, &b.values) + FAINT) / (dot(&a.values, &a.values) + FAINT))
        .sqrt()
        .sqrt();
    let shared = |a, b| mix(a, gain / 2.0, b, 0.5 / gain);
    let (difference, values) = (
        mix(&a.values, gain, &b.values, -1.0 / gain),
        shared(&a.values, &b.values),
    );
    let (gx, gy) = (
        shared(&a.gradient[0], &b.gradient[0]),
        shared(&a.gradient[1], &b.gradient[1]),
    );
    let (mean_x, mean_y) = (mean(&gx), mean(&gy));
    let squares = [&a, &b].map(|side| side.gradient.each_ref().map(|gradient| dot(gradient, gradient)));
    let agreement = [0, 1].map(|axis| {
        let both = squares[0][axis] * gain.powi(2) + squares[1][axis] / gain.powi(2);
        [2.0 * dot(&a.gradient[axis], &b.gradient[axis]), both]
    });
    // A blur of variance v adds v / 2 Laplacians; what of that looks like brightness or contrast was taken away.
    let curvature = shared(&a.curvature, &b.curvature);
    let like_contrast = dot(&curvature, &values).powi(2) / (dot(&values, &values) + FAINT);
    let own = (dot(&curvature, &curvature) - mean(&curvature).powi(2) - like_contrast).max(f32::EPSILON);
    Block {
        corner,
        means: [a.mean, b.mean],
        energies: squares.map(|[x, y]| x + y),
        agreement,
        tensor: [
            dot(&gx, &gx) - mean_x * mean_x,
            dot(&gx, &gy) - mean_x * mean_y,
            dot(&gy, &gy) - mean_y * mean_y,
        ],
        pull: [dot(&gx, &difference), dot(&gy, &difference)],
        residual: dot(&difference, &difference),
        blur: (2.0 * dot(&curvature, &difference) / own, own.sqrt()),
    }
}
