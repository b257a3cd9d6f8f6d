//! Points and 2D affine transforms. In pixel coordinates, the center of the top left pixel is (0.5, 0.5).

/// A rotation up to this angle, in degrees, is attributed to imprecise alignment, and does not count as a rotation.
const ROTATION_TOLERANCE: f32 = 0.7;

/// A point or vector `[x, y]`, or a size `[width, height]`.
pub(crate) type Point = [f32; 2];

/// Returns the Euclidean distance between two points.
#[inline]
pub(crate) fn distance(p: Point, q: Point) -> f32 {
    ((p[0] - q[0]).powi(2) + (p[1] - q[1]).powi(2)).sqrt()
}

/// Returns the Euclidean length of a vector.
#[inline]
pub(crate) fn norm(vector: Point) -> f32 {
    distance(vector, [0.0; 2])
}

/// Returns the dot product of two vectors.
#[inline]
pub(crate) fn dot(p: Point, q: Point) -> f32 {
    p[0] * q[0] + p[1] * q[1]
}

/// Returns the corners of a rectangle of the given size whose top left corner is the origin.
pub(crate) fn corners([width, height]: Point) -> [Point; 4] {
    [[0.0, 0.0], [width, 0.0], [0.0, height], [width, height]]
}

/// An affine transform. The coefficients `[a, b, c, d, e, f]` map `(x, y)` to `(a x + c y + e, b x + d y + f)`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Affine(pub(crate) [f32; 6]);

impl Affine {
    pub(crate) const IDENTITY: Self = Self([1.0, 0.0, 0.0, 1.0, 0.0, 0.0]);

    pub(crate) fn scaling([x, y]: Point) -> Self {
        Self([x, 0.0, 0.0, y, 0.0, 0.0])
    }

    pub(crate) fn translation([x, y]: Point) -> Self {
        Self([1.0, 0.0, 0.0, 1.0, x, y])
    }

    #[inline]
    pub(crate) fn apply(self, [x, y]: Point) -> Point {
        let [a, b, c, d, e, f] = self.0;
        [a * x + c * y + e, b * x + d * y + f]
    }

    /// Returns the composition that applies `self` first and `next` second.
    pub(crate) fn then(self, next: Self) -> Self {
        let [a, b, c, d, e, f] = self.0;
        let [p, q, r, s, ..] = next.0;
        let [x, y] = next.apply([e, f]);
        Self([p * a + r * b, q * a + s * b, p * c + r * d, q * c + s * d, x, y])
    }

    pub(crate) fn inverse(self) -> Self {
        let [a, b, c, d, e, f] = self.0;
        let determinant = self.determinant();
        Self([d, -b, -c, a, c * f - d * e, b * e - a * f].map(|value| value / determinant))
    }

    fn determinant(self) -> f32 {
        let [a, b, c, d, ..] = self.0;
        a * d - b * c
    }

    /// Returns how far the output moves when the input moves by 1 along the x axis.
    #[inline]
    pub(crate) fn x_step(self) -> Point {
        [self.0[0], self.0[1]]
    }

    /// Returns the scale factor. If it depends on the direction, this is the geometric mean of the extremes.
    pub(crate) fn scale(self) -> f32 {
        self.determinant().abs().sqrt()
    }

    pub(crate) fn is_mirrored(self) -> bool {
        self.determinant() < 0.0
    }

    pub(crate) fn is_rotated(self) -> bool {
        self.rotation_degrees() > ROTATION_TOLERANCE
    }

    /// Returns whether the rotation is a multiple of 90 degrees.
    pub(crate) fn is_axis_aligned(self) -> bool {
        (self.rotation_degrees() + ROTATION_TOLERANCE) % 90.0 <= 2.0 * ROTATION_TOLERANCE
    }

    /// Returns the absolute rotation angle, from 0 to 180 degrees. A horizontal flip does not count as a rotation.
    fn rotation_degrees(self) -> f32 {
        let [_, _, c, d, ..] = self.0;
        c.atan2(d).abs().to_degrees()
    }

    /// Returns the difference between the largest and the smallest scale factor, relative to their mean.
    /// It is 0 for a transform that preserves shapes.
    pub(crate) fn anisotropy(self) -> f32 {
        // Every 2 x 2 matrix is the sum of a scaled rotation and a scaled reflection. The largest scale factor is the
        // sum of their two magnitudes, and the smallest is the difference, which gives the ratio below.
        let [a, b, c, d, ..] = self.0;
        let rotation = (a + d).hypot(b - c);
        let reflection = (a - d).hypot(b + c);
        2.0 * rotation.min(reflection) / rotation.max(reflection)
    }

    /// Returns the largest distance by which the transform moves any point of an image of the given size.
    pub(crate) fn max_displacement(self, size: Point) -> f32 {
        corners(size)
            .into_iter()
            .map(|corner| distance(corner, self.apply(corner)))
            .fold(0.0, f32::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transform_followed_by_its_inverse_is_the_identity() {
        let transform = Affine([0.5, 2.0, -1.5, 0.25, 7.0, -3.0]);
        assert!(transform.then(transform.inverse()).max_displacement([100.0, 100.0]) < 1e-3);
    }

    #[test]
    fn composition_applies_the_receiver_first() {
        let transform = Affine::translation([1.0, 2.0]).then(Affine::scaling([2.0, 3.0]));
        assert_eq!(transform.apply([1.0, 1.0]), [4.0, 9.0]);
    }

    #[test]
    fn horizontal_flip_has_no_rotation_or_anisotropy() {
        let flip = Affine::scaling([-2.0, 2.0]);
        assert!(flip.is_mirrored());
        assert_eq!(flip.rotation_degrees(), 0.0);
        assert_eq!(flip.anisotropy(), 0.0);
        assert_eq!(flip.scale(), 2.0);
    }

    #[test]
    fn stretching_one_axis_is_anisotropic() {
        assert!((Affine::scaling([1.0, 1.1]).anisotropy() - 0.095).abs() < 0.001);
    }
}
